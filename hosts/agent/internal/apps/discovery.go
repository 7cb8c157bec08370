package apps

import (
	"context"
	"strconv"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
)

// discoveryWait is how long a stop or a step waits for discovery to follow.
const discoveryWait = 2 * time.Second

// endpoint is what discovery should list of an app. The zero value is nothing.
type endpoint struct {
	port    int
	release uint64
}

// listing keeps the entry of an app in discovery. Each change runs in a goroutine that waits for the
// one before it, so the app does not wait for the cluster.
type listing struct {
	want    endpoint
	cancel  context.CancelFunc // ends the retries of the last change
	settled chan struct{}      // closed after the last change's first attempt
	done    chan struct{}      // closed when the last change's goroutine has ended

	deregister func(context.Context) error // owned by those goroutines
}

// list changes what discovery lists of the app.
func (a *app) list(want endpoint) {
	l := &a.listing
	if want == l.want {
		return
	}
	if l.cancel != nil {
		l.cancel()
	}

	ctx, cancel := context.WithCancel(a.m.ctx)
	previous, settled, done := l.done, make(chan struct{}), make(chan struct{})
	l.want, l.cancel, l.settled, l.done = want, cancel, settled, done
	a.m.workers.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous
		}

		a.deregister()
		listed := want == endpoint{} || a.register(ctx, want, true)
		close(settled)
		for failures := 1; !listed && sleep.For(ctx, a.m.backoff(failures)); failures++ {
			listed = a.register(ctx, want, false)
		}
	})
}

// awaitListing gives the last change a moment to reach the cluster.
func (a *app) awaitListing() {
	if a.listing.settled == nil {
		return
	}
	select {
	case <-a.listing.settled:
	case <-time.After(discoveryWait):
	case <-a.m.ctx.Done():
	}
}

func (a *app) register(ctx context.Context, e endpoint, first bool) bool {
	if ctx.Err() != nil {
		return false
	}
	r := client.Registration{Service: a.ref.Name, Area: a.ref.Area}
	r.ID, r.Port, r.Version = a.m.Host, e.port, strconv.FormatUint(e.release, 10)
	if a.m.Address != "" {
		r.Addresses = []string{a.m.Address}
	}

	// A call that was interrupted may have registered the instance, so only Close interrupts it.
	deregister, err := a.m.cluster.Register(a.m.ctx, r)
	if err != nil && first && ctx.Err() == nil {
		a.logger.Warn("cannot register the app in discovery; retrying", "error", err)
	}
	a.listing.deregister = deregister
	return err == nil
}

// deregister needs no retry: the client stops the instance's heartbeats in any case.
func (a *app) deregister() {
	if a.listing.deregister == nil {
		return
	}
	if err := a.listing.deregister(a.m.ctx); err != nil && a.m.ctx.Err() == nil {
		a.logger.Warn("cannot deregister the app; its entry in discovery will expire", "error", err)
	}
	a.listing.deregister = nil
}
