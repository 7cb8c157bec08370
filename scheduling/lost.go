package scheduling

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
)

// An attempt that may or may not have had its effect ends as table.Lost, and the applier follows the job's
// on_lost. One that certainly had none fails, or waits if only the cluster was in its way.

const (
	// lossPause grows with each loss, so that a target in trouble doesn't get all repetitions at once.
	lossPause = 50 * time.Millisecond
	// clusterPatience is how long an attempt waits for a leader.
	clusterPatience = 30 * time.Second
)

func (d *definition) failsWhenLost() bool { return d.spec.OnLost == "fail" }

func (n *executor) pauseAfterLoss(ctx context.Context, losses uint64) {
	sleep.On(ctx, n.clock, time.Duration(losses)*lossPause)
}

// failure returns the ending of an attempt that returned an error.
func failure(err error) table.Ending {
	if errs.Has(err, errs.OutcomeUnknown) {
		return table.Ending{Outcome: table.Lost, Reason: reasonOf(err)}
	}
	return table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
}

// awaitCluster repeats a call to another service while it is rejected without effect, as during an election.
func (n *executor) awaitCluster(ctx context.Context, call func() error) error {
	for waited := time.Duration(0); ; waited += retryDelay {
		err := call()
		if err == nil || !errs.From(err).Retryable() || waited >= clusterPatience {
			return err
		}
		if !sleep.On(ctx, n.clock, retryDelay) {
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
