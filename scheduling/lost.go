package scheduling

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// An attempt whose effect is unknown ends as table.Lost, and the applier follows the job's on_lost
// policy. An attempt that certainly had no effect fails, or waits if the cluster is only temporarily
// unavailable.

const (
	// lossBackoff is multiplied by the number of losses, so that a struggling target does not get all
	// retries at once.
	lossBackoff = 50 * time.Millisecond
	// leaderWaitTimeout is how long an attempt waits for a leader.
	leaderWaitTimeout = 30 * time.Second
)

func (d *definition) failsWhenLost() bool { return d.spec.OnLost == "fail" }

func (ex *executor) backOffAfterLoss(ctx context.Context, losses uint64) {
	sleep.On(ctx, ex.clock, time.Duration(losses)*lossBackoff)
}

// endingFromError returns the result of an attempt that returned an error.
func endingFromError(err error) table.AttemptResult {
	if errs.Has(err, errs.OutcomeUnknown) {
		return table.AttemptResult{Outcome: table.Lost, Reason: reasonOf(err)}
	}
	return table.AttemptResult{Outcome: table.Failed, Reason: reasonOf(err)}
}

// verifyKilled changes the outcome of an attempt that its worker reports as killed to lost, unless the attempt was
// cancelled. A killed run is not repeated and raises no alert, so it would be dropped without anyone noticing.
func (s *Service) verifyKilled(ctx context.Context, end *table.AttemptResult) error {
	if end.Outcome != table.Killed {
		return nil
	}

	return replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error {
		run, _, err := table.ReadRun(v, end.Key)
		if run.Cancelled == 0 {
			end.Outcome, end.Reason = table.Lost, "the worker stopped the run, although nobody had cancelled it"
		}
		return err
	})
}

// retryRejected retries a call to another service while it is rejected without effect, as during an
// election or before a topic's first binding, for up to leaderWaitTimeout.
func (ex *executor) retryRejected(ctx context.Context, call func() error) error {
	for waited := time.Duration(0); ; waited += retryDelay {
		err := call()
		if err == nil || !errs.From(err).Retryable() || waited >= leaderWaitTimeout {
			return err
		}
		if !sleep.On(ctx, ex.clock, retryDelay) {
			return err
		}
	}
}

// timeoutOutcome returns the outcome of an attempt that timed out while its target may still be working.
// TimedOut is retried like a failure, which on_lost may forbid.
func timeoutOutcome(failsWhenLost, hasRetries bool) uint8 {
	if failsWhenLost && hasRetries {
		return table.Lost
	}
	return table.TimedOut
}
