package bridge

import (
	"strings"

	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/table/topology"
)

// inbound is a publish, an acknowledgement, a pull request or an API call.
type inbound struct {
	*nats.Msg
	headerBytes int
	from        *embedded.LocalClient // nil if the message came through the server
	reserved    int64                 // its share of batcherGroup.queued
}

// size estimates the memory of the message.
func (m inbound) size() int {
	const overhead = 128 // of the message, and of each decoded header
	return len(m.Subject) + len(m.Reply) + m.headerBytes + len(m.Data) + overhead*(1+len(m.Header))
}

// headerBytesOf returns the wire size of the headers of a message received by a subscription.
func headerBytesOf(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) - len(m.Data) }

// receive dispatches a message of the client connection.
func (b *Bridge) receive(m *nats.Msg) {
	b.dispatch(b.TopicOf(m.Subject), inbound{Msg: m, headerBytes: headerBytesOf(m)}, true /* wait */)
}

// Forward passes a message to its event log in the external cluster, as if it had come through the server.
func (b *Bridge) Forward(m *nats.Msg) { b.receive(m) }

// receiveFromLeaf dispatches a message of the leaf connection, which must not block.
func (b *Bridge) receiveFromLeaf(m *nats.Msg, headers []byte) {
	if len(headers) > 0 {
		m.Header, _ = protocol.DecodeHeaders(headers)
	}
	b.dispatch(b.TopicOf(m.Subject), inbound{Msg: m, headerBytes: len(headers)}, false /* wait */)
}

// dispatch queues a message. If its batcher is full, it blocks when wait is true, and rejects the message otherwise.
func (b *Bridge) dispatch(topic string, m inbound, wait bool) {
	if b.dropServerResponse(m.Msg) || ((protocol.IsStoredEventCopy(m.Msg) || protocol.IsLoggedMQTTCopy(m.Msg)) && b.deps.Service.IsStored(topic)) {
		return
	}
	if m.Reply != "" && !b.mayRespondTo(m.Reply) {
		m.Reply = ""
	}

	if m.from != nil && isGet(m.Subject) {
		b.calls.startCall(m)
		return
	}
	if names, isPull := strings.CutPrefix(m.Subject, protocol.NextPrefix); isPull {
		if id := strings.Split(names, "."); len(id) == 2 && m.Reply != "" {
			b.pulls.queuePull(consumerID{id[0], id[1]}, m, m.Data)
		}
		return
	}

	queue := b.acks
	if !isAckSubject(m.Subject) {
		queue = b.intake.batcherOf(topic)
	}
	if queue == nil && m.from != nil { // FollowTopology has not seen the topic yet
		b.intake.syncTopic(topic)
		queue = b.intake.batcherOf(topic)
	}

	if queue != nil && m.from != nil {
		m.reserved = b.batchers.reserve(m.size())
	}
	if queue != nil && queue.add(m, wait) {
		return
	}
	if queue != nil && m.Reply == "" {
		b.deps.Metrics.drop(droppedBacklog, m.Subject, 1, nats.ErrSlowConsumer)
	}
	b.out.replyNoResponders(m) // client libraries retry on this status
}

// mayRespondTo keeps the bridge, whose permissions are unrestricted, from responding into a topic, a bucket or an API.
func (b *Bridge) mayRespondTo(reply string) bool {
	root, _ := protocol.CutTopic(reply)
	return !strings.HasPrefix(root, "$") && !b.deps.Service.IsTopic(root) && b.TopicOf(reply) == ""
}

// handlerOf returns the function that stores the messages of a topic, nil if the bridge does not receive them.
func (b *Bridge) handlerOf(name string, topic *topology.Topic) func([]inbound) {
	switch {
	case !topic.HasSubjects(name):
		return nil
	case protocol.IsInbox(topology.RootOf(name) + "."):
		return nil // an earlier release allowed such a topic, which would store all users' replies
	case topic.Log && b.deps.Logs.ExternalClient() != nil:
		return b.publisher.forwardToExternal
	case topic.Log || topic.Level == topology.AtMostOnce:
		return nil // NATS delivers or stores these messages itself
	}
	return func(msgs []inbound) { b.publisher.publish(name, msgs) }
}
