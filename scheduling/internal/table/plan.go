package table

import (
	"encoding/binary"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
)

func decodeKey32(b []byte) uint32 { return binary.BigEndian.Uint32(b) }

// readExistingJob returns the head and plan of a job that must exist. A missing job is reported as corruption.
func readExistingJob(r state.Reader, job uint32) (*Head, *Plan, error) {
	head, plan, ok, err := ReadJob(r, job)
	if err == nil && !ok {
		err = errs.Damaged("the job tables", "job %d has runs but no definition", job)
	}
	return head, plan, err
}

func putPlan(tx *state.Tx, job uint32, plan *Plan) { tx.Put(Plans, key32(job), record.Encode(plan)) }

// setNextDue sets a job's next due time, or clears it if next is 0. The Due table is keyed by hour, so it
// is written only when the hour changes.
func setNextDue(tx *state.Tx, job uint32, plan *Plan, next uint64) {
	from := plan.Next
	to := next
	plan.Next = next
	if from != 0 && to != 0 && HourOf(from) == HourOf(to) {
		return
	}
	if from != 0 {
		tx.Delete(Due, pairKey(HourOf(from), job))
	}
	if to != 0 {
		tx.Put(Due, pairKey(HourOf(to), job), nil)
	}
}

// replan asks the leader to recompute the job's next due time and to decide the earlier ones. It
// invalidates any Firing that is in flight.
func replan(tx *state.Tx, job uint32, plan *Plan) {
	plan.Generation++
	plan.Replan = true
	now := nowMillis(tx)
	setNextDue(tx, job, plan, now)
	tx.Emit(TopicDue, key32(job), now)
}

// endSpan appends the version and pause state that applied until now to plan.Past, and calls replan. Call
// it before changing plan.Paused.
func endSpan(tx *state.Tx, job uint32, plan *Plan, version uint64) {
	if len(plan.Past) == MaxPast { // the new span absorbs the last one
		plan.Past = plan.Past[:MaxPast-1]
	}
	plan.Past = append(plan.Past, Span{Until: nowMillis(tx), Version: version, Paused: plan.Paused})
	replan(tx, job, plan)
}

// Fire is the payload of KindFire, with which the leader decides which due times run and which are
// skipped. The result is an Indexes with the items that were not applied, because their jobs changed after
// the leader read them or because the budget was used up.
type Fire struct {
	Now     uint64 // the leader's time; the items' times are encoded relative to it
	Holders []uint64
	Items   []Firing
}

// Firing decides the due times of one job in (Cursor, To], and sets the next due time in its Plan.
type Firing struct {
	Job    uint32
	Cursor uint64 // Cursor and Generation must match the job's Plan
	Edit   uint64

	To     uint64 // the new cursor
	Next   uint64
	Moved  bool
	Replan bool // more due times are undecided, and Next is not a due time; set only by earlier releases
	Missed []Missed
	Runs   []DueRun
}

// Missed is a range of skipped due times. It becomes a single history entry.
type Missed struct {
	From, Until, Count uint64
	Paused             bool
	Version            uint64
}

// DueRun is a due time for which a run is started.
type DueRun struct {
	Due     uint64
	Moved   bool
	Version uint64
	Picks   []uint64 // each part's node or worker, as a 1-based index into the payload's Holders; 0 for none
}

// Fields defines the stored encoding.
func (f *Fire) Fields(c *record.Codec) {
	c.Uint(&f.Now)
	record.List(c, &f.Holders, record.Uint)
	record.List(c, &f.Items, func(c *record.Codec, i *Firing) { i.fields(c, f.Now) })
}

// deltaTime encodes or decodes a time as its difference from base, which takes fewer bytes. The low bit
// distinguishes a set time from 0.
func deltaTime(c *record.Codec, base uint64, t *uint64) {
	d := int64(0)
	if *t != 0 {
		d = int64(base-*t)<<1 | 1
	}
	c.Int(&d)
	*t = 0
	if d != 0 {
		*t = base - uint64(d>>1)
	}
	if d != 0 && d&1 == 0 {
		c.Fail("invalid interval")
	}
}

func (f *Firing) fields(c *record.Codec, now uint64) {
	record.Uint(c, &f.Job)
	deltaTime(c, now, &f.Cursor)
	c.Uint(&f.Edit)
	deltaTime(c, now, &f.To)
	deltaTime(c, now, &f.Next)

	flags := packBits(f.Moved, f.Replan)
	record.Uint(c, &flags)
	f.Moved = flags&1 != 0
	f.Replan = flags&2 != 0

	record.List(c, &f.Missed, func(c *record.Codec, m *Missed) {
		deltaTime(c, now, &m.From)
		deltaTime(c, now, &m.Until)
		c.Uint(&m.Count)
		c.Bool(&m.Paused)
		c.Uint(&m.Version)
	})

	record.List(c, &f.Runs, func(c *record.Codec, r *DueRun) {
		deltaTime(c, now, &r.Due)
		c.Bool(&r.Moved)
		c.Uint(&r.Version)
		record.List(c, &r.Picks, record.Uint)
	})
}

// Indexes is a command result that lists indexes of items in the payload.
type Indexes struct{ At []uint64 }

// Fields defines the stored encoding.
func (p *Indexes) Fields(c *record.Codec) { record.List(c, &p.At, record.Uint) }

func applyFire(tx *state.Tx, p Fire) ([]byte, error) {
	rt := newRunTx(tx)
	var skipped Indexes
	for i := range p.Items {
		applied, err := rt.fire(&p.Items[i], p.Holders)
		if err != nil {
			return nil, err
		}
		if !applied {
			skipped.At = append(skipped.At, uint64(i))
		}
	}
	rt.flush()
	return record.Encode(&skipped), nil
}

// fire applies one Firing, unless the job has changed since the leader read it or the budget is used up.
func (rt *runTx) fire(f *Firing, holders []uint64) (applied bool, err error) {
	stored, ok := rt.tx.Get(Plans, key32(f.Job))
	if !ok || rt.isSpent() {
		return false, nil
	}
	plan, err := record.Decode[Plan](stored)
	if err != nil || plan.Cursor != f.Cursor || plan.Generation != f.Edit {
		return false, err
	}
	head, _, err := statetable.Read[Head](rt.tx, Heads, key32(f.Job))
	if err != nil {
		return false, err
	}

	plan.Cursor = f.To
	plan.Past = slices.DeleteFunc(plan.Past, func(s Span) bool { return s.Until <= f.To })
	setNextDue(rt.tx, f.Job, &plan, f.Next)
	plan.Moved = f.Moved
	plan.Replan = f.Replan
	for _, m := range f.Missed {
		rt.recordMissed(&head, &plan, f.Job, m)
	}
	if err := rt.startDueRuns(&head, &plan, f, holders); err != nil {
		return false, err
	}
	putPlan(rt.tx, f.Job, &plan)
	return true, nil
}

// startDueRuns starts the runs of a Firing. The misfire policy comes before the concurrency policy, which would
// otherwise skip them in favour of an older run that still waits.
func (rt *runTx) startDueRuns(head *Head, plan *Plan, f *Firing, holders []uint64) (err error) {
	place := Never
	alwaysQueue := false
	meetsOpenRuns := len(f.Runs) > 0 && plan.Active > 0

	switch policy := head.Rules.Missed; {
	case policy == MissedAll && len(f.Runs) > 1:
		alwaysQueue = true
	case policy == MissedAll && meetsOpenRuns && head.judgesWaitingRuns():
		alwaysQueue, err = rt.isStalled(f.Job)
	case policy == MissedOnce && meetsOpenRuns && rt.hasDeadlines():
		place, err = rt.endMissed(head, plan, f.Job, true /* isDueAgain */)
	}
	if err != nil {
		return err
	}

	for _, r := range f.Runs {
		if rt.tx.AtLeastVersion(clusterversion.ClockSteps) {
			plan.Ran = addRun(plan.Ran, r.Due)
		}
		run := Run{Due: r.Due, Moved: r.Moved, Cause: BySchedule, Version: r.Version}
		if err := rt.startRun(head, plan, f.Job, run, resolvePicks(r.Picks, holders), alwaysQueue); err != nil {
			return err
		}
	}
	return rt.inheritPlace(head, f.Job, place)
}

// pausedReason is recorded in the history for the due times of a paused job.
const pausedReason = "the job was paused"

func (rt *runTx) recordMissed(head *Head, plan *Plan, job uint32, m Missed) {
	e := Entry{Due: m.From, Version: m.Version, Reason: "nobody could decide it in time"}
	if m.Paused {
		e.Reason = pausedReason
	}
	if m.Count > 1 {
		e.Until = m.Until
		e.Count = m.Count
	}
	rt.recordSkipped(head, plan, job, e)
	if !m.Paused {
		rt.reportTrouble(head, plan, TroubleSkipped, job, plan.Seq, e.Due, e.Reason)
	}
}

// resolvePicks converts 1-based indexes into holder IDs. An index out of range yields 0, which means no holder.
func resolvePicks(indexes, holders []uint64) (picks []uint64) {
	for _, index := range indexes {
		pick := uint64(0)
		if index > 0 && index <= uint64(len(holders)) {
			pick = holders[index-1]
		}
		picks = append(picks, pick)
	}
	return picks
}

// Start is the payload of KindStart, which starts a manual run or a backfill. The result is Started.
type Start struct {
	Area, Name string
	Cause      uint8
	Params     []byte
	Runs       []DueRun // without Picks; empty starts one run that is due now

	// Authorized is the store revision at which the caller's permissions for the job's target were checked, or 0.
	Authorized uint64
}

// Fields defines the stored encoding.
func (s *Start) Fields(c *record.Codec) {
	s.fields(c)
	s.laterFields(c)
}

func (s *Start) laterFields(c *record.Codec) {
	if c.Since(clusterversion.RunUsers, s.Authorized != 0) {
		c.Uint(&s.Authorized)
	}
}

func (s *Start) fields(c *record.Codec) {
	c.String(&s.Area)
	c.String(&s.Name)
	record.Uint(c, &s.Cause)
	c.Bytes(&s.Params)
	record.List(c, &s.Runs, func(c *record.Codec, r *DueRun) {
		c.Uint(&r.Due)
		c.Bool(&r.Moved)
	})
}

// StartTraced is the payload of KindStartTraced. The result is Started.
type StartTraced struct {
	Start
	Trace tracecontext.Trace
}

// Fields defines the stored encoding.
func (s *StartTraced) Fields(c *record.Codec) {
	s.fields(c)
	c.String(&s.Trace.Parent)
	c.String(&s.Trace.State)
	s.laterFields(c)
}

// Started identifies the new runs, which have consecutive numbers.
type Started struct {
	Job          uint32
	First, Count uint64
}

// Fields defines the stored encoding.
func (s *Started) Fields(c *record.Codec) {
	record.Uint(c, &s.Job)
	c.Uint(&s.First)
	c.Uint(&s.Count)
}

// CheckOpenLimit rejects new runs that would take a job over MaxOpen.
func CheckOpenLimit(head *Head, plan *Plan, runs int) error {
	if open := plan.Active + plan.Blocked; open+uint64(runs) > MaxOpen {
		return errs.New(errs.Exhausted, "job: %s/%s has %d unfinished runs, and the limit is %d; wait for some to finish, or cancel them",
			head.Area, head.Name, open, MaxOpen).
			With(errs.Detail{Field: "job", Value: head.Name, Limit: "1000 unfinished runs"})
	}
	return nil
}

// checkConcurrency rejects a requested run that the job's concurrency policy would skip. Its caller would otherwise
// get the ID of a run that never happens, and no later scheduled time makes up for it.
func (rt *runTx) checkConcurrency(head *Head, plan *Plan, job uint32) error {
	switch {
	case head.Rules.Concurrency == Forbid && plan.Active > 0:
		return errs.New(errs.Conflict,
			"job: %s/%s does not allow concurrent runs: %s; cancel that run first, or change the job's concurrency policy",
			head.Area, head.Name, DisplayReason(rt.describeActive(job))).
			With(errs.Detail{Field: "job", Value: head.Name})

	case head.Rules.isQueueFull(plan) && rt.tx.AtLeastVersion(clusterversion.RequestedRuns):
		return errs.New(errs.Conflict,
			"job: %s/%s cannot queue another run, because queue_most is %d (waiting runs: %d); try again when a run has ended, or raise queue_most",
			head.Area, head.Name, head.Rules.MaxQueued, plan.Blocked).
			With(errs.Detail{Field: "job", Value: head.Name, Limit: fmt.Sprint(head.Rules.MaxQueued)})
	}
	return nil
}

func applyStart(tx *state.Tx, p Start) ([]byte, error) {
	return applyStartTraced(tx, StartTraced{Start: p})
}

func applyStartTraced(tx *state.Tx, p StartTraced) ([]byte, error) {
	job, ok := FindJob(tx, p.Area, p.Name)
	if !ok {
		return nil, errJobNotFound(p.Area, p.Name)
	}
	head, plan, err := readExistingJob(tx, job)
	if err != nil {
		return nil, err
	}
	changed := head.Stamp.Revision // tx.Next() if an earlier step of the caller's transaction has set the job
	if p.Authorized != 0 && changed > p.Authorized && changed != tx.Next() {
		return nil, errs.New(errs.Conflict, "job: %s/%s was changed during the request; start it again", p.Area, p.Name)
	}

	rt := newRunTx(tx)
	if p.Cause == ByHand {
		if err := rt.checkConcurrency(head, plan, job); err != nil {
			return nil, err
		}
	}
	if len(p.Runs) == 0 {
		p.Runs = []DueRun{{Due: rt.now}}
	}
	if err := CheckOpenLimit(head, plan, len(p.Runs)); err != nil {
		return nil, err
	}

	started := Started{Job: job, First: plan.Seq + 1, Count: uint64(len(p.Runs))}
	for _, r := range p.Runs {
		run := Run{Due: r.Due, Moved: r.Moved, Cause: p.Cause, Version: head.Version, Params: p.Params, Trace: p.Trace}
		if err := rt.startRun(head, plan, job, run, nil, p.Cause == ByBackfill); err != nil {
			return nil, err
		}
	}
	putPlan(tx, job, plan)
	rt.flush()
	if p.Cause == ByBackfill {
		head.audit(tx, "backfill", fmt.Sprintf("%d runs", started.Count))
	} else {
		head.audit(tx, "run", fmt.Sprintf("run %d", started.First))
	}
	return record.Encode(&started), nil
}

// Pause is the payload of KindPause, which pauses or resumes jobs. The result is an Indexes with the jobs
// that changed.
type Pause struct {
	Jobs   []uint32
	Paused bool
}

// Fields defines the stored encoding.
func (p *Pause) Fields(c *record.Codec) {
	record.List(c, &p.Jobs, record.Uint)
	c.Bool(&p.Paused)
}

func applyPause(tx *state.Tx, p Pause) ([]byte, error) {
	rt := newRunTx(tx)
	var changed Indexes
	for i, job := range p.Jobs {
		if _, exists := tx.Get(Plans, key32(job)); !exists {
			continue
		}
		head, plan, err := readExistingJob(tx, job)
		if err != nil {
			return nil, err
		}
		if plan.Paused == p.Paused {
			continue
		}

		endSpan(tx, job, plan, head.Version)
		plan.Paused = p.Paused
		if err := rt.startIfDependenciesMet(head, plan, job, tracecontext.Trace{}); err != nil {
			return nil, err
		}
		putPlan(tx, job, plan)
		tx.Emit(TopicJobs, []byte(head.Area+"/"+head.Name), JobEvent{})
		if p.Paused {
			head.audit(tx, "pause", "")
		} else {
			head.audit(tx, "resume", "")
		}
		changed.At = append(changed.At, uint64(i))
	}
	rt.flush()
	return record.Encode(&changed), nil
}

// Dispatch is the payload of KindGive, which dispatches waiting runs to holders.
type Dispatch struct {
	Holders []uint64
	Items   []DispatchItem
}

// DispatchItem assigns one run to the holders that the leader picked.
type DispatchItem struct {
	Key   RunKey
	Picks []uint64 // as in DueRun
}

// Fields defines the stored encoding.
func (g *Dispatch) Fields(c *record.Codec) {
	record.List(c, &g.Holders, record.Uint)
	record.List(c, &g.Items, func(c *record.Codec, i *DispatchItem) {
		i.Key.Fields(c)
		record.List(c, &i.Picks, record.Uint)
	})
}

func applyDispatch(tx *state.Tx, p Dispatch) ([]byte, error) {
	rt := newRunTx(tx)
	for _, g := range p.Items {
		if rt.isSpent() {
			break // the remaining runs keep waiting, and the leader finds them again
		}
		run, ok, err := statetable.Read[Run](tx, Runs, g.Key.bytes())
		if err != nil {
			return nil, err
		}
		if !ok || run.State != Ready || run.NotBefore > rt.now {
			continue
		}

		head, plan, err := readExistingJob(tx, g.Key.Job)
		if err != nil {
			return nil, err
		}
		startsNow := run.Attempt == 0 && g.Key.Part == 0 && !rt.isOverdue(head, g.Key.Job, &run)
		if startsNow && rt.hasDeadlines() && rt.reportIfLate(head, plan, g.Key, &run) {
			putPlan(tx, g.Key.Job, plan)
		}

		rt.release(head.Rules.Lane, g.Key, &run, false /* unresponsive */)
		rt.dispatch(head, g.Key, &run, resolvePicks(g.Picks, p.Holders))
	}

	rt.flush()
	return nil, nil
}

// Cancel is the payload of KindCancel. The result is an Indexes that has an item's index once for each open
// run or part that the item matched.
type Cancel struct{ Items []CancelItem }

// CancelItem identifies a run or part to cancel. Outcome is recorded in its history entry.
type CancelItem struct {
	Key     RunKey
	Whole   bool // cancel all parts of the run
	Outcome uint8
	Reason  string
	Force   bool // end it now: the holder did not confirm an earlier cancellation
}

// Fields defines the stored encoding.
func (p *Cancel) Fields(c *record.Codec) {
	record.List(c, &p.Items, func(c *record.Codec, i *CancelItem) {
		i.Key.Fields(c)
		c.Bool(&i.Whole)
		record.Uint(c, &i.Outcome)
		c.String(&i.Reason)
		c.Bool(&i.Force)
	})
}

func applyCancel(tx *state.Tx, p Cancel) ([]byte, error) {
	rt := newRunTx(tx)
	var found Indexes
	for i := range p.Items {
		if tx.OverBudget() {
			break // only the leader sends several items, and it finds the others again
		}
		item := &p.Items[i]
		keys := []RunKey{item.Key}
		if item.Whole {
			keys = partKeys(tx, item.Key, false /* wholeJob */)
		}

		for _, k := range keys {
			if _, exists := tx.Get(Runs, k.bytes()); !exists {
				continue
			}
			head, plan, err := readExistingJob(tx, k.Job)
			if err != nil {
				return nil, err
			}
			if err := rt.cancel(head, plan, k, item.Outcome, item.Reason, item.Force); err != nil {
				return nil, err
			}
			putPlan(tx, k.Job, plan)
			if item.Outcome == Killed {
				head.audit(tx, "kill", fmt.Sprintf("run %d", k.Run))
			} else {
				tx.Note(state.Note{}) // a cancellation by the leader is not audited
			}
			found.At = append(found.At, uint64(i))
		}
	}

	rt.flush()
	return record.Encode(&found), nil
}
