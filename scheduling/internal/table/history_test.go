package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A job's history is read newest first, across any number of blocks.
func TestScanHistoryAcrossBlocks(t *testing.T) {
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: t.TempDir() + "/state", Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	defer m.Close()

	const rows = 5 * runsPerBlock / 2
	fire := Fire{Now: start + rows, Items: []Firing{{Job: 1, Cursor: start, Edit: 1, To: start + rows, Next: start + millisPerHour}}}
	for i := range uint64(rows) {
		fire.Items[0].Missed = append(fire.Items[0].Missed, Missed{From: start + i, Until: start + i, Count: 1, Version: 1})
	}
	results, err := m.ApplyEntry(1, 1, command.AppendBatch(nil, []command.Command{
		{Kind: KindSet, Time: start * int64(time.Millisecond), Payload: record.Encode(&Set{Jobs: []Definition{{
			Area: "default", Name: "a", Definition: []byte("{}"), Rules: rulesOf(func(r *Rules) { r.KeepRuns = 1000 }),
		}}})},
		{Kind: KindFire, Time: (start + rows) * int64(time.Millisecond), Payload: record.Encode(&fire)},
	}))
	require.NoError(t, err)
	require.NoError(t, results[0].Err)
	require.NoError(t, results[1].Err)

	view := m.View()
	defer view.Release()
	for _, below := range []uint64{0, rows, runsPerBlock, 1} {
		next := below
		if below == 0 {
			next = rows + 1
		}
		require.NoError(t, ScanHistory(view, 1, below, func(run uint64, _ *Run, closed *Entry) bool {
			next--
			require.Equal(t, next, run, "below %d", below)
			require.Equal(t, start+run-1, closed.Due)
			return true
		}))
		require.EqualValues(t, 1, next, "below %d", below)
	}
}
