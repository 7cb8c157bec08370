package table

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

// writer makes commands that fit the state, and keeps them.
type writer struct {
	t   *testing.T
	r   *rand.Rand
	m   *state.Machine
	now uint64
	log []command.Command
}

func (w *writer) do(kind command.Kind, payload []byte) {
	w.t.Helper()
	c := command.Command{Kind: kind, Time: int64(w.now) * 1e6, Actor: "test:ann", Payload: payload}
	w.log = append(w.log, c)
	results, err := w.m.ApplyEntry(uint64(len(w.log)), 1, command.AppendBatch(nil, []command.Command{c}))
	require.NoError(w.t, err)
	require.NoError(w.t, results[0].Err)
}

// Every way of replaying a log yields the same state, and that state is consistent: each run is either
// open or finished, and the counts in holders, limits and jobs match the rows.
func TestReplay(t *testing.T) {
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: t.TempDir() + "/state", Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	w := &writer{t: t, r: rand.New(rand.NewPCG(1, 2)), m: m, now: start}

	w.do(KindSetLimit, record.Encode(&Limit{Name: "all", Max: 8}))
	w.do(KindSetAlarm, record.Encode(&Alarm{Name: "ops"}))
	var set Set
	for i := range 12 {
		rules := rulesOf(func(r *Rules) {
			r.Concurrency, r.Retries, r.FailLost, r.AfterEnd, r.Split, r.Pinned = uint8(i%4), uint64(i%3), i%5 == 0, i == 3, i%4 == 1, i == 5
			if i > 6 {
				r.After = []Dependency{{Area: "default", Name: fmt.Sprint("job", i-6), On: uint8(i % 3)}, {Area: "default", Name: fmt.Sprint("job", i-5), On: OnEnd}}
			}
		})
		set.Jobs = append(set.Jobs, Definition{Area: "default", Name: fmt.Sprint("job", i), Definition: []byte{byte(i)}, Rules: rules})
	}
	w.do(KindSet, record.Encode(&set))
	for range 600 {
		w.now += uint64(w.r.IntN(5000))
		w.step()
	}
	w.checkCounts()

	// After a restore nothing of before runs any more, and all goes on.
	end := state.Restored(time.UnixMilli(int64(w.now-60_000)), 1000)
	w.do(end.Kind, end.Payload)
	view := m.View()
	require.NoError(t, EachOpen(view, nil, func(k RunKey, run *Run) bool { t.Errorf("the run %v is still %+v", k, run); return true }))
	view.Release()
	for range 100 {
		w.now += uint64(w.r.IntN(5000))
		w.step()
	}
	w.checkCounts()

	// Runs now miss their start.
	upgrade := state.SetClusterVersion(clusterversion.StartDeadlines)
	w.do(upgrade.Kind, upgrade.Payload)
	for i := range set.Jobs {
		set.Jobs[i].Definition = []byte{byte(i), 2}
		set.Jobs[i].Rules.Missed = uint8(i % 3)
		set.Jobs[i].Rules.StartWithin = uint64(i%2) * 20_000
	}
	w.do(KindSet, record.Encode(&set))
	for range 200 {
		w.now += uint64(w.r.IntN(5000))
		w.step()
		w.do(KindExpire, record.Encode(&Expire{Jobs: []uint32{uint32(1 + w.r.IntN(12))}}))
	}
	w.checkCounts()

	// Busy dependent jobs now queue a run, and each job gets a time that has passed.
	upgrade = state.SetClusterVersion(clusterversion.FollowUpRuns)
	w.do(upgrade.Kind, upgrade.Payload)
	for i := range set.Jobs {
		job := &set.Jobs[i]
		job.Definition = []byte{byte(i), 3}
		job.DueOnce = w.now - uint64(i)*10_000
		job.Rules.Schedule = fmt.Appendf(nil, `{"at":%q}`, formatMillis(job.DueOnce))
	}
	w.do(KindSet, record.Encode(&set))
	for range 200 {
		w.now += uint64(w.r.IntN(5000))
		w.step()
	}
	w.checkCounts()
	require.NoError(t, m.Close()) // the replays change the time zone, which its goroutines read
	replay.Check(t, register, w.log)
}

func (w *writer) step() {
	view := w.m.View()
	defer view.Release()
	var holders []uint64
	var gone []uint64
	EachHolder(view, 0, func(id uint64, h *Holder) bool {
		if h.Gone {
			gone = append(gone, id)
		} else {
			holders = append(holders, id)
		}
		return true
	})
	var running, waiting []OpenRun
	require.NoError(w.t, EachOpen(view, nil, func(k RunKey, run *Run) bool {
		switch {
		case run.State == Running:
			running = append(running, OpenRun{k, *run})
		case run.State == Ready && run.NotBefore <= w.now:
			waiting = append(waiting, OpenRun{k, *run})
		}
		return true
	}))
	picks := func() (picks []uint64) {
		for range 1 + w.r.IntN(3) {
			picks = append(picks, uint64(w.r.IntN(len(holders)+1)))
		}
		return picks
	}

	switch n := w.r.IntN(12); {
	case n == 0 && len(holders) < 5:
		w.do(KindJoin, record.Encode(&Join{Holder: Holder{Name: "w", Lanes: []string{"node"}, Slots: 9}, TTL: 1000}))
	case n == 1 && len(holders) > 2:
		w.do(leasetable.KindRevoke, leasetable.EncodeID(holders[w.r.IntN(len(holders))]))
	case n == 2 && len(gone) > 0:
		w.do(KindLose, record.Encode(&Lose{gone[0]}))
	case n < 5:
		job := uint32(1 + w.r.IntN(12))
		plan, _, err := ReadPlan(view, job)
		require.NoError(w.t, err)
		w.do(KindFire, record.Encode(&Fire{Now: w.now, Holders: holders, Items: []Firing{{
			Job: job, Cursor: plan.Cursor, Edit: plan.Generation, To: w.now, Next: w.now + uint64(w.r.IntN(8_000_000)),
			Missed: []Missed{{From: w.now - 2, Until: w.now - 1, Count: 2, Version: 1}}, Runs: []DueRun{{Due: w.now, Version: 1, Picks: picks()}},
		}}}))
	case n < 7 && len(waiting) > 0:
		w.do(KindGive, record.Encode(&Dispatch{Holders: holders, Items: []DispatchItem{{Key: waiting[0].Key, Picks: picks()}}}))
	case n == 7 && len(running) > 0:
		one := running[w.r.IntN(len(running))]
		w.do(KindCancel, record.Encode(&Cancel{Items: []CancelItem{{Key: one.Key, Whole: w.r.IntN(2) == 0, Outcome: Killed, Force: w.r.IntN(2) == 0}}}))
	case n == 8:
		w.do(KindPause, record.Encode(&Pause{Jobs: []uint32{uint32(1 + w.r.IntN(12))}, Paused: w.r.IntN(2) == 0}))
	case len(running) > 0:
		one := running[w.r.IntN(len(running))]
		w.do(KindEnd, record.Encode(&End{Items: []AttemptResult{{Key: one.Key, Token: one.Run.Token, Outcome: []uint8{Succeeded, Failed, TimedOut}[w.r.IntN(3)], Output: "out"}}}))
	}
}

// checkCounts compares what is counted with the rows.
func (w *writer) checkCounts() {
	view := w.m.View()
	defer view.Release()
	busy, active, blocked, all := map[uint64]uint64{}, map[uint32]uint64{}, map[uint32]uint64{}, uint64(0)
	require.NoError(w.t, EachOpen(view, nil, func(k RunKey, run *Run) bool {
		if k.Part == 0 && run.State == Blocked {
			blocked[k.Job]++
		} else if k.Part == 0 {
			active[k.Job]++
		}
		if run.State == Running {
			busy[run.Holder]++
			all++
		}
		return true
	}))
	for job := uint32(1); job <= 12; job++ {
		plan, _, err := ReadPlan(view, job)
		require.NoError(w.t, err)
		require.Equal(w.t, []uint64{active[job], blocked[job]}, []uint64{plan.Active, plan.Blocked}, "job %d", job)
		rows := uint64(0)
		require.NoError(w.t, ScanHistory(view, job, 0, func(run uint64, _ *Run, _ *Entry) bool {
			rows++
			require.Equal(w.t, plan.Seq+1-rows, run, "the ledger of job %d has a gap", job)
			return rows < 64
		}))
	}
	EachHolder(view, 0, func(id uint64, h *Holder) bool {
		require.GreaterOrEqual(w.t, h.Busy, busy[id], "holder %d", id) // silent ones keep their places taken
		return true
	})
	limit, _, err := ReadNamed[Limit](view, Limits, "all")
	require.NoError(w.t, err)
	require.Equal(w.t, all, limit.Running)
	require.Greater(w.t, view.Revision(), uint64(400))
}
