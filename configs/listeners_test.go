package configs

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/sourcetree"
)

func (c *Config) setListenAddress(key, addr string) {
	reflect.ValueOf(c).Elem().FieldByIndex(fieldsByKey[key].index).SetString(addr)
}

func TestEveryListenSettingIsDeclared(t *testing.T) {
	var settings, declared []string
	for _, key := range Keys() {
		if strings.HasSuffix(key, "listen") {
			settings = append(settings, key)
		}
	}
	for _, l := range listeners {
		declared = append(declared, l.key)
	}
	require.ElementsMatch(t, settings, declared)

	// Package server reads the address of each of its listeners this way.
	require.Panics(t, func() { new(Config).ListenAddress("smtp.address") })
}

// bindsPort lists the files that open a socket, and where their address comes from.
var bindsPort = map[string]string{
	"services/doors/listen.go":                 "the declared listeners",
	"naming/push/push.go":                      "naming.push.listen",
	"hosts/agent/internal/sidecar/store.go":    "always loopback",
	"cmd/nekoq/internal/demo/http.go":          "always loopback",
	"cmd/nekoq/internal/cli/backup/monitor.go": "--listen of a standby, which is no node",
}

func TestNoOtherCodeBindsAPort(t *testing.T) {
	binds := regexp.MustCompile(`\b(net|tls)\.Listen(TCP|UDP|Packet|Config)?[({]|\.ListenAndServe`)
	notProduct := regexp.MustCompile(`(^|/)(test|testkit|examples)/|_test\.go$`)

	for _, path := range sourcetree.Files(t, ".go") {
		if notProduct.MatchString(path) {
			continue
		}
		source, err := os.ReadFile(filepath.Join("..", path))
		require.NoError(t, err)
		assert.Equal(t, bindsPort[path] != "", binds.Match(source), "%s: declare its port in listeners.go, and open it with services/doors", path)
	}
}

func TestLoopbackRuleCoversEveryListener(t *testing.T) {
	for _, l := range listeners {
		if l.clusterOnly {
			continue
		}
		for _, addr := range []string{"0.0.0.0:19000", ":19000", "192.0.2.1:19000"} {
			c := Default()
			c.setListenAddress(l.key, addr)
			assert.Len(t, c.validateLoopback(), 1, "%s = %s", l.key, addr)
			assert.ErrorContains(t, c.Validate(), "a loopback address", "%s = %s", l.key, addr)

			c.Auth.Required = true
			assert.Empty(t, c.validateLoopback(), l.key)
		}
	}
}

func TestPortsConflictOnlyWithinATransport(t *testing.T) {
	const push, dns = "naming.push.listen", "naming.dns.listen"
	for i, a := range listeners {
		for _, b := range listeners[:i] {
			c := Default()
			c.Mode = ModeCluster
			c.setListenAddress(a.key, "127.0.0.1:19000")
			c.setListenAddress(b.key, ":19000")

			// Push uses only UDP, and DNS is the only other listener that does.
			conflicts := (a.key != push && b.key != push) || a.key == dns || b.key == dns
			assert.Equal(t, conflicts, len(c.validatePortConflicts()) == 1, "%s and %s", a.key, b.key)
		}
	}
}

func TestManualListsEveryPort(t *testing.T) {
	table := "| Setting | Default port | Protocol | Used by |\n|---|---|---|---|\n"
	defaults := Default()
	for _, l := range listeners {
		_, port, err := net.SplitHostPort(defaults.ListenAddress(l.key))
		if err != nil {
			port = "Off"
		}
		protocol := map[transport]string{tcp: "TCP", udp: "UDP", tcp | udp: "TCP and UDP"}[l.transport]
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", l.key, port, protocol, l.usedBy)
	}

	const path = "../docs/run/operations.md"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	old := regexp.MustCompile(`(?m)^\| Setting \| Default port .*\n(\|.*\n)+`).Find(page)
	require.NotEmpty(t, old, "the table of ports is missing")
	golden(t, path, strings.Replace(string(page), string(old), table, 1))
}
