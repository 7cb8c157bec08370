package broker

import (
	"errors"
	"maps"
	"strings"

	"github.com/nats-io/nats.go"
)

// What clients send to topics and queues is taken in by one node: the subscriptions of all
// nodes' bridges are one queue group. Among its members nats-server chooses at random for each
// message, and what a client sends one after the other would be stored in another order. So the
// leader's bridge subscribes as a client, and the others as leaf nodes. Those get something only
// while no client is in the group, such as between two leaders.

// group is that queue group.
const group = "nekoq"

// nextPrefix begins the subjects on which readers ask for messages.
const nextPrefix = apiPrefix + "CONSUMER.MSG.NEXT."

// listen takes in what comes on a subject. The caller holds the lock.
func (b *bridge) listen(subject string) (err error) {
	if b.leaf != nil && !b.isLeader {
		b.subjects[subject] = nil
		return b.leaf.subscribe(subject, group)
	}
	b.subjects[subject], err = b.conn.QueueSubscribe(subject, group, func(m *nats.Msg) {
		b.receive(m, headerBytesOf(m), true)
	})
	return err
}

// headerBytesOf is the size of the headers of a message that a subscription has brought, as they came.
func headerBytesOf(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) - len(m.Data) }

// unlisten ends a subscription that listen made. What has come is still handed on.
func (b *bridge) unlisten(subject string, sub *nats.Subscription) {
	if sub != nil {
		_ = sub.Drain() // fails only where the connection is gone
	} else if b.leaf != nil {
		_ = b.leaf.unsubscribe(subject, group)
	}
}

// catchUp brings the bridge in line with what has changed while it was opened.
func (b *bridge) catchUp() {
	b.followAllTopics()
	leads, _ := b.service.Leads()
	b.setLeading(leads)
	b.caughtUp.Store(true)
}

// setLeading changes how the bridge subscribes. The new subscriptions are there before the old
// ones end.
func (b *bridge) setLeading(leads bool) {
	b.resubscribeMu.Lock()
	defer b.resubscribeMu.Unlock()
	b.mu.Lock()
	if leads == b.isLeader || b.leaf == nil || b.closed {
		b.mu.Unlock()
		return
	}
	b.isLeader = leads
	before := maps.Clone(b.subjects)
	var err error
	for subject := range before {
		err = errors.Join(err, b.listen(subject))
	}
	b.mu.Unlock()

	// Both connections may have messages to hand on meanwhile, which takes the lock.
	if err = errors.Join(err, b.conn.Flush(), b.leaf.flush()); err != nil {
		if b.ctx.Err() == nil {
			b.broker.log.Warn("nats: failed to subscribe; reconnecting to the embedded server", "error", err)
		}
		b.conn.Close()
		return
	}
	for subject, sub := range before {
		b.unlisten(subject, sub)
	}

	// Messages take both ways, in any order, until the server has read that. A failure loses none.
	_, _ = b.conn.Flush(), b.leaf.flush()
}

// followLeader has the bridge subscribe as a client while this node leads.
func (d *Door) followLeader() {
	for {
		leads, changed := d.deps.Service.Leads()
		if b := d.currentBridge(); b != nil {
			b.setLeading(leads)
		}
		select {
		case <-changed:
		case <-d.ctx.Done():
			return
		}
	}
}

// receive hands a message on to who handles its subject. With wait it waits for room there, and
// the client library or the server buffers what follows; else a message without room is refused.
func (b *bridge) receive(m *nats.Msg, headerBytes int, wait bool) {
	topic := b.topicOf(m.Subject)
	if isInMQTTStream(m, headerBytes) && b.service.IsStored(topic) {
		b.broker.wakeMQTTRelay()
		return
	}

	if b.dropServerResponse(m) || isStoredEventCopy(m) && b.service.IsStored(topic) {
		return
	}

	// The door answers with its own rights, so not into a topic, a bucket or an API.
	if root, _ := cutTopic(m.Reply); strings.HasPrefix(root, "$") || b.service.IsTopic(root) || b.topicOf(m.Reply) != "" {
		m.Reply = ""
	}

	b.mu.Lock()
	to := b.topics[topic]
	if strings.HasPrefix(m.Subject, ackPrefix) {
		to = b.acks
	}
	b.mu.Unlock()

	if strings.HasPrefix(m.Subject, nextPrefix) {
		consumer := strings.Split(strings.TrimPrefix(m.Subject, nextPrefix), ".")
		if len(consumer) == 2 && m.Reply != "" {
			b.queuePull(consumer[0], consumer[1], m.Reply, m.Data)
		}
		return
	}

	if to != nil && to.add(m, wait) {
		return
	}
	if to != nil && m.Reply == "" {
		b.broker.metrics.drop(droppedBacklog, m.Subject, 1, nats.ErrSlowConsumer)
	}
	b.replyNoResponders(m) // as if nobody were there: client libraries try again
}
