package bridge

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/topology"
)

// Messages that the listener has not handed to the bridge (handoff.go) arrive through the server: those of
// WebSocket clients, and those that have other subscribers too.
//
// The bridges of all nodes subscribe in one queue group, so that exactly one node receives each message
// for a topic or queue. But nats-server picks a random group member for each message, which would reorder
// a client's messages. So the leader's bridge subscribes as a client, and the others as leaf nodes. Leaf
// nodes receive messages only while the group has no client, such as during an election.

// intake keeps a subscription for each subject of a stored topic, and a batcher for each such topic.
type intake struct {
	ctx      context.Context
	nodeID   string
	link     *link
	streams  *streams.Store
	batchers *batcherGroup
	log      *slog.Logger

	// receive gets the messages of the client connection.
	receive nats.MsgHandler
	// handlerOf returns the function that stores the messages of a topic, or nil if it needs no subscription.
	handlerOf func(name string, topic *topology.Topic) func([]inbound)

	resubscribeMu sync.Mutex // held by setLeading and flush, before mu
	mu            sync.Mutex
	isLeader      bool                          // selects the connection that subscribes
	subjects      map[string]*nats.Subscription // subscribed subjects; the value is nil on the leaf connection
	owners        map[string]string             // subject → its topic
	followed      map[string]topology.Topic     // the topic definitions that the subscriptions reflect
	topics        map[string]*batcher
	closed        bool
}

// listenToConsumers subscribes to all pull requests and acknowledgements.
func (in *intake) listenToConsumers() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return errors.Join(in.listen(protocol.NextPrefix+">"), in.listen(ackPattern))
}

// listen subscribes to a subject in protocol.BridgeGroup. The caller must hold in.mu.
func (in *intake) listen(subject string) (err error) {
	if in.closed {
		return nil
	}
	if in.link.leaf != nil && !in.isLeader {
		in.subjects[subject] = nil
		return in.link.leaf.Subscribe(subject, protocol.BridgeGroup)
	}
	in.subjects[subject], err = in.link.Conn.QueueSubscribe(subject, protocol.BridgeGroup, in.receive)
	return err
}

// unlisten ends a subscription created by listen. Messages that have already arrived are still handled.
func (in *intake) unlisten(subject string, sub *nats.Subscription) {
	if sub != nil {
		_ = sub.Drain() // fails only if the connection is closed
	} else if in.link.leaf != nil {
		_ = in.link.leaf.Unsubscribe(subject, protocol.BridgeGroup)
	}
}

// setLeading moves the subscriptions between the client connection and the leaf connection. It creates
// the new subscriptions before it ends the old ones.
func (in *intake) setLeading(isLeader bool) {
	in.resubscribeMu.Lock()
	defer in.resubscribeMu.Unlock()
	in.mu.Lock()
	if isLeader == in.isLeader || in.link.leaf == nil || in.closed {
		in.mu.Unlock()
		return
	}
	in.isLeader = isLeader
	prev := maps.Clone(in.subjects)
	var err error
	for subject := range prev {
		err = errors.Join(err, in.listen(subject))
	}
	in.mu.Unlock()

	// Flush without in.mu: both connections may be delivering messages, which needs that lock.
	if err = errors.Join(err, in.link.Conn.Flush(), in.link.leaf.Flush()); err != nil {
		if in.ctx.Err() == nil {
			in.log.Warn("nats: failed to subscribe; reconnecting to the embedded server", "error", err)
		}
		in.link.Conn.Close()
		return
	}
	for subject, sub := range prev {
		in.unlisten(subject, sub)
	}

	// Until the server has processed the unsubscribes, messages can arrive on both connections, out of
	// order. A failed flush loses no message.
	_, _ = in.link.Conn.Flush(), in.link.leaf.Flush()
}

// flush waits until the server has the bridge's subscriptions. It ignores errors, which mean that a
// connection was lost.
func (in *intake) flush() {
	in.resubscribeMu.Lock()
	defer in.resubscribeMu.Unlock()
	if in.link.leaf != nil && !in.isLeader {
		_ = in.link.leaf.Flush()
	} else {
		_ = in.link.Conn.Flush()
	}
}

// batcherOf returns the batcher of a topic, or nil.
func (in *intake) batcherOf(topic string) *batcher {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.topics[topic]
}

// allBatchers returns the batchers of all topics.
func (in *intake) allBatchers() []*batcher {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Collect(maps.Values(in.topics))
}

// close ends the subscriptions for good, so that the server sends further messages to the bridges of other nodes.
func (in *intake) close() {
	in.resubscribeMu.Lock()
	in.mu.Lock()
	in.closed = true
	for subject, sub := range in.subjects {
		in.unlisten(subject, sub)
	}
	clear(in.subjects)
	in.mu.Unlock()
	in.resubscribeMu.Unlock()

	in.flush()
}
