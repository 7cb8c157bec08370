package scheduling

import (
	"context"
	"errors"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// A holder that is cut off gets no cancellation, so it stops its attempts by its own clock.

// timeLeft returns how long an attempt may still run, from its timeout, start and the present in milliseconds. It
// ignores a delay of less than a second, so that a prompt worker sees the job's timeout.
func timeLeft(timeout, started, now uint64) operation.Duration {
	elapsed := time.Duration(now-min(started, now)) * time.Millisecond
	left := time.Duration(timeout)*time.Millisecond - elapsed.Truncate(time.Second)
	return operation.Duration(max(left, time.Millisecond))
}

// changedTimeouts returns the time left for those of a worker's attempts whose job has changed since they started.
func changedTimeouts(v *state.View, worker uint64, running []api.RunningRun, now uint64) (changed []api.RunTimeout) {
	for _, listed := range running {
		k, _, err := parseRunID(listed.Run)
		if err != nil {
			continue
		}
		head, ok, _ := table.ReadHead(v, k.Job)
		if !ok || head.Stamp.Revision <= listed.Token { // a token is the revision at which its attempt started
			continue
		}

		run, ok, _ := table.ReadRun(v, k)
		if ok && run.Holder == worker && run.Token == listed.Token {
			changed = append(changed, api.RunTimeout{Run: listed.Run, Token: run.Token, Timeout: timeLeft(head.Rules.Timeout, run.Started, now)})
		}
	}
	return changed
}

// explainTimeout adds the job's timeout to the reason of an attempt that its worker reports as timed out.
func (s *Service) explainTimeout(ctx context.Context, end *table.AttemptResult) {
	if end.Outcome != table.TimedOut {
		return
	}

	_ = s.withView(ctx, func(v *state.View) error { // without a view, the reason stays short
		head, ok, err := table.ReadHead(v, end.Key.Job)
		if ok && head.Stamp.Revision <= end.Token { // otherwise the worker may have had an earlier timeout
			end.Reason = "timed out after " + (time.Duration(head.Rules.Timeout) * time.Millisecond).String()
		}
		return err
	})
}

// mayBeUnaware reports whether the holder of a cancelled attempt could be cut off and still working, while a newer
// run waits to replace it. The attempt then needs the holder's confirmation, or the time of a whole lease.
func (sc *scheduler) mayBeUnaware(v *state.View, k table.RunKey, run *table.Run, now uint64) bool {
	head, ok, _ := table.ReadHead(v, k.Job)
	if !ok || head.Rules.Concurrency != table.Replace || run.CancelOutcome != table.Killed {
		return false
	}

	cfg := sc.cfg.Load()
	lease := cfg.WorkerLease
	if h := table.GetHolder(v, run.Holder); h != nil && h.Node != "" {
		lease = cfg.NodeLease
	}
	return now < run.Cancelled+uint64(lease.Milliseconds())
}

var errLeaseEnding = errors.New("the node could not renew its lease")

// leaseTimer returns a timer that fires shortly before a lease ends that is requested now.
func leaseTimer(c clock.Clock, ttl time.Duration) clock.Timer { return c.NewTimer(ttl - ttl/10) }

// enforceLease interrupts the attempts when the timer of the last successful renewal fires, until the executor stops.
func (ex *executor) enforceLease(timer clock.Timer) {
	for {
		select {
		case renewed := <-ex.leaseTimers:
			timer.Stop()
			timer = renewed
		case <-timer.C():
			ex.interruptAttempts()
		case <-ex.ctx.Done():
			timer.Stop()
			return
		}
	}
}

// interruptAttempts stops the attempts that could overlap with their successors on another node.
func (ex *executor) interruptAttempts() {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	for _, attempt := range ex.active {
		if attempt.actsOutside {
			attempt.stop(errLeaseEnding)
		}
	}
}
