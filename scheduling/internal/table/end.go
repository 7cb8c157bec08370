package table

import (
	"cmp"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
	"nekoq/services/watch"
)

// End is the payload of KindEnd, which records the results of attempts. The command's result has one
// status byte per item, such as Accepted. It is shorter if the budget was used up; the remaining items
// must then be submitted again.
type End struct{ Items []AttemptResult }

// Fields defines the stored encoding.
func (e *End) Fields(c *record.Codec) { record.List(c, &e.Items, record.Struct) }

// AttemptResult is the result of an attempt. With the outcome Running it is a progress report.
type AttemptResult struct {
	Key     RunKey
	Token   uint64
	Outcome uint8
	Percent uint8
	Status  int64
	Output  string
	Reason  string
	Long    LongResult // set if Output may be only the end of a worker's result
}

// Fields defines the stored encoding.
func (e *AttemptResult) Fields(c *record.Codec) {
	e.Key.Fields(c)
	c.Uint(&e.Token)
	record.Uint(c, &e.Outcome)
	record.Uint(c, &e.Percent)
	c.Int(&e.Status)
	c.String(&e.Output)
	c.String(&e.Reason)
	record.Tagged(c, 10, clusterversion.RunResults, &e.Long, record.Struct)
}

// The statuses that KindEnd returns for its items.
const (
	Accepted byte = iota
	Repeated      // the result was already accepted
	Stale         // the token is outdated: the run was reassigned or ended otherwise
	Unknown
)

func applyEnd(tx *state.Tx, p End) ([]byte, error) {
	rt := newRunTx(tx)
	statuses := make([]byte, len(p.Items))
	for i := range p.Items {
		if tx.OverBudget() {
			statuses = statuses[:i]
			break
		}
		status, err := rt.recordResult(&p.Items[i])
		if err != nil {
			return nil, err
		}
		statuses[i] = status
	}
	rt.flush()
	return statuses, nil
}

// recordResult checks the fencing token of a result, applies the result and returns its status.
func (rt *runTx) recordResult(e *AttemptResult) (byte, error) {
	run, ok, err := statetable.Read[Run](rt.tx, Runs, e.Key.bytes())
	if err != nil {
		return 0, err
	}
	if !ok {
		entry, ok, err := FindEntry(rt.tx, e.Key.Job, e.Key.Run)
		switch {
		case err != nil:
			return 0, err
		case !ok:
			return Unknown, nil
		case entry.Token == e.Token || (entry.Shards > 0 && rt.partHadToken(e)):
			return Repeated, nil
		}
		return Stale, nil
	}
	if run.Token != e.Token {
		return Stale, nil
	}
	if run.State != Running {
		return Repeated, nil
	}

	awaitsNode := rt.awaitsNode(&run)
	if awaitsNode && e.Outcome == Running {
		if missed, err := rt.endIfMissed(e.Key, &run); err != nil || missed {
			return Stale, err
		}
	}

	handedOver := e.Outcome == HandedOver
	if handedOver {
		e.Outcome = Lost
	}

	run.Unconfirmed = awaitsNode && e.Outcome == Lost // the node has given it up unstarted
	run.NeverBegun = run.NeverBegun && run.Unconfirmed
	if e.Outcome == Running {
		run.Percent = e.Percent
		rt.tx.Put(Runs, e.Key.bytes(), record.Encode(&run))
		return Accepted, nil
	}
	head, plan, err := readExistingJob(rt.tx, e.Key.Job)
	if err != nil {
		return 0, err
	}
	result := Result{Outcome: e.Outcome, Status: e.Status, Output: e.Output, Reason: e.Reason, handedOver: handedOver}
	if e.Outcome == Killed && run.Cancelled > 0 {
		result.Outcome = run.CancelOutcome
		result.Reason = run.Reason
	}
	putLongResult(rt.tx, e, &run)
	if err := rt.endAttempt(head, plan, e.Key, &run, result, false /* unresponsive */); err != nil {
		return 0, err
	}
	putPlan(rt.tx, e.Key.Job, plan)
	return Accepted, nil
}

// partHadToken reports whether e carries the last token of its part in a finished run.
func (rt *runTx) partHadToken(e *AttemptResult) bool {
	list, ok, err := statetable.Read[PartList](rt.tx, Parts, partsKey(e.Key.Job, e.Key.Run))
	return err == nil && ok && int(e.Key.Part) < len(list.Parts) && list.Parts[e.Key.Part].Token == e.Token
}

// endAttempt ends the current attempt of a run or part, or ends a run that is still waiting. It either
// schedules a retry or, once all parts have ended, moves the run to the history and starts its
// successors. unresponsive means that the holder (the executing node or worker) did not confirm a
// cancellation. The caller must store plan.
func (rt *runTx) endAttempt(head *Head, plan *Plan, k RunKey, run *Run, result Result, unresponsive bool) error {
	prevState := run.State
	if prevState == Running && (unresponsive || result.Outcome == Lost) {
		run.Token = rt.tx.Next() // fences off late results from the holder
	}
	rt.release(head.Rules.Lane, k, run, unresponsive)
	if prevState == Running && rt.scheduleRetry(&head.Rules, k, run, &result) {
		rt.assignOrQueue(head, k, run, 0)
		if run.Unconfirmed {
			rt.requestCheck(k.Job, rt.now)
		}
		return nil
	}

	result.Ended = rt.now
	if run.Shards > 0 {
		run.State = result.Outcome
		run.Result = &result
		rt.tx.Put(Runs, k.bytes(), record.Encode(run))
		emitEnded(rt.tx, k)
		whole, err := rt.mergeParts(k)
		if err != nil || whole == nil {
			return err
		}
		run = whole
		result = *whole.Result
	} else {
		rt.tx.DeleteFound(Runs, k.bytes())
	}

	if prevState == Blocked {
		plan.Blocked--
	} else {
		plan.Active--
	}
	rt.moveToHistory(head, plan, k, run, &result)
	return rt.startSuccessors(head, plan, k.Job, result.Outcome, run.Trace)
}

// scheduleRetry reports whether a run gets another attempt, and if so sets run.NotBefore. A lost attempt
// is retried at once, and a failed one after an exponential backoff with up to 25% of deterministic
// jitter.
func (rt *runTx) scheduleRetry(rules *Rules, k RunKey, run *Run, result *Result) bool {
	killed := run.Cancelled > 0 && run.CancelOutcome == Killed
	delay := uint64(0)
	switch result.Outcome {
	case Lost:
		run.Losses++
		mustNotRepeat := (rules.FailLost && !run.NeverBegun) || run.Losses >= MaxLost
		if (mustNotRepeat && !result.handedOver) || run.Pin != 0 || killed {
			return false
		}
	case Failed, TimedOut:
		failures := run.Attempt - run.Losses
		if failures > rules.Retries || killed {
			return false
		}
		delay = min(rules.Wait<<min(failures-1, 20), max(rules.MaxWait, rules.Wait))
		delay += (k.Run + run.Attempt) * 0x9e3779b97f4a7c15 >> 32 % (delay/4 + 1)
	default:
		return false
	}

	run.NotBefore = rt.now + delay
	run.Reason = fmt.Sprintf("try %d: %s", run.Attempt, result.Reason)
	run.Cancelled = 0
	run.CancelOutcome = 0
	return true
}

// mergeParts counts one part of a run as ended, and returns nil if others remain. After the last part it
// moves all parts to the Parts table, and returns the run with their combined result.
func (rt *runTx) mergeParts(k RunKey) (*Run, error) {
	first := RunKey{Job: k.Job, Run: k.Run}
	whole, _, err := statetable.Read[Run](rt.tx, Runs, first.bytes())
	if err != nil {
		return nil, err
	}
	if whole.PartsLeft--; whole.PartsLeft > 0 {
		rt.tx.Put(Runs, first.bytes(), record.Encode(&whole))
		return nil, nil
	}

	keys := partKeys(rt.tx, first, false /* wholeJob */)
	list := PartList{}
	failed := 0
	result := Result{Outcome: Succeeded, Ended: rt.now}
	for _, key := range keys {
		part, _, err := statetable.Read[Run](rt.tx, Runs, key.bytes())
		if err != nil {
			return nil, err
		}
		list.Parts = append(list.Parts, Part{
			Worker:  part.Worker,
			Attempt: part.Attempt,
			Token:   part.Token,
			Started: part.Started,
			Result:  *part.Result,
		})
		if part.Result.Outcome != Succeeded {
			if failed++; failed == 1 {
				result = *part.Result
				result.Reason = fmt.Sprintf("part %d: %s", key.Part, part.Result.Reason)
			}
		}
		rt.tx.DeleteFound(Runs, key.bytes())
	}
	if failed > 0 {
		result.Output = fmt.Sprintf("%d of %d parts did not succeed", failed, len(keys))
	}
	rt.tx.Put(Parts, partsKey(k.Job, k.Run), record.Encode(&list))
	whole.Result = &result
	whole.Worker = ""
	return &whole, nil
}

// moveToHistory writes the history entry of a finished run, records its outcome in plan and queues alert notices.
func (rt *runTx) moveToHistory(head *Head, plan *Plan, k RunKey, run *Run, result *Result) {
	dispatched := cmp.Or(run.FirstDispatched, rt.now)
	e := Entry{
		Run: k.Run, Outcome: result.Outcome, Cause: run.Cause, Moved: run.Moved, Due: run.Due,
		Late: dispatched - min(run.Due, dispatched), Duration: rt.now - min(dispatched, rt.now),
		Attempt: run.Attempt, Token: run.Token, Version: run.Version, Worker: run.Worker,
		Status: result.Status, Output: result.Output, Reason: result.Reason, Shards: run.Shards,
	}
	if len(run.Params) <= MaxOutput {
		e.Params = run.Params
	}
	putEntry(rt.tx, k.Job, head.Rules.KeepRuns, &e)
	rt.tx.Emit(TopicRuns, []byte(head.Area+"/"+head.Name), nil)
	emitEnded(rt.tx, k)

	if rt.hasDeadlines() {
		plan.updateLastMissed(&e)
	}
	if result.Outcome == Skipped { // like a skipped due time, it is not the job's last run
		rt.backlog.Missed++
		rt.reportTrouble(head, plan, TroubleSkipped, k.Job, k.Run, run.Due, result.Reason)
		return
	}
	if head.SendsEmail {
		queueEmail(rt.tx, k.Job, k.Run, result)
	}

	plan.LastRun = k.Run
	plan.LastOutcome = result.Outcome
	plan.LastEnded = rt.now
	switch result.Outcome {
	case Succeeded:
		rt.noteSuccess(head, plan, k.Job, k.Run, run.Due)
	case Failed, TimedOut, Lost:
		plan.Failures++
		rt.reportTrouble(head, plan, TroubleFailed, k.Job, k.Run, run.Due, result.Reason+"\n"+result.Output)
	}
}

// emitEnded wakes the requests that wait for a run, or for one of its parts.
func emitEnded(tx *state.Tx, k RunKey) { tx.Emit(TopicEnded, partsKey(k.Job, k.Run), nil) }

// EndOf selects the events for the end of a run, and of each of its parts.
func EndOf(k RunKey) watch.Filter {
	return watch.Filter{Topic: TopicEnded, Start: partsKey(k.Job, k.Run), End: partsKey(k.Job, k.Run+1)}
}

// noteSuccess ends the problems that a job had.
func (rt *runTx) noteSuccess(head *Head, plan *Plan, job uint32, run, due uint64) {
	plan.LastSuccess = rt.now
	rt.reportRecovery(head, plan, job, run, due)
	plan.Failures = 0
	plan.Trouble = 0
}

// startSuccessors continues after the end of a run: it starts the job's next blocked run, reschedules an
// after_end job, and updates the jobs that depend on this one.
func (rt *runTx) startSuccessors(head *Head, plan *Plan, job uint32, outcome uint8, trace tracecontext.Trace) error {
	if plan.Blocked > 0 && plan.Active == 0 {
		if err := rt.unblockNext(head, plan, job); err != nil {
			return err
		}
	}
	if head.Rules.AfterEnd && plan.Active+plan.Blocked == 0 {
		plan.Cursor = max(plan.Cursor, rt.now)
		replan(rt.tx, job, plan)
	}

	for _, next := range Dependents(rt.tx, job) {
		if err := rt.satisfyDependency(next, job, outcome, trace); err != nil {
			return err
		}
	}
	return nil
}

// unblockNext starts the oldest blocked run of a job.
func (rt *runTx) unblockNext(head *Head, plan *Plan, job uint32) error {
	var next *OpenRun
	err := statetable.Scan(rt.tx, Runs, key32(job), keyAfter(job), func(key []byte, run Run) bool {
		if run.State == Blocked {
			next = &OpenRun{readRunKey(key), run}
		}
		return next == nil
	})
	if err != nil || next == nil {
		return err
	}

	plan.Blocked--
	plan.Active++
	rt.dispatch(head, next.Key, &next.Run, nil)
	return nil
}

// satisfyDependency marks job's dependency on upstream as met if the outcome matches, and starts job if
// that was its last unmet dependency.
func (rt *runTx) satisfyDependency(job, upstream uint32, outcome uint8, trace tracecontext.Trace) error {
	head, plan, err := readExistingJob(rt.tx, job)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(head.Rules.After, func(n Dependency) bool { return n.Job == upstream })
	if i < 0 || slices.Contains(plan.Met, upstream) || !outcomeMatches(head.Rules.After[i].On, outcome) {
		return nil
	}
	plan.Met = append(plan.Met, upstream)
	if err := rt.startIfDependenciesMet(head, plan, job, trace); err != nil {
		return err
	}
	putPlan(rt.tx, job, plan)
	return nil
}

// startIfDependenciesMet starts a run if all dependencies of the job are met. A paused job starts when it is resumed.
func (rt *runTx) startIfDependenciesMet(head *Head, plan *Plan, job uint32, trace tracecontext.Trace) error {
	if len(head.Rules.After) == 0 || len(plan.Met) < len(head.Rules.After) || plan.Paused {
		return nil
	}
	plan.Met = nil

	// No later scheduled time makes up for a skipped run here, so one run waits although the concurrency policy has
	// no room for it. It starts after all that the upstream jobs do meanwhile, so a second one is not needed.
	isForbidden := head.Rules.Concurrency == Forbid && plan.Active > 0
	hasNoRoom := isForbidden || head.Rules.isQueueFull(plan)
	isFollowUp := hasNoRoom && rt.tx.AtLeastVersion(clusterversion.FollowUpRuns)
	if isFollowUp {
		if exists, err := rt.hasFollowUp(job); err != nil || exists {
			return err
		}
	}

	run := Run{Due: rt.now, Cause: ByDependency, Version: head.Version, Trace: trace}
	return rt.startRun(head, plan, job, run, nil, isFollowUp /* alwaysQueue */)
}

// hasFollowUp reports whether a run that the upstream jobs have started waits behind the other runs of a job.
func (rt *runTx) hasFollowUp(job uint32) (exists bool, err error) {
	rt.tx.ScanReverse(Runs, key32(job), keyAfter(job), func(_, stored []byte) bool {
		rt.scanned++
		var run Run
		if run, err = record.Decode[Run](stored); err != nil || run.State != Blocked {
			return false // the blocked runs are the newest
		}
		exists = run.Cause == ByDependency
		return !exists
	})
	return exists, err
}

func outcomeMatches(on, outcome uint8) bool {
	switch on {
	case OnSuccess:
		return outcome == Succeeded
	case OnFailure:
		return outcome == Failed || outcome == TimedOut || outcome == Lost
	}
	return outcome != Skipped
}
