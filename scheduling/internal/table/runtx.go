package table

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// HolderEvent is the data of TopicHeld: the runs that a command assigned to a holder (a node or worker),
// and those that the holder must stop. The holder reads their details from the state.
type HolderEvent struct {
	Runs   []RunKey
	Cancel []CancelledRun
}

// CancelledRun identifies a run that its holder must stop.
type CancelledRun struct {
	RunKey
	IsPart bool // the run is split into parts
}

// runTx wraps the transaction of a command that changes runs. It accumulates events and the counts of
// holders and limits, so that flush writes each of them once. Methods that take a Plan update it in
// place, and the caller stores it.
type runTx struct {
	tx         *state.Tx
	now        uint64
	busyDelta  map[uint64]int64
	limits     map[string]*Limit // cached rows; nil for an undefined limit
	events     map[uint64]*HolderEvent
	backlog    BacklogEvent
	wakeLeader bool // flush must emit TopicWork
	hasAlarms  *bool
	scanned    int // rows that were read in search of missed runs

	rules map[uint32]*Rules // cached results of WaitingRules
}

func newRunTx(tx *state.Tx) *runTx {
	return &runTx{tx: tx, now: nowMillis(tx), busyDelta: map[uint64]int64{}, limits: map[string]*Limit{}, events: map[uint64]*HolderEvent{}}
}

func nowMillis(tx *state.Tx) uint64 { return uint64(tx.Time() / 1_000_000) }

// flush writes the accumulated counts, and notifies the holders and the leader.
func (rt *runTx) flush() {
	for _, id := range slices.Sorted(maps.Keys(rt.busyDelta)) {
		h := holderIndexOf(rt.tx).get(id)
		if h != nil && rt.busyDelta[id] <= 0 {
			rt.backlog.Freed = append(rt.backlog.Freed, h.Lanes...)
		}
		if h != nil && rt.busyDelta[id] != 0 {
			changed := *h
			changed.Busy = uint64(max(int64(h.Busy)+rt.busyDelta[id], 0))
			rt.tx.Put(Holders, key64(id), record.Encode(&changed))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(rt.limits)) {
		if l := rt.limits[name]; l != nil && l.dirty {
			rt.tx.Put(Limits, []byte(name), record.Encode(l))
		}
	}

	for _, id := range slices.Sorted(maps.Keys(rt.events)) {
		rt.tx.Emit(TopicHeld, key64(id), rt.events[id])
	}
	if !rt.backlog.isEmpty() {
		rt.tx.Emit(TopicBacklog, []byte{0}, new(rt.backlog))
	}
	if rt.wakeLeader {
		rt.tx.Emit(TopicWork, []byte{0}, nil)
	}
}

// eventFor returns the pending event for a holder, creating it if necessary.
func (rt *runTx) eventFor(holder uint64) *HolderEvent {
	g := rt.events[holder]
	if g == nil {
		g = &HolderEvent{}
		rt.events[holder] = g
	}
	return g
}

// dispatch assigns a run to the holders that the leader picked, splitting it if the job requires that.
// Without picks, the run waits in its lane. So does an overdue run, until the leader ends it.
func (rt *runTx) dispatch(head *Head, k RunKey, run *Run, picks []uint64) {
	if rt.isOverdue(head, k.Job, run) {
		picks = nil
	}
	if !head.Rules.Split || run.Shards > 0 || len(picks) == 0 {
		pick := uint64(0)
		if len(picks) > 0 {
			pick = picks[0]
		}
		rt.assignOrQueue(head, k, run, pick)
		return
	}

	// Create one part per pick. The number of parts never changes afterwards.
	parts := picks[:min(len(picks), MaxShards)]
	for i, pick := range parts {
		part := *run
		part.Shards = uint64(len(parts))
		if i == 0 {
			part.PartsLeft = part.Shards
		} else if len(run.Params) > MaxOutput && rt.tx.AtLeastVersion(clusterversion.Budgets) {
			part.Params = nil // ReadRun takes them from the first part
		}
		if head.Rules.Pinned {
			part.Pin = pick
		}
		rt.assignOrQueue(head, RunKey{k.Job, k.Run, uint16(i)}, &part, pick)
	}
}

// assignOrQueue assigns a run or part to a holder and stores it. If tryAssign fails, the run waits in its lane.
func (rt *runTx) assignOrQueue(head *Head, k RunKey, run *Run, holder uint64) {
	if !rt.tryAssign(head, k, run, holder) {
		run.State = Ready
		run.NotBefore = max(run.NotBefore, rt.now)
		rt.putWaiting(head.Rules.Lane, run.NotBefore, k)
	}
	rt.tx.Put(Runs, k.bytes(), record.Encode(run))
}

// tryAssign starts an attempt on a holder with a new fencing token. It returns false if the holder is 0
// or gone, the retry delay has not passed, or a concurrency limit is reached.
func (rt *runTx) tryAssign(head *Head, k RunKey, run *Run, holder uint64) bool {
	if holder == 0 || run.NotBefore > rt.now {
		return false
	}
	h := holderIndexOf(rt.tx).get(holder)
	if h == nil || h.Gone || !rt.acquireLimits(head.Rules.Limits, run) {
		return false
	}

	run.Unconfirmed = h.mustConfirm(&head.Rules, run)
	confirmsFirst := run.Unconfirmed && !h.Confirms // a worker confirms after it has begun
	run.NeverBegun = confirmsFirst && (run.Attempt == 0 || run.NeverBegun)

	run.State = Running
	run.Token = rt.tx.Next()
	run.Holder = holder
	run.Worker = h.Name
	run.Attempt++
	run.Started = rt.now
	run.NotBefore = 0
	run.Percent = 0
	run.FirstDispatched = cmp.Or(run.FirstDispatched, rt.now)
	rt.busyDelta[holder]++
	rt.tx.Put(Held, heldKey(holder, k), nil)
	event := rt.eventFor(holder)
	event.Runs = append(event.Runs, k)
	return true
}

// acquireLimits counts a run toward each of the named limits that exists. If one is full, it takes none
// and returns false.
func (rt *runTx) acquireLimits(names []string, run *Run) bool {
	run.HeldLimits = nil
	for _, name := range names {
		l := rt.loadLimit(name)
		if l == nil {
			continue
		}
		if l.Running >= l.Max {
			run.HeldLimits = nil
			return false
		}
		run.HeldLimits = append(run.HeldLimits, name)
	}
	for _, name := range run.HeldLimits {
		rt.limits[name].Running++
		rt.limits[name].dirty = true
	}
	return true
}

func (rt *runTx) loadLimit(name string) *Limit {
	l, cached := rt.limits[name]
	if !cached {
		if row, ok, err := statetable.Read[Limit](rt.tx, Limits, []byte(name)); ok && err == nil {
			l = &row
		}
		rt.limits[name] = l
	}
	return l
}

// release removes a run from its lane, or from its holder and limits. An unresponsive holder has not
// confirmed that it stopped the run, so its slot stays occupied until KindReclaim.
func (rt *runTx) release(lane string, k RunKey, run *Run, unresponsive bool) {
	switch run.State {
	case Ready:
		rt.deleteWaiting(lane, run.NotBefore, k)
	case Running:
		rt.tx.Delete(Held, heldKey(run.Holder, k))
		if !unresponsive {
			rt.busyDelta[run.Holder]--
		}
		for _, name := range run.HeldLimits {
			if l := rt.loadLimit(name); l != nil && l.Running > 0 {
				l.Running--
				l.dirty = true
				rt.backlog.Freed = append(rt.backlog.Freed, name)
			}
		}
		run.HeldLimits = nil
		run.Holder = 0
		rt.wakeLeader = true
	}
}

// recordSkipped writes a history entry for due times that do not run.
func (rt *runTx) recordSkipped(head *Head, plan *Plan, job uint32, e Entry) {
	plan.Seq++
	e.Run = plan.Seq
	e.Outcome = Skipped
	e.Late = rt.now - min(rt.now, max(e.Due, e.Until))
	putEntry(rt.tx, job, head.Rules.KeepRuns, &e)
}

// isQueueFull reports whether the policy Queue has no room for another run.
func (r *Rules) isQueueFull(plan *Plan) bool {
	return r.Concurrency == Queue && plan.Active+plan.Blocked > 0 && plan.Blocked >= r.MaxQueued
}

// startRun dispatches, blocks or skips a new run according to the job's concurrency policy. With
// alwaysQueue, the run is blocked where the policy would skip it or replace other runs.
func (rt *runTx) startRun(head *Head, plan *Plan, job uint32, run Run, picks []uint64, alwaysQueue bool) error {
	skip := func(reason string) {
		rt.recordSkipped(head, plan, job, Entry{
			Due:     run.Due,
			Moved:   run.Moved,
			Cause:   run.Cause,
			Version: run.Version,
			Params:  run.Params,
			Reason:  reason,
		})
		rt.reportTrouble(head, plan, TroubleSkipped, job, plan.Seq, run.Due, reason)
	}
	if plan.Active+plan.Blocked >= MaxOpen {
		skip(fmt.Sprintf("%d runs of the job have not ended", MaxOpen))
		return nil
	}
	if head.Rules.Concurrency == Replace && !alwaysQueue {
		if err := rt.cancelOpenRuns(head, plan, job); err != nil {
			return err
		}
	}

	blocked := head.Rules.Concurrency != Allow && plan.Active+plan.Blocked > 0
	if blocked && !alwaysQueue && !rt.isOnlyTime(head, &run) {
		switch {
		case head.Rules.Concurrency == Forbid:
			skip(rt.describeActive(job))
			return nil
		case head.Rules.isQueueFull(plan):
			skip(fmt.Sprintf("as many wait already as queue_most lets: %d", plan.Blocked))
			return nil
		}
	}

	plan.Seq++
	k := RunKey{Job: job, Run: plan.Seq}
	if blocked {
		run.State = Blocked
		plan.Blocked++
		rt.tx.Put(Runs, k.bytes(), record.Encode(&run))
	} else {
		plan.Active++
		rt.dispatch(head, k, &run, picks)
		rt.reportIfLate(head, plan, k, &run)
	}

	if run.State != Running {
		rt.requestCheck(job, head.Rules.nextCheck(&run, run.Due))
	}
	return nil
}

// reportIfLate reports a scheduled run that is at least Rules.LateAfter behind its due time.
func (rt *runTx) reportIfLate(head *Head, plan *Plan, k RunKey, run *Run) (isLate bool) {
	late := rt.now - min(run.Due, rt.now)
	if head.Rules.LateAfter == 0 || late < head.Rules.LateAfter || run.Cause != BySchedule {
		return false
	}
	rt.reportTrouble(head, plan, TroubleLate, k.Job, k.Run, run.Due, "late by "+(time.Duration(late)*time.Millisecond).String())
	return true
}

// describeActive describes a job's oldest open run, as the reason why another run cannot start.
func (rt *runTx) describeActive(job uint32) (reason string) {
	reason = "the run before has not ended"
	rt.tx.Scan(Runs, key32(job), keyAfter(job), func(k, stored []byte) bool {
		run, err := record.Decode[Run](stored)
		switch {
		case err != nil:
		case run.State == Running:
			reason = fmt.Sprintf("running on %s since %s", run.Worker, formatMillis(run.Started))
		case run.State == Ready:
			reason = "the run of " + formatMillis(run.Due) + " waits to be given out"
		}
		return false
	})
	return reason
}

func formatMillis(ms uint64) string {
	return time.UnixMilli(int64(ms)).UTC().Format(time.RFC3339)
}

// cancelOpenRuns cancels all open runs of a job, for the policy Replace.
func (rt *runTx) cancelOpenRuns(head *Head, plan *Plan, job uint32) error {
	open := partKeys(rt.tx, RunKey{Job: job}, true /* wholeJob */)
	for _, k := range open {
		if err := rt.cancel(head, plan, k, Killed, "a newer run replaced it", false /* force */); err != nil {
			return err
		}
	}
	return nil
}

// partKeys returns the keys of all parts of an open run or, with wholeJob, of all open runs of its job.
func partKeys(tx *state.Tx, k RunKey, wholeJob bool) []RunKey {
	start := k.bytes()
	end := RunKey{k.Job, k.Run + 1, 0}.bytes()
	if wholeJob {
		start = key32(k.Job)
		end = keyAfter(k.Job)
	}
	return statetable.Keys(tx, Runs, start, end, readRunKey)
}

// cancel ends a waiting run at once. For a running one it only asks the holder to stop, unless force is
// set because the holder did not confirm in time.
func (rt *runTx) cancel(head *Head, plan *Plan, k RunKey, outcome uint8, reason string, force bool) error {
	run, ok, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
	if err != nil || !ok || run.Result != nil {
		return err
	}
	if run.State == Running && !force {
		if run.Cancelled == 0 {
			run.Cancelled = rt.now
			run.CancelOutcome = outcome
			run.Reason = reason
			rt.tx.Put(Runs, k.bytes(), record.Encode(&run))
			event := rt.eventFor(run.Holder)
			event.Cancel = append(event.Cancel, CancelledRun{k, run.Shards > 0})
		}
		return nil
	}

	result := Result{Outcome: outcome, Reason: reason}
	if force {
		result.Reason = reason + "; " + run.Worker + " did not answer"
		event := rt.eventFor(run.Holder)
		event.Cancel = append(event.Cancel, CancelledRun{k, run.Shards > 0})
	}
	return rt.endAttempt(head, plan, k, &run, result, force)
}
