package bridge

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
)

const (
	// ackGrace is how long clients get to acknowledge the last deliveries. An acknowledgement that is
	// written to a closed connection is lost, and its message is delivered again.
	ackGrace = 200 * time.Millisecond

	// A client is in a pause if it has been silent for between minPause and maxPause. After idleAfter, it is idle.
	minPause  = 20 * time.Millisecond
	maxPause  = 100 * time.Millisecond
	idleAfter = time.Second

	// reconnectTimeout is how long a stopping node waits for clients with an unfinished pull to reach another node.
	reconnectTimeout = time.Second
	reconnectPoll    = 10 * time.Millisecond
)

// dismissal is the progress of Dismiss, as the unfinished pulls see it.
type dismissal struct {
	disconnected chan struct{} // closed when the clients are
	done         chan struct{}
}

// Disconnect closes the connections of the clients that isDue selects by the time of their last input.
type Disconnect func(isDue func(lastInput time.Time) bool)

// Dismiss stops the deliveries to this node's clients, stores what they have sent, and disconnects them. The bridge
// goes on storing the messages that other nodes route to it.
func (b *Bridge) Dismiss(ctx context.Context, disconnect Disconnect) {
	d := &dismissal{disconnected: make(chan struct{}), done: make(chan struct{})}
	defer close(d.done)
	canMove := b.Server.NumRoutes() > 0
	if canMove {
		b.pulls.dismissal.Store(d)
	}

	b.pulls.cancel()
	if last := b.pulls.lastDelivery.Load(); last != nil {
		sleep.For(ctx, ackGrace-time.Since(*last))
	}

	if canMove {
		b.disconnectInPauses(ctx, disconnect)
	}
	b.awaitBatchers(ctx)
	disconnect(func(time.Time) bool { return true })
	close(d.disconnected)

	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	b.pulls.close()
	_ = wake.WaitGroup(ctx, &b.pulls.wg)
}

// disconnectInPauses disconnects each client just after it has sent something and got its response, when it is
// least likely to send more. nats.js drops what it is given while it looks for another node, and such a publish
// fails only at its timeout. A client that makes no pause within idleAfter stays connected.
func (b *Bridge) disconnectInPauses(ctx context.Context, disconnect Disconnect) {
	ctx, cancel := context.WithTimeout(ctx, idleAfter)
	defer cancel()

	for {
		handledUpTo := time.Now()
		if !b.awaitBatchers(ctx) {
			return
		}

		anyBusy := false
		disconnect(func(lastInput time.Time) bool {
			silence := handledUpTo.Sub(lastInput)
			isPausing := minPause <= silence && silence <= maxPause
			isDue := isPausing || silence > idleAfter
			anyBusy = anyBusy || !isDue
			return isDue
		})
		if !anyBusy || !sleep.For(ctx, minPause) {
			return
		}
	}
}

// awaitBatchers is flushBatchers, but returns false if ctx ends first.
func (b *Bridge) awaitBatchers(ctx context.Context) bool {
	flushed := make(chan struct{})
	b.tasks.start(func() {
		defer close(flushed)
		b.flushBatchers()
	})
	return wake.Wait(ctx, flushed)
}

// endInterrupted ends a pull that this node's shutdown has interrupted. If the client can move to another node, it
// waits for that, and reports an expiry, after which clients send their next pull. A status on the old
// connection would make them send it into a closing socket, and wait for it in vain.
func (s *pullServer) endInterrupted(p *pull) {
	d := s.dismissal.Load()
	if d == nil || p.from == nil {
		s.endPull(p, statusStopping)
		return
	}

	<-d.disconnected
	moved := &pull{Pull: p.Pull, inbox: p.inbox}
	for !s.hasSubscriber(moved) {
		if !sleep.Unless(d.done, reconnectPoll) {
			return
		}
	}
	s.endPull(moved, statusTimeout)
}
