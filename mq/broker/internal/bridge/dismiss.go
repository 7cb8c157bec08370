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
	// reconnectTimeout is how long a stopping node waits for clients with an unfinished pull to reach another node.
	reconnectTimeout = time.Second
	reconnectPoll    = 10 * time.Millisecond
)

// dismissal is the progress of Dismiss, as the unfinished pulls see it.
type dismissal struct {
	disconnected chan struct{} // closed when the clients are
	done         chan struct{}
}

// Dismiss stops the deliveries to this node's clients, stores what they have sent, and calls disconnect. The bridge
// goes on storing the messages that other nodes route to it.
func (b *Bridge) Dismiss(ctx context.Context, disconnect func()) {
	d := &dismissal{disconnected: make(chan struct{}), done: make(chan struct{})}
	defer close(d.done)
	if b.Server.NumRoutes() > 0 {
		b.pulls.dismissal.Store(d)
	}

	b.pulls.cancel()
	if last := b.pulls.lastDelivery.Load(); last != nil {
		sleep.For(ctx, ackGrace-time.Since(*last))
	}

	flushed := make(chan struct{})
	b.tasks.start(func() {
		defer close(flushed)
		b.flushBatchers()
	})
	wake.Wait(ctx, flushed)

	disconnect()
	close(d.disconnected)

	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	b.pulls.close()
	_ = wake.WaitGroup(ctx, &b.pulls.wg)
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
