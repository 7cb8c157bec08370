package broker

import (
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/internal/wake"
	"nekoq/mq/broker/internal/legacymqtt"
)

// Messages that the listener has not handed to the bridge (handoff.go) arrive through the server: those of
// WebSocket clients and of older nodes, and those that have other subscribers too.
//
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
		return b.leaf.Subscribe(subject, bridgeGroup)
	}
	b.subjects[subject], err = b.conn.QueueSubscribe(subject, bridgeGroup, func(m *nats.Msg) {
		b.dispatch(b.topicOf(m.Subject), inbound{Msg: m, headerBytes: headerBytesOf(m)}, true /* wait */)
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
		_ = b.leaf.Unsubscribe(subject, bridgeGroup)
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

// followLeader notifies the bridge whenever this node gains or loses leadership.
func (k *bridgeKeeper) followLeader() {
	for {
		isLeader, changed := k.service.Leads()
		if b := k.currentBridge(); b != nil {
			b.setLeading(isLeader)
		}
		if !wake.Wait(k.ctx, changed) {
			return
		}
	}
}

// inbound is a publish, an acknowledgement, a pull request or an API call.
type inbound struct {
	*nats.Msg
	headerBytes int
	from        *localClient // nil if the message came through the server
	reserved    int64        // its share of bridge.queued
}

// size estimates the memory of the message.
func (m inbound) size() int {
	const overhead = 128 // of the message, and of each decoded header
	return len(m.Subject) + len(m.Reply) + m.headerBytes + len(m.Data) + overhead*(1+len(m.Header))
}

// receiveFromLeaf dispatches a message of the leaf connection, which must not block.
func (b *bridge) receiveFromLeaf(m *nats.Msg, headers []byte) {
	if len(headers) > 0 {
		m.Header, _ = decodeHeaders(headers)
	}
	b.dispatch(b.topicOf(m.Subject), inbound{Msg: m, headerBytes: len(headers)}, false /* wait */)
}

// dispatch queues a message. If its batcher is full, it blocks when wait is true, and rejects the message otherwise.
func (b *bridge) dispatch(topic string, m inbound, wait bool) {
	if legacymqtt.IsInStream(m.Msg, m.headerBytes) && b.service.IsStored(topic) {
		b.legacy.WakeRelay()
		return
	}

	if b.dropServerResponse(m.Msg) || ((isStoredEventCopy(m.Msg) || isLoggedMQTTCopy(m.Msg)) && b.service.IsStored(topic)) {
		return
	}
	if m.Reply != "" && !b.mayRespondTo(m.Reply) {
		m.Reply = ""
	}

	if m.from != nil && isGet(m.Subject) {
		b.startCall(m)
		return
	}
	if names, isPull := strings.CutPrefix(m.Subject, nextPrefix); isPull {
		if id := strings.Split(names, "."); len(id) == 2 && m.Reply != "" {
			b.queuePull(consumerID{id[0], id[1]}, m, m.Data)
		}
		return
	}

	queue := b.acks
	if !isAckSubject(m.Subject) {
		queue = b.batcherOf(topic)
	}
	if queue == nil && m.from != nil { // followTopology has not seen the topic yet
		b.syncTopic(topic)
		queue = b.batcherOf(topic)
	}

	if queue != nil && m.from != nil {
		m.reserved = b.reserve(m.size())
	}
	if queue != nil && queue.add(m, wait) {
		return
	}
	if queue != nil && m.Reply == "" {
		b.metrics.drop(droppedBacklog, m.Subject, 1, nats.ErrSlowConsumer)
	}
	b.replyNoResponders(m) // client libraries retry on this status
}

// reserve throttles a local client while the batchers of all topics together are full. It returns the
// share that the batcher releases.
func (b *bridge) reserve(size int) int64 {
	share := min(int64(size), b.maxQueued)
	if b.queued.TryAcquire(share) {
		return share
	}

	start := time.Now()
	if b.queued.Acquire(b.ctx, share) != nil {
		return 0
	}
	b.metrics.throttled.Add(time.Since(start).Seconds())
	return share
}

func (b *bridge) unreserve(msgs []inbound) {
	var shares int64
	for _, m := range msgs {
		shares += m.reserved
	}
	if shares > 0 {
		b.queued.Release(shares)
	}
}

// mayRespondTo keeps the bridge, whose permissions are unrestricted, from responding into a topic, a bucket or an API.
func (b *bridge) mayRespondTo(reply string) bool {
	root, _ := cutTopic(reply)
	return !strings.HasPrefix(root, "$") && !b.service.IsTopic(root) && b.topicOf(reply) == ""
}
