// Package api declares the operations and messages of hosts, commands, apps and packages.
//
// The server, the agent and the Go client share it. It holds no state.
package api

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

const route = "/v1/hosts"

// DefaultArea is the area of hosts and apps that name none.
const DefaultArea = "default"

// MaxNameBytes limits the names of hosts, commands, message types, apps and labels.
const MaxNameBytes = 63

// CheckName validates the name of a host, command, message type, app or label.
// A valid name is also safe as a file name.
func CheckName(field, name string) error {
	const first, rest = "abcdefghijklmnopqrstuvwxyz0123456789", "._-"
	if name == "" || len(name) > MaxNameBytes || !strings.Contains(first, name[:1]) || strings.Trim(name, first+rest) != "" {
		return errs.Invalid(field, name, "1 to 63 lowercase letters, digits, dots, hyphens or underscores, starting with a letter or digit")
	}
	return nil
}

// CheckLabels validates the names and values of labels.
func CheckLabels(field string, labels map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if err := CheckName(field, name); err != nil {
			return err
		}
		if value := labels[name]; value == "" || strings.ContainsFunc(value, unicode.IsControl) {
			return errs.Invalid(field+"."+name, value, "1 to 256 bytes without control characters")
		}
	}
	return nil
}

// HasLabels reports whether labels contain every pair of the selector.
func HasLabels(labels, selector map[string]string) bool {
	for name, want := range selector {
		if value, ok := labels[name]; !ok || value != want {
			return false
		}
	}
	return true
}

// BatchSize resolves a count such as "3" or a share such as "25%" for a number of hosts.
// A share is rounded down, but the result is at least 1.
func BatchSize(field, batch string, hosts int) (int, error) {
	digits, isShare := strings.CutSuffix(batch, "%")
	n, err := strconv.Atoi(digits)
	if err != nil || n < 1 || (isShare && n > 100) {
		return 0, errs.Invalid(field, batch, "a number of hosts such as 3, or a percentage from 1% to 100%")
	}
	if isShare {
		return max(hosts*n/100, 1), nil
	}
	return n, nil
}

// HostResource is the permission resource host/AREA/NAME. Without a name it covers the area,
// and without an area all hosts.
func HostResource(area, name string) auth.Resource { return inArea("host", area, name) }

// AppResource is the permission resource app/AREA/NAME, like HostResource.
func AppResource(area, name string) auth.Resource { return inArea("app", area, name) }

// CommandResource is the permission resource of a command or message type.
func CommandResource(name string) auth.Resource {
	return auth.Resource{Service: "hosts", Kind: "command", Name: name}
}

func inArea(kind, area, name string) auth.Resource {
	r := auth.Resource{Service: "hosts", Kind: kind}
	switch {
	case area == "":
		return r
	case name == "":
		return r.StartingWith(area + "/")
	}
	r.Name = area + "/" + name
	return r
}

func need(a auth.Action, r auth.Resource) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: r}}
}

// Internal is the permission of calls between nodes, which make them as themselves.
func Internal[Q any](*Q) []auth.Demand { return need(auth.Admin, HostResource("", "")) }

const betweenNodes = "only nodes call it"
