package binary_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
)

// changedByRestore are the fields that a restore changes on purpose (docs/reference/backup.md): revisions, the positions
// of event logs and the next numbers of generators jump, and runs that have not ended are lost.
var changedByRestore = []string{
	"used_bytes", "next", "topics.kept.last", "jobs.state.running", "jobs.state.waiting", "runs.state", "runs.reason", "runs.not_before",
}

// requireSameData requires a node to return everything that read.txt returned before.
func (s *scripts) requireSameData(t *testing.T, n *process.Nekoq, before []response, ignore ...string) {
	t.Helper()
	requireSameResponses(t, n, before, s.run(t, n, "read.txt"), ignore...)
}

// requireSameResponses compares the responses of the release with those of the current build, which may have more fields.
func requireSameResponses(t *testing.T, n *process.Nekoq, before, current []response, ignore ...string) {
	t.Helper()
	var lost []string
	for i, now := range current {
		if now.skipped || now.body == before[i].body {
			continue
		}
		require.True(t, json.Valid([]byte(now.body)), "%s returns other bytes than the release", now.request)

		// The revision of a response is that of the whole store, which the load and every node that starts advance.
		ignored := slices.Concat(ignore, []string{"revision", "claims.revision"}, strings.Fields(strings.Join(now.options["ignore"], " ")))
		for _, difference := range lostFields("", decodeJSON(t, before[i].body), decodeJSON(t, now.body), ignored) {
			lost = append(lost, now.request+": "+difference)
		}
	}
	if len(lost) > 0 {
		t.Errorf("%s returns other data than the release:\n%s", n.ID, strings.Join(lost, "\n"))
	}
}

// lostFields lists where two JSON values differ. Added fields are no difference. A path such as
// locks.ttl, which leaves out positions in lists, is skipped if it is in ignore.
func lostFields(path string, before, after any, ignore []string) (lost []string) {
	if slices.Contains(ignore, path) {
		return nil
	}

	switch before := before.(type) {
	case map[string]any:
		after, _ := after.(map[string]any)
		if name, _ := before["name"].(string); strings.HasPrefix(name, loadPrefix) && after["name"] == name {
			return nil // The load keeps changing its counters.
		}
		for name, value := range before {
			// These built-in roles are not stored. They list the kinds, to leave some out.
			if (before["name"] == "system:operator" || before["name"] == "system:reader") && name == "rules" {
				continue
			}
			// Cluster version 4 lifts the cap that a declared queue got unasked.
			if before["amqp"] != nil && name == "max_bytes" && fmt.Sprint(value) == "1073741824" && fmt.Sprint(after[name]) == "1125899906842624" {
				continue
			}
			lost = append(lost, lostFields(strings.TrimPrefix(path+"."+name, "."), value, after[name], ignore)...)
		}
	case []any:
		after, _ := after.([]any)
		if path == "roles" { // earlier releases lack these built-in roles
			for _, prefix := range []string{"system:runtime", "system:rabbitmq-"} {
				isAdded := func(item any) bool {
					role, _ := item.(map[string]any)
					return strings.HasPrefix(fmt.Sprint(role["name"]), prefix)
				}
				if !slices.ContainsFunc(before, isAdded) {
					after = slices.DeleteFunc(slices.Clone(after), isAdded)
				}
			}
		}
		if len(after) != len(before) {
			return []string{fmt.Sprintf("%s had %d items, has %d", path, len(before), len(after))}
		}
		for i := range before {
			lost = append(lost, lostFields(path, before[i], after[i], ignore)...)
		}
	default:
		if before != after {
			return []string{fmt.Sprintf("%s was %v, is %v", path, before, after)}
		}
	}
	return lost
}

func TestLostFieldsReportsDifferences(t *testing.T) {
	before := decodeJSON(t, `{"keys":[{"id":9007199254740993,"ttl":"1s"}]}`)
	for after, want := range map[string][]string{
		`{"keys":[{"id":9007199254740993,"ttl":"2s","added":1}]}`: nil,
		`{"keys":[{"id":9007199254740992}]}`:                      {"keys.id was 9007199254740993, is 9007199254740992"},
		`{"keys":[{}]}`:                                           {"keys.id was 9007199254740993, is <nil>"},
		`{"keys":[{},{}]}`:                                        {"keys had 1 items, has 2"},
		`{}`:                                                      {"keys had 1 items, has 0"},
	} {
		require.Equal(t, want, lostFields("", before, decodeJSON(t, after), []string{"keys.ttl"}), after)
	}
}
