// Package formats holds the bytes of the log and the state file fast: a golden file for
// each service has the payload of every kind of command, its result, and the rows that it
// writes.
//
// Only tests import it. Every table package has a test that calls Check; one in
// package server finds kinds and tables that no golden file has.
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

// File is the golden file, beside the test that calls Check.
const File = "testdata/formats.golden"

var update = flag.Bool("update", false, "append what is new to the golden file of formats")

const rule = `Logs and state files hold the old bytes, and nodes of two versions apply one log.
So a new field goes at the end, under Codec.Since with a new cluster version, or into a new kind (docs/architecture.md, "Formats").
Only if no commit that others run has the old bytes: delete the file and run the test with -update.`

// Command is a sample. Its fields should all be set, and differ from each other.
type Command struct {
	Kind    command.Kind
	Payload []byte

	RequestID command.RequestID // of one in a session
	Refused   bool              // the applier refuses it
}

// Check carries out samples one after the other and compares all bytes with the golden
// file. Samples are only ever appended.
func Check(t *testing.T, register func(*state.Registry), samples []Command) {
	t.Helper()
	reg := state.NewRegistry()
	register(reg)
	audit := watchNotes(reg)
	m := open(t, reg)

	var got strings.Builder
	before := rows(m, reg)
	for i, s := range samples {
		name := reg.KindName(s.Kind)
		audit.last = false // refuseUnknown has carried out others
		res, err := apply(m, uint64(i+1), s)
		audit.take(s.Kind, res.Changed)
		if err == nil && (res.Err != nil) != s.Refused {
			err = fmt.Errorf("refused: %v", res.Err)
		}
		if err != nil {
			t.Fatalf("formats: sample %d, %s: %v", i, name, err)
		}

		if err := m.Flush(t.Context()); err != nil { // writes the rows of sessions
			t.Fatal(err)
		}
		after := rows(m, reg)
		fmt.Fprintf(&got, "kind %s %+q\n  result %+q\n%s", name, s.Payload, res.Data, difference(before, after))
		before = after
		refuseUnknown(t, reg, samples[:i], s)
	}
	compare(t, got.String())
	audit.report(t)
}

// notes is what the samples leave for the audit.
type notes struct {
	reg            *state.Registry
	own            bool                  // these are the audit's tables, which have their auditor
	last           bool                  // the last command has noted something
	changed, noted map[command.Kind]bool // some sample has
}

func watchNotes(reg *state.Registry) *notes {
	n := &notes{reg: reg, changed: map[command.Kind]bool{}, noted: map[command.Kind]bool{}}
	if n.own = reg.HasAuditor(); n.own {
		return n
	}
	reg.Audit(func(_ *state.Tx, cmd *command.Command, all []state.Note) {
		for i := range all {
			n.last = n.last || all[i].Kind != "" && string(all[i].Name) != reg.KindName(cmd.Kind) // which stands for no note
		}
	})
	return n
}

func (n *notes) take(k command.Kind, changed bool) {
	n.changed[k] = n.changed[k] || changed
	n.noted[k] = n.noted[k] || n.last
}

// report fails for kinds that forget the audit.
func (n *notes) report(t *testing.T) {
	for k, changed := range n.changed {
		is, said := n.reg.IsAudited(k)
		if !said {
			t.Errorf("formats: nobody said whether the audit keeps what %s changes: name it in reg.Audited, or in reg.Unaudited with the reason, beside reg.Handle", n.reg.KindName(k))
		}
		if said && is && changed && !n.noted[k] && !n.own {
			t.Errorf("formats: %s is audited, but no sample left a note: its applier calls tx.Note with the name of what it changes", n.reg.KindName(k))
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

// refuseUnknown checks that a command with a byte too many or too few stops the node
// instead of being carried out in part.
func refuseUnknown(t *testing.T, reg *state.Registry, before []Command, s Command) {
	t.Helper()
	others := map[string][]byte{"a byte more": append(s.Payload[:len(s.Payload):len(s.Payload)], 0xff)}
	if n := len(s.Payload); n > 0 {
		others["a byte less"] = s.Payload[:n-1]
	}

	for how, payload := range others {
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
			t.Errorf("formats: %s with %s: %v; want an *errs.Damage, which stops the node", reg.KindName(s.Kind), how, err)
		case len(payload) > len(s.Payload) && !strings.Contains(damage.Why, "trailing bytes") && !reg.DeclaresPayload(s.Kind):
			t.Errorf("formats: %s reads the further byte as an optional field (%v), which would halt the nodes of an older release: "+
				"put the field under Codec.Since, and declare the payload with state.Payload", reg.KindName(s.Kind), damage)
		}
	}
}

// rows gives every row as "table key" and its value, in the order of tables and keys.
func rows(m *state.Machine, reg *state.Registry) (all []row) {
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

func difference(before, after []row) string {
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
		if _, gone := old[r.name]; gone {
			fmt.Fprintf(&b, "  no row %s\n", r.name)
		}
	}
	return b.String()
}

func compare(t *testing.T, got string) {
	t.Helper()
	golden, err := os.ReadFile(File)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	if got == string(golden) {
		return
	}

	if !strings.HasPrefix(got, string(golden)) {
		old, now := strings.Split(string(golden), "\n"), strings.Split(got, "\n")
		for i := range old {
			if i >= len(now) || old[i] != now[i] {
				t.Fatalf("formats: stored bytes have changed.\n%s\n\n%s, line %d\n was %s\n now %s", rule, File, i+1, old[i], at(now, i))
			}
		}
	}
	if !*update {
		t.Fatalf("formats: %s lacks what is new; run the test with -update:\n%s", File, got[len(golden):])
	}
	if err := os.MkdirAll(filepath.Dir(File), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(File, []byte(got), 0o644); err != nil {
		t.Fatal(err)
	}
}

func at(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return "nothing"
}
