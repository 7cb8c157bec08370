// Package longpoll is the loop of requests that read the state and, if it has nothing new, wait
// for a change and read again.
//
// The wait that a client asks for limits only the waiting. If it also cancelled reads, a short wait
// or a slow node would report "no change" although there is one. So a listener sets the limit with
// WithWait, and a service loops with Until, which keeps that limit away from the reads. A stream
// runs the same loop without a limit.
//
// The package holds no state. Listeners and services may import it.
package longpoll

import (
	"context"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/latency"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Read reads the state once. It returns a nil Wait if its result is the response, and otherwise
// what to wait for. It must subscribe before it reads, so that no change falls between the two.
type Read[T any] func(ctx context.Context) (T, Wait, error)

// Until reads and waits in turn, until read has a response or fails. It reads at least once, and
// after every successful wait. If a wait fails or ctx ends, it returns the last result with the error.
func Until[T any](ctx context.Context, read Read[T]) (T, error) {
	request := ReadContext(ctx)
	for {
		result, wait, err := read(request)
		if wait == nil || err != nil {
			return result, err
		}

		if err = ctx.Err(); err == nil {
			latency.BeginWait(ctx)
			err = wait(ctx)
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return result, errs.From(ctx.Err())
		case err != nil:
			return result, err
		}
	}
}

// For is Until with a wait of d on the clock c. When that ends, it returns the last result and no error.
func For[T any](ctx context.Context, c clock.Clock, d time.Duration, read Read[T]) (T, error) {
	limited, cancel := withWaitOn(ctx, c, d)
	defer cancel()

	var readErr error
	result, err := Until(limited, func(ctx context.Context) (result T, wait Wait, _ error) {
		result, wait, readErr = read(ctx)
		return result, wait, readErr
	})
	if readErr == nil && limited.Err() != nil && ctx.Err() == nil {
		return result, nil
	}
	return result, err
}

type requestKey struct{}

// WithWait returns the context for a request's waits, which ends after d or with the request.
func WithWait(request context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return withWaitOn(request, clock.System(), d)
}

func withWaitOn(request context.Context, c clock.Clock, d time.Duration) (context.Context, context.CancelFunc) {
	ctx := context.WithValue(request, requestKey{}, request)
	if clustertime.Machine(c) == clock.System() || d <= 0 {
		return context.WithTimeout(ctx, d)
	}

	// The deadline of a context cannot follow another clock.
	ctx, cancel := context.WithCancel(ctx)
	timer := c.NewTimer(d)
	go func() {
		if wake.Wait(ctx, timer.C()) {
			cancel()
		}
	}()
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// ReadContext returns the context that the innermost WithWait was given, or ctx itself outside a
// long poll. It is for reads that cannot go through Until. They must not wait for a change.
func ReadContext(ctx context.Context) context.Context {
	if request, ok := ctx.Value(requestKey{}).(context.Context); ok {
		return request
	}
	return ctx
}
