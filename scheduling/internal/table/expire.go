package table

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
)

// MaxScanned is the number of rows of Runs after which a search for missed runs begins no further job.
const MaxScanned = 20_000

// Expire is the payload of KindExpire, which ends the waiting runs of jobs that have missed their start. It leaves
// the last jobs out if the budget is used up.
type Expire struct{ Jobs []uint32 }

// Fields defines the stored encoding.
func (e *Expire) Fields(c *record.Codec) { record.List(c, &e.Jobs, record.Uint) }

func applyExpire(tx *state.Tx, p Expire) ([]byte, error) {
	rt := newRunTx(tx)
	for _, job := range p.Jobs {
		if rt.isSpent() {
			break // the leader finds the others again
		}
		head, plan, exists, err := ReadJob(tx, job)
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}

		place, err := rt.endMissed(head, plan, job, false /* isDueAgain */)
		if err != nil {
			return nil, err
		}
		if err := rt.inheritPlace(head, job, place); err != nil {
			return nil, err
		}
		putPlan(tx, job, plan)
	}
	rt.flush()
	return nil, nil
}

// Check is the result of CheckWaiting.
type Check struct {
	HasMissed bool   // KindExpire would end a run
	Next      uint64 // when to check again, or Never
	Scanned   int    // the rows that were read
}

// CheckWaiting looks for runs of a job that have missed their start.
func CheckWaiting(r state.Reader, job uint32, now uint64) (Check, error) {
	unstarted, scanned, err := readUnstarted(r, job)
	if err != nil || len(unstarted) == 0 {
		return Check{Next: Never, Scanned: scanned}, err
	}
	head, _, err := ReadHead(r, job)
	if err != nil {
		return Check{}, err
	}
	rules, cost, err := WaitingRules(r, job, head)
	if err != nil {
		return Check{}, err
	}

	missed, next := rules.findMissed(unstarted, now, false /* isDueAgain */)
	return Check{HasMissed: len(missed) > 0, Next: next, Scanned: scanned + cost}, nil
}

// JobsWithOpenRuns returns the jobs that have an unfinished run.
func JobsWithOpenRuns(r state.Reader) []uint32 {
	return slices.Compact(statetable.Keys(r, Runs, nil, nil, decodeKey32))
}

// readUnstarted returns the runs of a job that have not started, oldest first. A split run has started if any
// of its parts has, and is represented by the first.
func readUnstarted(r state.Reader, job uint32) (unstarted []OpenRun, scanned int, err error) {
	started := uint64(0) // the latest run that is known to have started
	r.Scan(Runs, key32(job), keyAfter(job), func(key, stored []byte) bool {
		scanned++
		k := readRunKey(key)
		if k.Run == started {
			return true
		}
		var run Run
		if run, err = record.Decode[Run](stored); err != nil {
			return false
		}

		if k.Part == 0 {
			unstarted = append(unstarted, OpenRun{k, run})
		}
		if run.hasStarted() {
			started = k.Run
			unstarted = unstarted[:len(unstarted)-1]
		}
		return true
	})
	return unstarted, scanned, err
}

// hasDeadlines reports whether the cluster judges runs while they wait.
func (rt *runTx) hasDeadlines() bool { return rt.tx.AtLeastVersion(clusterversion.StartDeadlines) }

// isSpent reports whether the command has used up its budget of writes or of reads.
func (rt *runTx) isSpent() bool { return rt.tx.OverBudget() || rt.scanned >= MaxScanned }

// isOverdue reports whether a whole run that has not started is past its deadline.
func (rt *runTx) isOverdue(head *Head, job uint32, run *Run) bool {
	if run.hasStarted() || run.Shards > 0 || !rt.hasDeadlines() {
		return false
	}
	if rt.now <= head.Rules.StartDeadline(run).At { // waitingRules never shortens it
		return false
	}
	rules, err := rt.waitingRules(job, head)
	return err != nil || rt.now > rules.StartDeadline(run).At // the leader's check reports the error
}

// requestCheck tells the leader when to look for missed runs of a job.
func (rt *runTx) requestCheck(job uint32, at uint64) {
	if at != Never {
		rt.backlog.Checks = append(rt.backlog.Checks, JobCheck{Job: job, At: at})
	}
}

// endMissed ends the runs of a job that have missed their start. It returns the earliest place that a scheduled
// one had in its lane, as a value of Run.NotBefore, or Never.
func (rt *runTx) endMissed(head *Head, plan *Plan, job uint32, isDueAgain bool) (place uint64, err error) {
	unstarted, scanned, err := readUnstarted(rt.tx, job)
	rt.scanned += scanned
	if err != nil || len(unstarted) == 0 {
		return Never, err
	}
	rules, err := rt.waitingRules(job, head)
	if err != nil {
		return Never, err
	}
	missed, _ := rules.findMissed(unstarted, rt.now, isDueAgain)
	if len(missed) == 0 {
		return Never, nil
	}

	place = Never
	outcome := Skipped // Lost if any run is, because dependent jobs follow that
	for _, m := range slices.Backward(missed) {
		if m.Run.Cause == BySchedule && m.Run.State == Ready {
			place = min(place, m.Run.NotBefore)
		}
		result := m.result(rt.now)
		if result.Outcome == Lost {
			outcome = Lost
		}
		if err := rt.skipRun(head, plan, m, &result); err != nil {
			return Never, err
		}
	}
	return place, rt.startSuccessors(head, plan, job, outcome, tracecontext.Trace{})
}

// skipRun moves an unstarted run to the history, without its parts.
func (rt *runTx) skipRun(head *Head, plan *Plan, m missedRun, result *Result) error {
	for _, k := range partKeys(rt.tx, m.Key, false /* wholeJob */) {
		part, _, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		rt.release(head.Rules.Lane, k, &part, false /* unresponsive */)
		rt.tx.DeleteFound(Runs, k.bytes())
	}

	if m.Run.State == Blocked {
		plan.Blocked--
	} else {
		plan.Active--
	}
	m.Run.Shards = 0
	rt.moveToHistory(head, plan, m.Key, &m.Run, result)
	return nil
}

// updateLastMissed records whether a run that has ended was missed.
func (p *Plan) updateLastMissed(e *Entry) {
	if e.Run < p.LastMissed {
		return
	}

	switch {
	case e.Outcome == Skipped && e.Run > p.LastRun:
		p.LastMissed = e.Run
	case e.Outcome != Skipped && e.Attempt > 0:
		p.LastMissed = 0
	}
}

// HasMissed reports whether a run of a job has missed its start, and no later one has started. It is false for
// a paused job, which is not expected to run.
func HasMissed(r state.Reader, job uint32, plan *Plan) bool {
	if plan.LastMissed == 0 || plan.Paused {
		return false
	}

	later := RunKey{Job: job, Run: plan.LastMissed + 1}
	hasStarted := false
	err := statetable.Scan(r, Runs, later.bytes(), keyAfter(job), func(_ []byte, run Run) bool {
		hasStarted = run.hasStarted()
		return !hasStarted
	})
	return err != nil || !hasStarted // the job's runs report the error
}

// inheritPlace moves a job's oldest scheduled run that waits in its lane up to the place of a missed one. Without
// that, a job that is due more often than its lane turns over would never reach the front.
func (rt *runTx) inheritPlace(head *Head, job uint32, place uint64) error {
	if place == Never {
		return nil
	}
	unstarted, _, err := readUnstarted(rt.tx, job)
	if err != nil {
		return err
	}
	heir := slices.IndexFunc(unstarted, func(o OpenRun) bool { return o.Run.Cause == BySchedule && o.Run.State == Ready })
	if heir < 0 {
		return nil
	}

	for _, k := range partKeys(rt.tx, unstarted[heir].Key, false /* wholeJob */) {
		part, _, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if part.State != Ready || part.NotBefore <= place {
			continue
		}

		rt.deleteWaiting(head.Rules.Lane, part.NotBefore, k)
		part.NotBefore = place
		rt.putWaiting(head.Rules.Lane, part.NotBefore, k)
		rt.tx.Put(Runs, k.bytes(), record.Encode(&part))
	}
	return nil
}

// isStalled reports whether the oldest open run of a job still waits for its start.
func (rt *runTx) isStalled(job uint32) (stalled bool, err error) {
	err = statetable.Scan(rt.tx, Runs, key32(job), keyAfter(job), func(_ []byte, oldest Run) bool {
		stalled = !oldest.hasStarted()
		return false
	})
	return stalled, err
}
