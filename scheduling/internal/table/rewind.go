package table

import (
	"slices"
	"sort"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

const (
	maxPastRanges, maxRanges = 4, 16 // in Plan.Ran: up to the latest run, and in all
	maxRewindBatch           = 200   // jobs per command
)

// RewindKey is the row of Numbers with the next job to rewind. While it exists, the leader proposes KindRewind.
var RewindKey = []byte("rewind")

// Range is a period in which all due times have run. Both ends are inclusive.
type Range struct{ From, Until uint64 }

// Fields defines the stored encoding.
func (r *Range) Fields(c *record.Codec) {
	c.Uint(&r.From)
	deltaTime(c, r.From, &r.Until)
}

// addRun adds a new due time to sorted ranges. It closes the gaps before it into which a clock is least
// likely to return: a correction undoes a jump, so it ends in the jump's gap only if less time has run since.
func addRun(ran []Range, due uint64) []Range {
	at := sort.Search(len(ran), func(i int) bool { return ran[i].From > due })
	for ran = slices.Insert(ran, at, Range{due, due}); at >= maxPastRanges; at-- {
		best := at
		least := int64(1 << 62)
		since := uint64(0)
		for i := at; i > 0; i-- {
			since += ran[i].Until - ran[i].From
			if room := int64(ran[i].From - ran[i-1].Until - since); room <= least {
				best = i
				least = room
			}
		}
		ran[best-1].Until = ran[best].Until
		ran = slices.Delete(ran, best, best+1)
	}
	return ran[:min(len(ran), maxRanges)]
}

func beginRewind(tx *state.Tx, _ int64) {
	tx.Put(Numbers, RewindKey, key32(0))
	tx.Emit(TopicWork, []byte{0}, nil)
}

// applyRewind rewinds the next batch of jobs after the clock went back.
func applyRewind(tx *state.Tx, cmd *command.Command) (_ []byte, err error) {
	from, ok := tx.Get(Numbers, RewindKey)
	if err := record.DecodeUints("a command to rewind jobs", cmd.Payload); err != nil || !ok {
		return nil, err
	}
	tx.Delete(Numbers, RewindKey)

	rt := newRunTx(tx)
	count := 0
	tx.Scan(Heads, from, nil, func(key, _ []byte) bool {
		if count++; count > maxRewindBatch || tx.OverBudget() {
			tx.Put(Numbers, RewindKey, slices.Clone(key))
			return false
		}
		err = rt.rewind(decodeKey32(key))
		return err == nil
	})
	rt.flush()
	return nil, err
}

// rewind moves the times of a job that lie in the future to the present.
func (rt *runTx) rewind(job uint32) error {
	head, plan, err := readExistingJob(rt.tx, job)
	if err != nil {
		return err
	}

	for _, k := range partKeys(rt.tx, RunKey{Job: job}, true /* wholeJob */) {
		run, _, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		run.Started = min(run.Started, rt.now)
		run.Cancelled = min(run.Cancelled, rt.now)
		if run.State != Ready {
			rt.tx.Put(Runs, k.bytes(), record.Encode(&run))
			continue
		}
		rt.release(head.Rules.Lane, k, &run, false /* unresponsive */)
		run.NotBefore = min(run.NotBefore, rt.now+head.Rules.Wait*min(run.Attempt-run.Losses, 1))
		rt.assignOrQueue(head, k, &run, 0)
	}

	// Runs from before clusterversion.ClockSteps are only in the history.
	var dues []uint64
	err = ScanHistory(rt.tx, job, 0, func(_ uint64, open *Run, e *Entry) bool {
		if open != nil {
			e = &Entry{Due: open.Due, Cause: open.Cause}
		}
		if e.Cause == BySchedule && e.Outcome != Skipped && (len(plan.Ran) == 0 || e.Due < plan.Ran[0].From) {
			dues = append(dues, e.Due)
		}
		return e.Cause != BySchedule || e.Due > rt.now
	})
	for _, due := range slices.Backward(dues) {
		plan.Ran = addRun(plan.Ran, due)
	}

	if max(plan.LastSuccess, head.Created) > rt.now {
		plan.LastSuccess = rt.now
	}

	// The due times up to the cursor were decided, so a jump past it must not take them for missed ones.
	at := sort.Search(len(plan.Ran), func(i int) bool { return plan.Ran[i].Until >= plan.Cursor })
	if plan.Cursor > rt.now && (at == len(plan.Ran) || plan.Ran[at].From > plan.Cursor) {
		plan.Ran = slices.Insert(plan.Ran, at, Range{plan.Cursor, plan.Cursor})
	}
	plan.Cursor = min(plan.Cursor, rt.now)
	for i := range plan.Past {
		plan.Past[i].Until = min(plan.Past[i].Until, rt.now)
	}
	replan(rt.tx, job, plan)
	putPlan(rt.tx, job, plan)
	return err
}
