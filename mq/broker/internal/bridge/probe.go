package bridge

import (
	"sync"

	"github.com/nats-io/nats.go"
)

// Probe lets the tests of whole nodes observe a bridge and inject faults. The program does not use it.
type Probe struct{ Bridge *Bridge }

// SetLeading makes the bridge subscribe as a leader or as a follower, until the leadership changes.
func (p Probe) SetLeading(leads bool) { p.Bridge.intake.setLeading(leads) }

// Subscription returns the client connection's subscription to a subject, or nil.
func (p Probe) Subscription(subject string) *nats.Subscription {
	in := p.Bridge.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.subjects[subject]
}

// Follows reports whether the bridge has subscribed for a topic.
func (p Probe) Follows(topic string) bool { return p.Bridge.intake.batcherOf(topic) != nil }

// AskToFollow asks a node what a follower asks the leader after it has set a topic.
func (p Probe) AskToFollow(node, topic string, revision uint64) error {
	return p.Bridge.intake.requestFollow(p.Bridge.ctx, node, followRequest{Topic: topic, Revision: revision})
}

// StallTopic stores nothing that is published to an idle topic until resume is called.
func (p Probe) StallTopic(topic string) (resume func()) {
	q := p.Bridge.intake.batcherOf(topic)
	q.mu.Lock()
	defer q.mu.Unlock()

	resumed := make(chan struct{})
	handle := q.handle
	q.handle = func(msgs []inbound) {
		<-resumed
		handle(msgs)
	}
	return sync.OnceFunc(func() { close(resumed) })
}

// IsBatcherFull reports whether further publishes to a topic must wait.
func (p Probe) IsBatcherFull(topic string) bool {
	q := p.Bridge.intake.batcherOf(topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == maxBatchMessages
}

// IsQueueMemoryFree reports whether no message holds a share of the batchers' common limit.
func (p Probe) IsQueueMemoryFree() bool {
	g := p.Bridge.batchers
	free := g.queued.TryAcquire(g.maxQueued)
	if free {
		g.queued.Release(g.maxQueued)
	}
	return free
}

// HasPulls reports whether the bridge serves a pull.
func (p Probe) HasPulls() bool {
	s := p.Bridge.pulls
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pulls) > 0
}

// IsDraining reports whether the bridge has begun to drain.
func (p Probe) IsDraining() bool {
	if !p.Bridge.drainMu.TryRLock() {
		return true
	}
	defer p.Bridge.drainMu.RUnlock()
	return p.Bridge.draining
}

// CloseLeaf closes the leaf connection, as a failed write does.
func (p Probe) CloseLeaf() { p.Bridge.leaf.Close() }
