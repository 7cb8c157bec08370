// Package formats detects changes to the encoding of the Raft log and the state file. Each service has a
// golden file with the payload of every kind of command, its result, and the rows that it writes.
//
// Only tests import it. Every table package has a test that calls Check, and a test in package server
// finds the kinds and tables that no golden file covers.
package formats

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// File is the path of the golden file, relative to the package that calls Check.
const File = "testdata/formats.golden"

var update = flag.Bool("update", false, "append what is new to the golden file of formats")

const compatibilityRule = `Logs and state files hold the old bytes, and nodes of two versions apply one log.
So a new field goes at the end, under Codec.Since with a new cluster version, or into a new kind (services/state/DESIGN.md, "Formats").
Only if no commit that others run has the old bytes: delete the file and run the test with -update.`

// Command is a sample command. The fields of its payload should all be set, to distinct values.
type Command struct {
	Kind    command.Kind
	Payload []byte

	RequestID command.RequestID // set for a command in a session
	Refused   bool              // the applier is expected to reject the command
}

// Check applies the samples in order, and compares payloads, results and rows with the golden file. It
// also checks that malformed payloads halt the node, and that audited commands leave audit records. Add
// new samples only at the end.
func Check(t *testing.T, register func(*state.Registry), samples []Command) {
	t.Helper()
	reg := state.NewRegistry()
	register(reg)
	audit := newAuditChecker(reg)
	m := open(t, reg)

	var got strings.Builder
	before := dumpRows(m, reg)
	for i, s := range samples {
		name := reg.KindName(s.Kind)
		audit.lastNoted = false // checkMalformedHalts may have set it
		res, err := apply(m, uint64(i+1), s)
		audit.record(s.Kind, res.Changed)
		if err == nil && (res.Err != nil) != s.Refused {
			err = fmt.Errorf("rejected: %v", res.Err)
		}
		if err != nil {
			t.Fatalf("formats: sample %d, %s: %v", i, name, err)
		}

		if err := m.Flush(t.Context()); err != nil { // writes the rows of sessions
			t.Fatal(err)
		}
		after := dumpRows(m, reg)
		fmt.Fprintf(&got, "kind %s %+q\n  result %+q\n%s", name, s.Payload, res.Data, diffRows(before, after))
		before = after
		checkMalformedHalts(t, reg, samples[:i], s)
	}
	compareGolden(t, got.String())
	audit.report(t)
}

// auditChecker tracks which kinds of samples change the state, and which leave audit records.
type auditChecker struct {
	reg            *state.Registry
	hasAuditor     bool                  // the audit service is under test, and gets the records itself
	lastNoted      bool                  // the last command left a record
	changed, noted map[command.Kind]bool // true if any sample of the kind did
}

func newAuditChecker(reg *state.Registry) *auditChecker {
	c := &auditChecker{reg: reg, changed: map[command.Kind]bool{}, noted: map[command.Kind]bool{}}
	if c.hasAuditor = reg.HasAuditor(); c.hasAuditor {
		return c
	}
	reg.Audit(func(_ *state.Tx, cmd *command.Command, all []state.Note) {
		for i := range all {
			c.lastNoted = c.lastNoted || (all[i].Kind != "" && string(all[i].Name) != reg.KindName(cmd.Kind)) // the kind's name marks a default record
		}
	})
	return c
}

func (c *auditChecker) record(k command.Kind, changed bool) {
	c.changed[k] = c.changed[k] || changed
	c.noted[k] = c.noted[k] || c.lastNoted
}

// report fails the test for each kind that is declared neither audited nor unaudited, or that is audited
// but changed the state without leaving a record.
func (c *auditChecker) report(t *testing.T) {
	for k, changed := range c.changed {
		audited, declared := c.reg.IsAudited(k)
		if !declared {
			t.Errorf("formats: %s has no audit policy: add it to reg.Audited, or to reg.Unaudited with a reason",
				c.reg.KindName(k))
		}
		if declared && audited && changed && !c.noted[k] && !c.hasAuditor {
			t.Errorf("formats: %s is audited, but no sample left a note: its applier must call tx.Note with the name of what it changes",
				c.reg.KindName(k))
		}
	}
}

func open(t *testing.T, reg *state.Registry) *state.Machine {
	t.Helper()
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatalf("formats: %v", err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func apply(m *state.Machine, index uint64, s Command) (state.Result, error) {
	res, err := m.ApplyEntry(index, 1, command.AppendBatch(nil, []command.Command{{
		Kind: s.Kind, Payload: s.Payload, RequestID: s.RequestID, Actor: "test:formats", Time: int64(1_800_000_000+index) * 1e9,
	}}))
	if err != nil {
		return state.Result{}, err
	}
	return res[0], nil
}

// checkMalformedHalts checks that a payload with one byte too many or too few halts the node instead of
// being applied in part.
func checkMalformedHalts(t *testing.T, reg *state.Registry, before []Command, s Command) {
	t.Helper()
	malformed := map[string][]byte{"a byte more": append(s.Payload[:len(s.Payload):len(s.Payload)], 0xff)}
	if n := len(s.Payload); n > 0 {
		malformed["a byte less"] = s.Payload[:n-1]
	}

	for variant, payload := range malformed {
		m := open(t, reg)
		for i, b := range before {
			if _, err := apply(m, uint64(i+1), b); err != nil {
				t.Fatal(err)
			}
		}

		bad := s
		bad.Payload = payload
		_, err := apply(m, uint64(len(before)+1), bad)
		damage, ok := errors.AsType[*errs.Damage](err)
		switch {
		case !ok:
			t.Errorf("formats: %s with %s: %v; want an *errs.Damage, which stops the node", reg.KindName(s.Kind), variant, err)
		case len(payload) > len(s.Payload) && !strings.Contains(damage.Why, "trailing bytes") && !reg.DeclaresPayload(s.Kind):
			t.Errorf("formats: %s reads the further byte as an optional field (%v), which would halt the nodes of an older release: "+
				"put the field under Codec.Since, and declare the payload with state.Payload", reg.KindName(s.Kind), damage)
		}
	}
}

// dumpRows returns all rows, sorted by table and key. The name of a row is "table key".
func dumpRows(m *state.Machine, reg *state.Registry) (all []row) {
	v := m.View()
	defer v.Release()
	for _, t := range reg.Tables() {
		v.Scan(t.ID, nil, nil, func(key, value []byte) bool {
			all = append(all, row{fmt.Sprintf("%s %+q", t.Name, key), fmt.Sprintf("%+q", value)})
			return true
		})
	}
	return all
}

type row struct{ name, value string }

func diffRows(before, after []row) string {
	old := make(map[string]string, len(before))
	for _, r := range before {
		old[r.name] = r.value
	}

	var b strings.Builder
	for _, r := range after {
		if old[r.name] != r.value {
			fmt.Fprintf(&b, "  row %s = %s\n", r.name, r.value)
		}
		delete(old, r.name)
	}
	for _, r := range before {
		if _, deleted := old[r.name]; deleted {
			fmt.Fprintf(&b, "  no row %s\n", r.name)
		}
	}
	return b.String()
}

// compareGolden compares got with the golden file. With -update it appends new lines, but never changes
// existing ones.
func compareGolden(t *testing.T, got string) {
	t.Helper()
	golden, err := os.ReadFile(File)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	if got == string(golden) {
		return
	}

	if !strings.HasPrefix(got, string(golden)) {
		old, current := strings.Split(string(golden), "\n"), strings.Split(got, "\n")
		for i := range old {
			if i >= len(current) || old[i] != current[i] {
				t.Fatalf("formats: stored bytes have changed.\n%s\n\n%s, line %d\n was %s\n now %s",
					compatibilityRule, File, i+1, old[i], lineAt(current, i))
			}
		}
	}
	if !*update {
		t.Fatalf("formats: %s lacks the new entries; run the test with -update:\n%s", File, got[len(golden):])
	}
	if err := os.MkdirAll(filepath.Dir(File), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(File, []byte(got), 0o644); err != nil {
		t.Fatal(err)
	}
}

func lineAt(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return "nothing"
}
