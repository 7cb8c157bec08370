package connect

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
)

// A task that has failed stays failed while it restarts, until it commits a record or nothing waits. If it were
// running whenever its connectors are open, a sink that times out would leave it failed for one second in a hundred.

// recoveryIdleTime is how long a restarted source must have no records before it counts as having none.
const recoveryIdleTime = 5 * time.Second

// noteCommit shows that the task runs. A commit of a mere position or pause does not end a failure.
func (a *attempt) noteCommit(counts api.Counts) {
	if counts != (api.Counts{}) {
		a.status.keepFailure("")
	}
	a.setState(api.Running, "")
}

// recoverIfIdle ends the task's failure if the attempt finds no records to write. It watches until stop is called.
func (a *attempt) recoverIfIdle() (stop func()) {
	ctx, cancel := context.WithCancel(a.reading)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for a.status.hasFailure() && sleep.For(ctx, recoveryIdleTime) && !a.hasRead.Load() {
			if a.queue == nil || a.queue.isEmpty(ctx) { // a queue may hold its messages back for a while
				a.status.keepFailure("")
				a.setState(api.Running, "")
			}
		}
	}()

	return func() {
		cancel()
		<-done
	}
}
