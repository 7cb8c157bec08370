package broker

import (
	"errors"
	"maps"

	"github.com/nats-io/nats.go"
)

// Messages that the listener has not handed to the bridge (handoff.go) arrive through the server: those of
// WebSocket clients and of older nodes, and those that have other subscribers too.
//
// The bridges of all nodes subscribe in one queue group, so that exactly one node receives each message
// for a topic or queue. But nats-server picks a random group member for each message, which would reorder
// a client's messages. So the leader's bridge subscribes as a client, and the others as leaf nodes. Leaf
// nodes receive messages only while the group has no client, such as during an election.

// listen subscribes to a subject in bridgeGroup. The caller must hold b.mu.
func (b *bridge) listen(subject string) (err error) {
	if b.leaf != nil && !b.isLeader {
		b.subjects[subject] = nil
		return b.leaf.Subscribe(subject, bridgeGroup)
	}
	b.subjects[subject], err = b.conn.QueueSubscribe(subject, bridgeGroup, func(m *nats.Msg) {
		b.dispatch(b.topicOf(m.Subject), inbound{Msg: m, headerBytes: headerBytesOf(m)}, true /* wait */)
	})
	return err
}

// unlisten ends a subscription created by listen. Messages that have already arrived are still handled.
func (b *bridge) unlisten(subject string, sub *nats.Subscription) {
	if sub != nil {
		_ = sub.Drain() // fails only if the connection is closed
	} else if b.leaf != nil {
		_ = b.leaf.Unsubscribe(subject, bridgeGroup)
	}
}

// setLeading moves the subscriptions between the client connection and the leaf connection. It creates
// the new subscriptions before it ends the old ones.
func (b *bridge) setLeading(isLeader bool) {
	b.resubscribeMu.Lock()
	defer b.resubscribeMu.Unlock()
	b.mu.Lock()
	if isLeader == b.isLeader || b.leaf == nil || b.closed {
		b.mu.Unlock()
		return
	}
	b.isLeader = isLeader
	prev := maps.Clone(b.subjects)
	var err error
	for subject := range prev {
		err = errors.Join(err, b.listen(subject))
	}
	b.mu.Unlock()

	// Flush without b.mu: both connections may be delivering messages, which needs that lock.
	if err = errors.Join(err, b.conn.Flush(), b.leaf.Flush()); err != nil {
		if b.ctx.Err() == nil {
			b.log.Warn("nats: failed to subscribe; reconnecting to the embedded server", "error", err)
		}
		b.conn.Close()
		return
	}
	for subject, sub := range prev {
		b.unlisten(subject, sub)
	}

	// Until the server has processed the unsubscribes, messages can arrive on both connections, out of
	// order. A failed flush loses no message.
	_, _ = b.conn.Flush(), b.leaf.Flush()
}

// flush waits until the server has the bridge's subscriptions. It ignores errors, which mean that a
// connection was lost.
func (b *bridge) flush() {
	b.resubscribeMu.Lock()
	defer b.resubscribeMu.Unlock()
	if b.leaf != nil && !b.isLeader {
		_ = b.leaf.Flush()
	} else {
		_ = b.conn.Flush()
	}
}

// batcherOf returns the batcher of a topic, or nil.
func (b *bridge) batcherOf(topic string) *batcher {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.topics[topic]
}
