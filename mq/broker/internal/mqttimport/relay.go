package mqttimport

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// nats-server has acknowledged MQTT publishes of QoS 1 and 2 once they were in an internal stream. A durable consumer
// of that stream marks those that are not in their topics yet, and the leader relays them there.
const (
	mqttStream     = "$MQTT_msgs"
	MessagesPrefix = "$MQTT.msgs."
	mqttHeader     = "Nmqtt-Pub" // its value is the QoS
	mqttConsumer   = "nekoq-topics"
)

const (
	relayBatchSize      = 256
	relayRetryDelay     = time.Second
	relayLookupInterval = 30 * time.Second // between checks for a missing consumer
)

// IsStream reports whether a stream holds state of MQTT.
func IsStream(info *jetstream.StreamInfo) bool {
	return IsStreamName(info.Config.Name)
}

// IsStreamName is IsStream for the name of a stream.
func IsStreamName(name string) bool { return strings.HasPrefix(name, "$MQTT_") }

func isConsumerMissing(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound)
}

// relay runs the relay while this node is the leader, even if only other nodes have an MQTT port.
func (i *Importer) relay() {
	for i.Ctx.Err() == nil {
		isLeader, changed := i.Service.Leads()
		wait := relayLookupInterval
		if isLeader {
			if err := i.relayUntil(changed); !isConsumerMissing(err) {
				i.Log.Debug("nats: the MQTT relay stopped", "error", err)
				wait = relayRetryDelay
			}
		}

		timer := i.Clock.NewTimer(wait)
		select {
		case <-timer.C():
		case <-changed:
		case <-i.relayWanted:
		case <-i.Ctx.Done():
		}
		timer.Stop()
	}
}

// relayUntil reads the consumer until the leadership changes, the bridge closes or JetStream fails.
func (i *Importer) relayUntil(changed <-chan struct{}) error {
	b := i.Current()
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
			if _, err := b.Importer.Service.ListTopics(b.Ctx, &api.ListTopicsRequest{Page: operation.Page{Limit: 1}}); err != nil {
				_ = m.NakWithDelay(relayRetryDelay)
				continue
			}
			topic = b.topicOf(subject)
			caughtUp = true
		}

		converted := api.NewMessage{ID: id, Headers: b.Importer.HeadersOf(m.Headers()), Content: api.Content{Data: m.Data()}}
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
	if half := len(messages) / 2; half > 0 && b.Importer.IsRejection(err) {
		b.relayToTopic(topic, messages[:half])
		b.relayToTopic(topic, messages[half:])
		return
	}

	for _, m := range messages {
		switch {
		case err == nil || errs.Has(err, errs.NotFound):
			_ = m.Ack()
		case errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.Forbidden):
			b.Importer.Log.Warn("nats: dropped an MQTT message that its topic rejected", "topic", topic, "key", m.converted.Key, "error", err)
			_ = m.Ack()
		default:
			_ = m.NakWithDelay(time.Duration(min(m.deliveries, 60)) * relayRetryDelay)
		}
	}
}

// storeRelayed publishes messages to a topic. It skips at-most-once topics and event logs, which NATS handles itself.
func (b *Server) storeRelayed(topic string, messages []relayedMessage) error {
	if !b.Importer.Service.IsStored(topic) {
		// This node may be behind, so check again after a linearizable read.
		if _, err := b.Importer.Service.GetTopic(b.Ctx, &api.GetTopicRequest{Topic: topic}); err != nil || !b.Importer.Service.IsStored(topic) {
			return err
		}
	}

	req := &api.PublishRequest{Topic: topic}
	for _, m := range messages {
		req.Messages = append(req.Messages, m.converted)
	}
	_, err := b.Importer.Service.PublishUnconfirmed(b.Ctx, req)
	return err
}

// topicOf returns the topic that receives a subject, or "" if there is none.
func (b *Server) topicOf(subject string) string {
	topic, _ := b.Importer.Service.Streams().Topology().TopicOf(subject, "")
	return topic
}
