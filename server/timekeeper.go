package server

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// timeCheckInterval is how often the leader compares its clock with the replicated time.
	timeCheckInterval = time.Second
	// idleTickInterval keeps an idle period from looking like a step of the clock.
	idleTickInterval = state.LargeStep / 3
	// holdTickInterval is how much running time is counted at once while retention waits.
	holdTickInterval = time.Minute
)

// keepTime is the leader loop that keeps the replicated time near the clock, in both directions.
func keepTime(ctx context.Context, n *node) {
	var logged int64       // the target of the last step that was logged
	var held time.Duration // counted in ticks, which neither a step nor a suspend can hasten
	loop := leader.Loop{Clock: n.clock, Interval: timeCheckInterval}
	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		v, _, err := n.replica.View(ctx, replica.Stale)
		if err != nil {
			return leader.Wait()
		}
		step, recorded := state.LastClockStep(v)
		gap := time.Duration(n.clock.Now().UnixNano() - v.Time())
		v.Release()
		if n.clock.Now().Sub(time.Unix(0, step.To)).Abs() < state.LargeStep && step.To != logged {
			logged = step.To
			n.log.Warn("the clock has stepped, or no node was running", "from", time.Unix(0, step.From).UTC(),
				"to", time.Unix(0, step.To).UTC(), "retention_waits", step.Hold)
		}
		if step.Hold > 0 && w.Timer {
			held += timeCheckInterval
		}

		var cmd command.Command
		switch {
		case gap < -state.BackStep:
			cmd = state.ClockBack()
		case !recorded || gap > idleTickInterval || held >= holdTickInterval:
			cmd = state.ClockTick(held)
			held = 0
		default:
			return leader.Wait()
		}

		if _, err := replica.Submit(replica.AsNode(ctx, "clock"), n.replica, cmd.Kind, cmd.Payload); err != nil && ctx.Err() == nil {
			n.log.Debug("failed to record the time; will retry", "error", err)
		}
		return leader.Wait()
	})
}
