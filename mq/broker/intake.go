package broker

import (
	"errors"
	"maps"
	"strings"

	"github.com/nats-io/nats.go"
)

// The bridges of all nodes subscribe in one queue group, so that exactly one node receives each message
// for a topic or queue. But nats-server picks a random group member for each message, which would reorder
// a client's messages. So the leader's bridge subscribes as a client, and the others as leaf nodes. Leaf
// nodes receive messages only while the group has no client, such as during an election.

// bridgeGroup is the queue group of all bridges.
const bridgeGroup = "nekoq"

// nextPrefix is the subject prefix of pull requests.
const nextPrefix = apiPrefix + "CONSUMER.MSG.NEXT."

// listen subscribes to a subject in bridgeGroup. The caller must hold b.mu.
func (b *bridge) listen(subject string) (err error) {
	if b.leaf != nil && !b.isLeader {
		b.subjects[subject] = nil
		return b.leaf.subscribe(subject, bridgeGroup)
	}
	b.subjects[subject], err = b.conn.QueueSubscribe(subject, bridgeGroup, func(m *nats.Msg) {
		b.receive(m, headerBytesOf(m), true /* wait */)
	})
	return err
}

// headerBytesOf returns the wire size of the headers of a message received by a subscription.
func headerBytesOf(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) - len(m.Data) }

// unlisten ends a subscription created by listen. Messages that have already arrived are still handled.
func (b *bridge) unlisten(subject string, sub *nats.Subscription) {
	if sub != nil {
		_ = sub.Drain() // fails only if the connection is closed
	} else if b.leaf != nil {
		_ = b.leaf.unsubscribe(subject, bridgeGroup)
	}
}

// catchUp applies the changes of topics and leadership that happened while the bridge was being opened.
func (b *bridge) catchUp() {
	b.syncAllTopics()
	isLeader, _ := b.service.Leads()
	b.setLeading(isLeader)
	b.caughtUp.Store(true)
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
	if err = errors.Join(err, b.conn.Flush(), b.leaf.flush()); err != nil {
		if b.ctx.Err() == nil {
			b.broker.log.Warn("nats: failed to subscribe; reconnecting to the embedded server", "error", err)
		}
		b.conn.Close()
		return
	}
	for subject, sub := range prev {
		b.unlisten(subject, sub)
	}

	// Until the server has processed the unsubscribes, messages can arrive on both connections, out of
	// order. A failed flush loses no message.
	_, _ = b.conn.Flush(), b.leaf.flush()
}

// followLeader notifies the bridge whenever this node gains or loses leadership.
func (d *Door) followLeader() {
	for {
		isLeader, changed := d.deps.Service.Leads()
		if b := d.currentBridge(); b != nil {
			b.setLeading(isLeader)
		}
		select {
		case <-changed:
		case <-d.ctx.Done():
			return
		}
	}
}

// receive dispatches a publish, an acknowledgement or a pull request. If the message's batcher is full
// and wait is true, it blocks, and the client library or the server buffers later messages. If wait is
// false, it rejects the message.
func (b *bridge) receive(m *nats.Msg, headerBytes int, wait bool) {
	topic := b.topicOf(m.Subject)
	if isInMQTTStream(m, headerBytes) && b.service.IsStored(topic) {
		b.broker.wakeMQTTRelay()
		return
	}

	if b.dropServerResponse(m) || isStoredEventCopy(m) && b.service.IsStored(topic) {
		return
	}

	// The bridge responds with its own unrestricted permissions, so it must not respond into a topic, a
	// bucket or an API.
	if root, _ := cutTopic(m.Reply); strings.HasPrefix(root, "$") || b.service.IsTopic(root) || b.topicOf(m.Reply) != "" {
		m.Reply = ""
	}

	b.mu.Lock()
	queue := b.topics[topic]
	if strings.HasPrefix(m.Subject, ackPrefix) {
		queue = b.acks
	}
	b.mu.Unlock()

	if strings.HasPrefix(m.Subject, nextPrefix) {
		consumer := strings.Split(strings.TrimPrefix(m.Subject, nextPrefix), ".")
		if len(consumer) == 2 && m.Reply != "" {
			b.queuePull(consumer[0], consumer[1], m.Reply, m.Data)
		}
		return
	}

	if queue != nil && queue.add(m, wait) {
		return
	}
	if queue != nil && m.Reply == "" {
		b.broker.metrics.drop(droppedBacklog, m.Subject, 1, nats.ErrSlowConsumer)
	}
	b.replyNoResponders(m) // client libraries retry on this status
}
