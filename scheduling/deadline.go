package scheduling

import (
	"context"
	"errors"
	"time"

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

// clockToleranceMillis is how far this node's clock may be behind that of the leader, which has started an attempt.
const clockToleranceMillis = 20

// markTimedOut changes the outcome of an attempt that a worker has stopped at its timeout. The worker reports that
// as a failure, and usually before the leader has cancelled the attempt.
func (s *Service) markTimedOut(ctx context.Context, end *table.AttemptResult) {
	if end.Outcome != table.Failed {
		return
	}

	_ = s.withView(ctx, func(v *state.View) error { // without a view, it remains a failure
		run, ok, err := table.ReadRun(v, end.Key)
		if err != nil || !ok || run.Token != end.Token {
			return err
		}
		head, ok, err := table.ReadHead(v, end.Key.Job)
		if ok && run.Started+head.Rules.Timeout <= millis(s.clock.Now())+clockToleranceMillis {
			end.Outcome = table.TimedOut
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
