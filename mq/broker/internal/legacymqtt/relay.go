package legacymqtt

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// nats-server acknowledges an MQTT publish of QoS 1 or 2 once it is stored in an internal stream, which
// keeps a message until all of its consumers have acknowledged it. The broker has a durable consumer on
// that stream, and the leader relays its messages into the topics. The bridge ignores the copy that
// subscribers receive immediately.
//
// The stream, subjects and header are internals of nats-server. The tests of package broker fail if a new
// version changes them.
const (
	mqttStream     = "$MQTT_msgs"
	MessagesPrefix = "$MQTT.msgs."
	mqttHeader     = "Nmqtt-Pub" // its value is the QoS
	mqttConsumer   = "nekoq-topics"
)

const (
	relayBatchSize      = 256
	relayMaxPending     = 10_000           // how many rejected messages may await a retry before they block the rest
	relayAckWait        = 10 * time.Second // messages fetched by a failed leader are redelivered after this time
	relayRetryDelay     = time.Second
	relayLookupInterval = 30 * time.Second // between checks for a missing consumer
)

// IsInStream reports whether m is the subscribers' copy of an MQTT publish of QoS 1 or 2. A NATS
// client may republish such a message with its header, and that message is not in the stream. The header
// size distinguishes the two: clients write a space after the colon, and the server does not.
func IsInStream(m *nats.Msg, headerBytes int) bool {
	if headerBytes != len("NATS/1.0\r\n"+mqttHeader+":1\r\n\r\n") || m.Reply != "" {
		return false
	}
	qos := m.Header.Get(mqttHeader)
	return qos == "1" || qos == "2"
}

// Prepare runs before an MQTT client is admitted. It ensures that the relay's consumer exists and, if
// permissions are enforced, claims the client ID.
func (h *Hooks) Prepare(client uint64, p auth.Principal) error {
	b := h.Current()
	if b == nil {
		return errNotStarted
	}
	found, err := b.Server.Connz(&server.ConnzOptions{CID: client})
	if err != nil || len(found.Conns) == 0 {
		return err
	}

	ctx, cancel := context.WithTimeout(b.Ctx, requestTimeout)
	defer cancel()
	if err := b.ensureMQTTConsumer(ctx); err != nil || !h.IsEnforced() {
		return err
	}
	return b.claimClientID(ctx, found.Conns[0].MQTTClient, p)
}

// ensureMQTTConsumer creates the MQTT stream and the relay's consumer if they are missing. Without a
// consumer, the stream would acknowledge messages and drop them.
func (b *Server) ensureMQTTConsumer(ctx context.Context) error {
	_, err := b.JetStream.Consumer(ctx, mqttStream, mqttConsumer)
	if b.IsMoving() { // a client would create new streams in their place
		return errs.New(errs.Unavailable, "the sessions and retained messages of MQTT are being moved into the cluster")
	}
	if !isConsumerMissing(err) {
		return err
	}

	_, err = b.JetStream.CreateStream(ctx, jetstream.StreamConfig{
		Name: mqttStream, Subjects: []string{MessagesPrefix + ">"}, Retention: jetstream.InterestPolicy, Replicas: b.Hooks.Replicas(),
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return err
	}
	_, err = b.JetStream.CreateOrUpdateConsumer(ctx, mqttStream, jetstream.ConsumerConfig{
		Durable: mqttConsumer, DeliverPolicy: jetstream.DeliverNewPolicy, AckWait: relayAckWait, MaxAckPending: relayMaxPending,
	})
	return err
}

// IsStream reports whether a stream holds state of MQTT.
func IsStream(info *jetstream.StreamInfo) bool {
	return IsStreamName(info.Config.Name)
}

// IsStreamName is IsStream for the name of a stream.
func IsStreamName(name string) bool { return strings.HasPrefix(name, "$MQTT_") }

func isConsumerMissing(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound)
}

// isMQTTFailure reports whether a log line is about an MQTT client, and has the given format and a cause. No
// client can produce such a line, because its text never gets into a format that has arguments.
func isMQTTFailure(line natsserver.LogLine, format string) bool {
	return (line.Kind == natsserver.MQTT || line.Kind == natsserver.MQTTWebSocket) && line.Format == format && line.Cause() != nil
}

// clientWithoutConsumer reports whether, according to a log line, a client's subscription failed during an
// election or a change of replicas. Clients take 0x80 as final, but subscribe again when they reconnect.
func clientWithoutConsumer(line natsserver.LogLine) bool {
	return isMQTTFailure(line, "Unable to add JetStream consumer for subscription on %q: err=%v") &&
		(strings.HasPrefix(line.Cause().Error(), "timeout after") ||
			server.IsNatsErr(line.Cause(), server.JSInsufficientResourcesErr, server.JSClusterNotAvailErr))
}

// WakeRelay says that a client has published to a topic with QoS 1 or 2.
func (h *Hooks) WakeRelay() { wake.Notify(h.published) }

// relay runs the relay while this node is the leader, even if only other nodes have an MQTT port.
func (h *Hooks) relay() {
	for h.Ctx.Err() == nil {
		isLeader, changed := h.Service.Leads()
		wait := relayLookupInterval
		if isLeader {
			if err := h.relayUntil(changed); !isConsumerMissing(err) {
				h.Log.Debug("nats: the MQTT relay stopped", "error", err)
				wait = relayRetryDelay
			}
		}

		timer := h.Clock.NewTimer(wait)
		select {
		case <-timer.C():
		case <-changed:
		case <-h.published:
		case <-h.Ctx.Done():
		}
		timer.Stop()
	}
}

// relayUntil reads the consumer until the leadership changes, the bridge closes or JetStream fails.
func (h *Hooks) relayUntil(changed <-chan struct{}) error {
	b := h.Current()
	if b == nil {
		return errNotStarted
	}
	consumer, err := b.JetStream.Consumer(b.Ctx, mqttStream, mqttConsumer)
	if err != nil {
		return err
	}

	for b.Ctx.Err() == nil {
		if wake.IsClosed(changed) {
			return nil
		}

		batch, err := fetchBatch(b.Ctx, consumer)
		b.relayBatch(batch)
		if err != nil {
			return err
		}
	}
	return b.Ctx.Err()
}

// fetchBatch waits a few seconds for a message, and returns it together with further messages that are
// already available.
func fetchBatch(ctx context.Context, consumer jetstream.Consumer) ([]jetstream.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	first, err := consumer.Next(jetstream.FetchContext(ctx))
	if errors.Is(err, nats.ErrTimeout) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	batch := []jetstream.Msg{first}
	more, err := consumer.FetchNoWait(relayBatchSize - 1)
	if err != nil {
		return batch, err
	}
	for m := range more.Messages() {
		batch = append(batch, m)
	}
	return batch, more.Error()
}

// relayedMessage is a message from the MQTT stream, together with the form in which its topic stores it.
type relayedMessage struct {
	jetstream.Msg
	converted  api.NewMessage
	deliveries uint64
}

func (b *Server) relayBatch(batch []jetstream.Msg) {
	byTopic := map[string][]relayedMessage{}
	caughtUp := false
	for _, m := range batch {
		meta, err := m.Metadata()
		if err != nil {
			continue // not a stream delivery
		}

		if !strings.HasPrefix(m.Subject(), MessagesPrefix) || m.Headers().Get(mqttHeader) == "" {
			_ = m.Ack() // a client directed a response into the stream (see package broker)
			continue
		}

		// The ID deduplicates redeliveries. It includes the timestamp because a recreated stream reuses
		// sequence numbers.
		id := fmt.Sprintf("mqtt-%d-%d", meta.Sequence.Stream, meta.Timestamp.UnixNano())
		subject := strings.TrimPrefix(m.Subject(), MessagesPrefix)
		topic := b.topicOf(subject)
		if topic == "" && !caughtUp { // this node may be behind, so catch up with a linearizable read
			if _, err := b.Hooks.Service.ListTopics(b.Ctx, &api.ListTopicsRequest{Page: operation.Page{Limit: 1}}); err != nil {
				_ = m.NakWithDelay(relayRetryDelay)
				continue
			}
			topic = b.topicOf(subject)
			caughtUp = true
		}

		converted := api.NewMessage{ID: id, Headers: b.Hooks.HeadersOf(m.Headers()), Content: api.Content{Data: m.Data()}}
		streams.Address(&converted, topic, subject)
		byTopic[topic] = append(byTopic[topic], relayedMessage{m, converted, meta.NumDelivered})
	}

	for topic, messages := range byTopic {
		b.relayToTopic(topic, messages)
	}
}

// relayToTopic stores messages, and bisects a rejected batch. It acknowledges the messages that the topic
// has stored or can never store. The rest are redelivered, as are messages whose acknowledgement is lost.
func (b *Server) relayToTopic(topic string, messages []relayedMessage) {
	err := b.storeRelayed(topic, messages)
	if half := len(messages) / 2; half > 0 && b.Hooks.IsRejection(err) {
		b.relayToTopic(topic, messages[:half])
		b.relayToTopic(topic, messages[half:])
		return
	}

	for _, m := range messages {
		switch {
		case err == nil || errs.Has(err, errs.NotFound):
			_ = m.Ack()
		case errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.Forbidden):
			b.Hooks.Log.Warn("nats: dropped an MQTT message that its topic rejected", "topic", topic, "key", m.converted.Key, "error", err)
			_ = m.Ack()
		default:
			_ = m.NakWithDelay(time.Duration(min(m.deliveries, 60)) * relayRetryDelay)
		}
	}
}

// storeRelayed publishes messages to a topic. It skips at-most-once topics and event logs, which NATS handles itself.
func (b *Server) storeRelayed(topic string, messages []relayedMessage) error {
	if !b.Hooks.Service.IsStored(topic) {
		// This node may be behind, so check again after a linearizable read.
		if _, err := b.Hooks.Service.GetTopic(b.Ctx, &api.GetTopicRequest{Topic: topic}); err != nil || !b.Hooks.Service.IsStored(topic) {
			return err
		}
	}

	req := &api.PublishRequest{Topic: topic}
	for _, m := range messages {
		req.Messages = append(req.Messages, m.converted)
	}
	_, err := b.Hooks.Service.PublishUnconfirmed(b.Ctx, req)
	return err
}

// topicOf returns the topic that receives a subject, or "" if there is none.
func (b *Server) topicOf(subject string) string {
	topic, _ := b.Hooks.Service.Streams().Topology().TopicOf(subject, "")
	return topic
}
