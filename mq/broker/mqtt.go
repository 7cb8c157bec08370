package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// nats-server acknowledges an MQTT publish of QoS 1 or 2 when a stream of its own has it. That stream
// keeps a message until all its consumers have acknowledged it. So the door has a durable consumer
// there, and the leader relays from it into the topics. The copy that subscribers get at once is
// passed over.
//
// Stream, subjects and header are no promise of nats-server: the tests in mqtt_test.go tell when a
// new version changes them.
const (
	mqttStream   = "$MQTT_msgs"
	mqttPrefix   = "$MQTT.msgs."
	mqttHeader   = "Nmqtt-Pub" // its value is the QoS
	mqttConsumer = "nekoq-topics"
)

const (
	relayAtOnce  = 256
	relayPending = 10_000           // refused messages that may wait before they hold up all others
	relayAckWait = 10 * time.Second // after it, what a dead leader had taken comes again
	relayRetry   = time.Second
	relayLookup  = 30 * time.Second // between two looks for a consumer that is not there
)

// isInMQTTStream tells the copy of an MQTT publish of QoS 1 or 2. A NATS client may pass such a message on
// with its header, and that is in no stream. Clients write a space after the colon, and the server does not.
func isInMQTTStream(m *nats.Msg, headerBytes int) bool {
	if headerBytes != len("NATS/1.0\r\n"+mqttHeader+":1\r\n\r\n") || m.Reply != "" {
		return false
	}
	qos := m.Header.Get(mqttHeader)
	return qos == "1" || qos == "2"
}

// prepareForMQTT does what has to be done before a client of MQTT is let in.
func (d *Door) prepareForMQTT(client uint64, p auth.Principal) error {
	if d.deps.MQTT.Listen == "" && d.deps.WebSocket.Listen == "" {
		return nil
	}
	b := d.currentBridge()
	if b == nil {
		return errNotStarted
	}
	found, err := b.server.Connz(&server.ConnzOptions{CID: client})
	if err != nil || len(found.Conns) == 0 || found.Conns[0].Type != "mqtt" {
		return err
	}

	ctx, cancel := context.WithTimeout(b.ctx, streamTimeout/2)
	defer cancel()
	if err := b.makeMQTTConsumer(ctx); err != nil || !d.access.isEnforced() {
		return err
	}
	return b.claimClientID(ctx, found.Conns[0].MQTTClient, p)
}

// makeMQTTConsumer makes the consumer, if it is missing. Without one the stream would acknowledge
// messages and drop them.
func (b *bridge) makeMQTTConsumer(ctx context.Context) error {
	_, err := b.js.Consumer(ctx, mqttStream, mqttConsumer)
	if !isConsumerMissing(err) {
		return err
	}

	_, err = b.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: mqttStream, Subjects: []string{mqttPrefix + ">"}, Retention: jetstream.InterestPolicy, Replicas: b.broker.replicas(),
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return err
	}
	_, err = b.js.CreateOrUpdateConsumer(ctx, mqttStream, jetstream.ConsumerConfig{
		Durable: mqttConsumer, DeliverPolicy: jetstream.DeliverNewPolicy, AckWait: relayAckWait, MaxAckPending: relayPending,
	})
	return err
}

func isConsumerMissing(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound)
}

func (d *Door) wakeMQTTRelay() {
	select {
	case d.mqttSeen <- struct{}{}:
	default:
	}
}

// relayMQTT relays while this node leads, also if only other nodes have a port for MQTT.
func (d *Door) relayMQTT() {
	for d.ctx.Err() == nil {
		leads, changed := d.deps.Service.Leads()
		wait := relayLookup
		if leads {
			if err := d.relayUntil(changed); !isConsumerMissing(err) {
				d.log.Debug("nats: the MQTT relay stopped", "error", err)
				wait = relayRetry
			}
		}

		again := d.deps.Clock.NewTimer(wait)
		select {
		case <-again.C():
		case <-changed:
		case <-d.mqttSeen:
		case <-d.ctx.Done():
		}
		again.Stop()
	}
}

// relayUntil reads the consumer until the leadership changes, the bridge closes or JetStream fails.
func (d *Door) relayUntil(changed <-chan struct{}) error {
	b := d.currentBridge()
	if b == nil {
		return errNotStarted
	}
	consumer, err := b.js.Consumer(b.ctx, mqttStream, mqttConsumer)
	if err != nil {
		return err
	}

	for b.ctx.Err() == nil {
		select {
		case <-changed:
			return nil
		default:
		}

		batch, err := fetchWaiting(b.ctx, consumer)
		b.relayBatch(batch)
		if err != nil {
			return err
		}
	}
	return b.ctx.Err()
}

// fetchWaiting waits some seconds for a message, and gives it with those that are behind it.
func fetchWaiting(ctx context.Context, consumer jetstream.Consumer) ([]jetstream.Msg, error) {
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
	more, err := consumer.FetchNoWait(relayAtOnce - 1)
	if err != nil {
		return batch, err
	}
	for m := range more.Messages() {
		batch = append(batch, m)
	}
	return batch, more.Error()
}

// relayedMessage is a message of the stream with what its topic gets.
type relayedMessage struct {
	jetstream.Msg
	forTopic   api.NewMessage
	deliveries uint64
}

func (b *bridge) relayBatch(batch []jetstream.Msg) {
	byTopic, caughtUp := map[string][]relayedMessage{}, false
	for _, m := range batch {
		place, err := m.Metadata()
		if err != nil {
			continue // it is not from the stream
		}

		if !strings.HasPrefix(m.Subject(), mqttPrefix) || m.Headers().Get(mqttHeader) == "" {
			_ = m.Ack() // a client had an answer sent into the stream (answers.go)
			continue
		}

		// With this id a message that comes twice is stored once. The time tells a stream that was made anew.
		id := fmt.Sprintf("mqtt-%d-%d", place.Sequence.Stream, place.Timestamp.UnixNano())
		subject := strings.TrimPrefix(m.Subject(), mqttPrefix)
		topic := b.topicOf(subject)
		if topic == "" && !caughtUp { // this node may be behind; after a linearizable read it is not
			if _, err := b.service.ListTopics(b.ctx, &api.ListTopicsRequest{Page: operation.Page{Limit: 1}}); err != nil {
				_ = m.NakWithDelay(relayRetry)
				continue
			}
			topic, caughtUp = b.topicOf(subject), true
		}

		forTopic := api.NewMessage{ID: id, Headers: headersOf(m.Headers()), Content: api.Content{Data: m.Data()}}
		streams.Address(&forTopic, topic, subject)
		byTopic[topic] = append(byTopic[topic], relayedMessage{m, forTopic, place.NumDelivered})
	}

	for topic, messages := range byTopic {
		b.relayToTopic(topic, messages)
	}
}

// relayToTopic acknowledges what the topic has stored or can never store. The rest comes again, as it
// does when an acknowledgement is lost.
func (b *bridge) relayToTopic(topic string, messages []relayedMessage) {
	err := b.storeRelayed(topic, messages)
	if half := len(messages) / 2; half > 0 && isRejection(err) {
		b.relayToTopic(topic, messages[:half])
		b.relayToTopic(topic, messages[half:])
		return
	}

	for _, m := range messages {
		switch {
		case err == nil || errs.Has(err, errs.NotFound):
			_ = m.Ack()
		case errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.Forbidden):
			b.broker.log.Warn("nats: dropped an MQTT message that its topic rejected", "topic", topic, "key", m.forTopic.Key, "error", err)
			_ = m.Ack()
		default:
			_ = m.NakWithDelay(time.Duration(min(m.deliveries, 60)) * relayRetry)
		}
	}
}

// storeRelayed does nothing for topics that NATS alone carries or keeps.
func (b *bridge) storeRelayed(topic string, messages []relayedMessage) error {
	if !b.service.IsStored(topic) {
		// This node may be behind. After a linearizable read it is not.
		if _, err := b.service.GetTopic(b.ctx, &api.GetTopicRequest{Topic: topic}); err != nil || !b.service.IsStored(topic) {
			return err
		}
	}

	r := &api.PublishRequest{Topic: topic}
	for _, m := range messages {
		r.Messages = append(r.Messages, m.forTopic)
	}
	_, err := b.service.Publish(b.ctx, r)
	return err
}
