package longpoll

import (
	"context"
	"time"

	"nekoq/services/clock"
	"nekoq/services/watch"
)

// Wait blocks until the state may have changed. It returns an error if ctx ends first.
type Wait func(ctx context.Context) error

// Again does not block. It is for a read that has left work undone.
func Again(context.Context) error { return nil }

// Event waits until f has events or has missed some, and discards them.
func Event(f *watch.Follower) Wait {
	return func(ctx context.Context) error {
		_, _, err := f.Next(ctx)
		return err
	}
}

// Signal waits until it can receive from changed.
func Signal(changed <-chan struct{}) Wait { return Either(changed, nil) }

// Either waits until it can receive from a or b.
func Either(a, b <-chan struct{}) Wait {
	return func(ctx context.Context) error {
		select {
		case <-a:
		case <-b:
		case <-ctx.Done():
			return ctx.Err()
		}
		return nil
	}
}

// After waits for d, where changes have no signal.
func After(c clock.Clock, d time.Duration) Wait { return SignalOrAfter(nil, c, d) }

// SignalOrAfter waits for changed or for d, where only some changes have a signal.
func SignalOrAfter(changed <-chan struct{}, c clock.Clock, d time.Duration) Wait {
	return func(ctx context.Context) error {
		timer := c.NewTimer(d)
		defer timer.Stop()

		select {
		case <-changed:
		case <-timer.C():
		case <-ctx.Done():
			return ctx.Err()
		}
		return nil
	}
}

// Unless returns a wait that fails with stopped once the context of the service has ended.
func (w Wait) Unless(service context.Context, stopped error) Wait {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(service, cancel)()

		err := w(ctx)
		if service.Err() != nil {
			return stopped
		}
		return err
	}
}
