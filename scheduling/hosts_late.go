package scheduling

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"nekoq/internal/leader"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// LateResults is an optional extension of Hosts, for hosts that report after an attempt has ended.
type LateResults interface {
	// DispatchAttempt is Hosts.Dispatch for a command that is tied to an attempt.
	DispatchAttempt(ctx context.Context, key string, t *api.HostsTarget, attempt HostAttempt) (command uint64, err error)
	// Progress returns whether every host has an outcome, and how many of these are only assumed.
	Progress(ctx context.Context, command uint64) (finished bool, assumed int, err error)
}

// HostAttempt relates a command on hosts to its run and job.
type HostAttempt struct {
	StartBy  time.Time // after it, only later batches begin the command; zero for none
	Deadline time.Time // ends the command on all hosts; zero for none
	RetryOf  uint64    // a host that reports a late success of that command does not execute this one; 0 for none
	Series   string    // a host finishes earlier commands of the series before it begins this one; "" for none
}

// commandFor returns the command that decides an attempt. That is a new one, unless the command of an
// earlier attempt has succeeded meanwhile.
func (ex *executor) commandFor(ctx context.Context, a *assignment, target *api.HostsTarget, timeout time.Duration) (uint64, error) {
	// An attempt that replaces a lost one has the same key, and so follows the same command.
	key := fmt.Sprintf("run %s, attempt %d", a.vars.Run, a.run.Attempt-a.run.Losses)

	late, ok := ex.outside.Hosts.(LateResults)
	if !ok {
		return ex.outside.Hosts.Dispatch(ctx, key, target)
	}

	attempt := hostAttemptOf(a, timeout)
	if attempt.Deadline.IsZero() && mayOutlast(target, timeout) {
		// It is not tracked, or a result after the timeout would revise the run, and a retry would wait for it.
		return late.DispatchAttempt(ctx, key, target, attempt)
	}

	var earlier []table.TrackedCommand
	err := ex.withView(ctx, func(v *state.View) (err error) {
		earlier, err = table.CommandsOf(v, a.key)
		return err
	})
	if err != nil {
		return 0, err
	}
	if i := slices.IndexFunc(earlier, func(t table.TrackedCommand) bool { return t.BelongsTo(a.run) }); i >= 0 {
		return earlier[i].Command, nil
	}

	for _, t := range earlier {
		attempt.RetryOf = t.Command
		if succeeded, err := hasSucceeded(ctx, ex.outside.Hosts, late, t.Command); err != nil || succeeded {
			return t.Command, err
		}
	}

	command, err := late.DispatchAttempt(ctx, key, target, attempt)
	if err != nil {
		return 0, err
	}
	tracked := table.TrackedCommand{Key: a.key, Command: command, Attempt: a.run.Attempt, Losses: a.run.Losses}
	return command, submit(ctx, ex.replica, table.KindTrack, &tracked)
}

// hostAttemptOf returns the limits of an attempt's command.
func hostAttemptOf(a *assignment, timeout time.Duration) (attempt HostAttempt) {
	if a.hostRules.startBy.At != table.Never {
		attempt.StartBy = timeOf(a.hostRules.startBy.At)
	}
	if !boundToRun.valueIn(a.spec, a.hostRules.isStrict) {
		return attempt
	}

	// The attempt times out no earlier than this, so no host still executes it when the next one starts.
	attempt.Deadline = timeOf(a.run.Started).Add(timeout)
	if a.spec.Concurrency != api.Allow { // the command of a killed or replaced run may still be running
		attempt.Series = "job/" + a.vars.Area + "/" + a.vars.Job
	}
	return attempt
}

// mayOutlast reports whether a target lets a host execute its command beyond the job's timeout.
func mayOutlast(target *api.HostsTarget, timeout time.Duration) bool {
	mayBeginLater := target.Batch != "" || target.Expire > 0
	return mayBeginLater || time.Duration(target.Timeout) > timeout
}

// hasSucceeded waits for the end of an earlier attempt's command, and reports whether every host is ok.
func hasSucceeded(ctx context.Context, hosts Hosts, late LateResults, command uint64) (bool, error) {
	finished, assumed, err := late.Progress(ctx, command)
	if errs.Has(err, errs.NotFound) {
		return false, nil
	}
	if err == nil && !finished {
		err = hosts.Cancel(ctx, command)
	}
	if err != nil || (finished && assumed > 0) {
		return false, err
	}

	var results hostResults
	err = hosts.Follow(ctx, command, func(r HostResult) { results.add(r) })
	return err == nil && results.ending(command).Outcome == table.Succeeded, err
}

// reviseInterval is the time between the leader's looks at the tracked commands.
const reviseInterval = time.Second

// reviser runs on the leader. It brings the late results of hosts into the runs.
type reviser struct {
	replica   replica.Replica
	hosts     Hosts
	late      LateResults
	appendLog func(k table.RunKey, attempt uint64, text string)
	log       *slog.Logger

	seen map[table.TrackedCommand]*revision
}

// revision is what the reviser knows of a tracked command.
type revision struct {
	basis   revisionBasis   // of the last revision
	logged  map[string]bool // the hosts whose late result is in the run's log
	revised bool
}

// revisionBasis changes whenever a run may need another revision.
type revisionBasis struct {
	isOpen  bool
	attempt uint64
	assumed int
}

// idleRun is the run of a tracked command, while no node executes it.
type idleRun struct {
	table.TrackedCommand
	isOpen    bool
	attempt   uint64 // the latest
	isSettled bool   // it has succeeded or left the history
}

// runReviser revises runs until ctx ends.
func (s *Service) runReviser(ctx context.Context, _ uint64) {
	late, ok := s.outside.Hosts.(LateResults)
	if !ok {
		return
	}
	r := &reviser{replica: s.replica, hosts: s.outside.Hosts, late: late, appendLog: s.appendLog, log: s.log}
	ctx = replica.AsNode(ctx, "jobs")

	loop := leader.Loop{Clock: s.clock, Events: s.events, Subscriptions: []leader.Subscription{{Topic: table.TopicTracked}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if tracked, err := r.reviseAll(ctx); tracked == 0 && err == nil {
			return leader.Wait()
		}
		return leader.Sleep(reviseInterval)
	})
}

// reviseAll looks at each tracked command once, and returns their number.
func (r *reviser) reviseAll(ctx context.Context) (tracked int, err error) {
	var runs []idleRun
	err = replica.WithView(ctx, r.replica, replica.Stale, func(v *state.View) (err error) {
		runs, tracked, err = findIdleRuns(v)
		return err
	})
	if err != nil {
		return 0, err
	}

	before := r.seen
	r.seen = map[table.TrackedCommand]*revision{}
	for _, run := range runs {
		last := cmp.Or(before[run.TrackedCommand], &revision{logged: map[string]bool{}})
		r.seen[run.TrackedCommand] = last

		err := r.revise(ctx, &run, last)
		if err != nil && ctx.Err() == nil && !isTransient(err) && !errs.Has(err, errs.ServiceOff) {
			r.log.Warn("jobs: cannot check a run for late results; will retry", "run", formatRunID(run.Key, false /* isPart */), "error", err)
		}
	}
	return tracked, nil
}

// findIdleRuns returns the tracked commands whose runs are not running, and the number of all.
func findIdleRuns(v *state.View) (runs []idleRun, tracked int, err error) {
	var all []table.TrackedCommand
	err = table.EachTracked(v, func(t *table.TrackedCommand) {
		all = append(all, *t)
	})
	if err != nil {
		return nil, 0, err
	}

	for _, t := range all {
		run, isOpen, err := table.ReadRun(v, t.Key)
		if err != nil {
			return nil, 0, err
		}
		if isOpen && run.State == table.Running {
			continue
		}
		entry, isKept, err := table.FindEntry(v, t.Key.Job, t.Key.Run)
		if err != nil {
			return nil, 0, err
		}

		isSettled := !isOpen && (!isKept || entry.Outcome == table.Succeeded)
		runs = append(runs, idleRun{TrackedCommand: t, isOpen: isOpen, attempt: run.Attempt, isSettled: isSettled})
	}
	return runs, len(all), nil
}

// revise proposes a revision of a run if its command has finished, and something has changed since the last one.
func (r *reviser) revise(ctx context.Context, run *idleRun, last *revision) error {
	forget := &table.Revision{TrackedCommand: run.TrackedCommand, Result: table.Result{Outcome: table.Skipped}, Certain: true}
	if run.isSettled {
		return submit(ctx, r.replica, table.KindRevise, forget)
	}

	finished, assumed, err := r.late.Progress(ctx, run.Command)
	if errs.Has(err, errs.NotFound) && !run.isOpen {
		return submit(ctx, r.replica, table.KindRevise, forget)
	}
	if errs.Has(err, errs.NotFound) {
		return nil
	}
	basis := revisionBasis{isOpen: run.isOpen, attempt: run.attempt, assumed: assumed}
	if err != nil || !finished || (last.revised && last.basis == basis) {
		return err
	}

	var results hostResults
	err = r.hosts.Follow(ctx, run.Command, func(result HostResult) {
		results.add(result)
		if result.Late && !last.logged[result.Host] {
			last.logged[result.Host] = true
			r.appendLog(run.Key, run.Attempt, result.logText())
		}
	})
	if err != nil {
		return err
	}

	next := &table.Revision{TrackedCommand: run.TrackedCommand, Result: results.revised(run.Command), Certain: assumed == 0}
	if err := submit(ctx, r.replica, table.KindRevise, next); err != nil {
		return err
	}
	last.basis = basis
	last.revised = true
	return nil
}

// revised returns the value of table.Revision.Result.
func (h *hostResults) revised(command uint64) table.Result {
	end := h.ending(command)
	result := table.Result{Outcome: end.Outcome, Output: end.Output, Reason: end.Reason}

	isOpenToDoubt := func(host string) bool { return !h.latest[host].OK && h.latest[host].Outcome != hostFailed }
	if slices.ContainsFunc(h.order, isOpenToDoubt) {
		result.Outcome = table.Lost
	}
	return result
}
