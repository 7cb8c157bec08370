package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestRestoreKeepsWhatIsKnownOfRuns(t *testing.T) {
	// Job 1 runs on a node, job 2 on a worker, and job 3 waits for a holder.
	withRuns := func() *meter.Machine {
		m := meter.Open(t, register)
		for i, h := range []Holder{{Name: "a", Node: "n1", Slots: 1}, {Name: "b", Slots: 1}, {Name: "c"}} {
			rules := rulesOf(func(r *Rules) { r.Lane = h.Name })
			m.Apply(KindSet, record.Encode(&Set{Jobs: []Definition{{Area: "default", Name: h.Name, Definition: []byte("{}"), Rules: rules}}}))
			m.Apply(KindStart, record.Encode(&Start{Area: "default", Name: h.Name}))
			if h.Slots == 0 {
				continue
			}
			h.Lanes = []string{h.Name}
			data, _ := m.Apply(KindJoin, record.Encode(&Join{Holder: h, TTL: 60_000}))
			joined, err := record.Decode[Joined](data)
			require.NoError(t, err)
			m.Apply(KindGive, record.Encode(&Dispatch{Holders: []uint64{joined.Holder}, Items: []DispatchItem{{Key: RunKey{Job: uint32(i + 1), Run: 1}, Picks: []uint64{1}}}}))
		}
		return m
	}
	restore := func(m *meter.Machine, r state.Restoration) (open map[uint32]uint8, first *Plan) {
		m.Upgrade()
		r.Taken, r.Now = time.UnixMilli(int64(m.Now)), time.UnixMilli(int64(m.Now)).Add(time.Hour)
		_, err := m.FinishRestore(r, 0)
		require.NoError(t, err)
		v := m.View()
		defer v.Release()
		open = map[uint32]uint8{}
		require.NoError(t, EachOpen(v, nil, func(k RunKey, run *Run) bool { open[k.Job] = run.State; return true }))
		_, first, err = readExistingJob(v, 1)
		require.NoError(t, err)
		return open, first
	}

	open, plan := restore(withRuns(), state.Restoration{Lossless: true})
	require.Equal(t, map[uint32]uint8{2: Running, 3: Ready}, open)
	require.EqualValues(t, Lost, plan.LastOutcome)
	require.Empty(t, plan.Past, "no due time is skipped")

	later := withRuns().View()
	defer later.Release()
	earlier := meter.Open(t, register)
	earlier.Apply(KindSet, record.Encode(&Set{Jobs: []Definition{{Area: "default", Name: "a", Definition: []byte("{}"), Rules: rulesOf(nil)}}}))
	_, plan = restore(earlier, state.Restoration{Later: later})
	require.EqualValues(t, runsPerSecond*(3600+60), plan.Seq, "the line has a head start of a minute")

	// The second restore ends the run that follows the skipped numbers, which must not trim the first one.
	m := withRuns()
	restore(m, state.Restoration{})
	m.Apply(KindStart, record.Encode(&Start{Area: "default", Name: "a"}))
	restore(m, state.Restoration{})
	v := m.View()
	defer v.Release()
	var runs []uint64
	require.NoError(t, ScanHistory(v, 1, 0, func(run uint64, _ *Run, _ *Entry) bool { runs = append(runs, run); return true }))
	require.Equal(t, []uint64{plan.Seq + 1, 1}, runs)
	require.Greater(t, lastNumber(v, "job"), uint64(2000))
}

func TestSkippedRunNumbersDoNotCountForRetention(t *testing.T) {
	const keepRuns = 2 * runsPerBlock
	m := meter.Open(t, func(reg *state.Registry) {
		register(reg)
		reg.OnRestored(func(tx *state.Tx, _ *state.Restoration) error {
			for _, block := range []uint64{1, 10, 13, 20, 30} {
				putEntry(tx, 1, keepRuns, &Entry{Run: block * runsPerBlock})
			}
			return nil
		})
	})
	m.Upgrade()
	_, err := m.FinishRestore(state.Restoration{Lossless: true}, 0)
	require.NoError(t, err)

	v := m.View()
	defer v.Release()
	var blocks []uint64
	require.NoError(t, ScanHistory(v, 1, 0, func(run uint64, _ *Run, _ *Entry) bool {
		blocks = append(blocks, run/runsPerBlock)
		return true
	}))
	require.Equal(t, []uint64{30, 20, 13, 10}, blocks)
}
