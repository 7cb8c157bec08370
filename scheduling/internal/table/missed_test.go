package table

import (
	"slices"
	"testing"
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// After an outage, a job with the misfire policy "all" runs its missed due times in sequence, even though
// it forbids concurrent runs.
func TestMissedRunsWaitForEachOther(t *testing.T) {
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: t.TempDir() + "/state", Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	const now = start + 200_000
	commands := []command.Command{
		{Kind: KindSet, Time: start * int64(time.Millisecond), Payload: record.Encode(&Set{Jobs: []Definition{{
			Area: "default", Name: "a", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.Missed, r.MaxMissed = MissedAll, 9 }),
		}}})},
		{Kind: KindFire, Time: now * int64(time.Millisecond), Payload: record.Encode(&Fire{Now: now, Items: []Firing{{
			Job: 1, Cursor: start, Edit: 1, To: now, Next: now + 60_000,
			Runs: []DueRun{{Due: start + 60_000, Version: 1}, {Due: start + 120_000, Version: 1}, {Due: start + 180_000, Version: 1}},
		}}})},
	}
	results, err := m.ApplyEntry(1, 1, command.AppendBatch(nil, commands))
	if err != nil || results[0].Err != nil || results[1].Err != nil {
		t.Fatal(err, results)
	}

	var states []uint8
	view := m.View()
	defer view.Release()
	if err := EachOpen(view, nil, func(_ RunKey, run *Run) bool { states = append(states, run.State); return true }); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(states, []uint8{Ready, Blocked, Blocked}) {
		t.Fatalf("the states are %v", states)
	}
}
