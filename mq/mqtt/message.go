package mqtt

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// message is a message on its way from a publisher.
type message struct {
	mqtttable.Message
	subject string
	qos     uint8
	retain  bool
	expiry  uint32 // seconds; 0 for never

	addressed string // the result of subjectInUse, once address has run
	hasOrigin bool   // it has come through NATS or a queue with its exact topic
	streamID  string // the Nats-Msg-Id of its copy, if it is appended to a stream
	wasCopied bool   // an attempt to append it has taken the place of its copy, even if the stream is gone since
}

func messageOf(p *packet.Publish) *message {
	return &message{
		Message: mqtttable.Message{
			Topic:      p.Topic,
			Properties: p.Properties.Forwarded(),
			Payload:    p.Payload,
		},
		subject: mqtttopic.Subject(p.Topic),
		qos:     p.QoS,
		retain:  p.Retain,
		expiry:  p.Properties.Number(packet.MessageExpiry),
	}
}

// decodeMessage is the inverse of publication.
func decodeMessage(p *mqtttable.Publication) (*message, error) {
	m, err := record.Decode[mqtttable.Message](p.Message)
	return &message{
		Message: m,
		subject: mqtttopic.Subject(m.Topic),
		qos:     p.QoS,
		retain:  p.Retain,
		expiry:  p.Expiry,
	}, err
}

// publication returns the message as the log has it. The payload moves there, so that the packet can be freed.
func (m *message) publication() mqtttable.Publication {
	const lengthBytes = 3 * 4 // each field has its length before it
	size := len(m.Topic) + len(m.Properties) + len(m.Payload) + lengthBytes
	encoded := record.Append(make([]byte, 0, size), &m.Message)
	m.Payload = encoded[len(encoded)-len(m.Payload):] // it is the last field

	return mqtttable.Publication{
		Message: encoded,
		QoS:     m.qos,
		Retain:  m.retain,
		Expiry:  m.expiry,
	}
}

// propertiesFor returns the properties of a delivery.
func propertiesFor(forwarded packet.Properties, expiry uint32, subscriptionIDs []uint32) packet.Properties {
	all := slices.Clip(forwarded)
	if expiry > 0 {
		all = all.Append(packet.Property{ID: packet.MessageExpiry, Number: expiry})
	}
	for _, id := range subscriptionIDs {
		all = all.Append(packet.Property{ID: packet.SubscriptionID, Number: id})
	}
	return all
}

// afterWaiting returns the properties of a delivery with what is left of its expiry interval [MQTT-3.3.2-6].
func afterWaiting(properties packet.Properties, wait time.Duration) (changed packet.Properties, isExpired bool) {
	waited := uint32(wait / time.Second)
	expiry := properties.Number(packet.MessageExpiry)
	switch {
	case waited == 0 || expiry == 0:
		return properties, false
	case waited >= expiry:
		return nil, true
	}

	for property := range properties.All() {
		if property.ID == packet.MessageExpiry {
			property.Number = expiry - waited
		}
		changed = changed.Append(property)
	}
	return changed, false
}

// secondsUntil returns the expiry interval that is left of a deadline [MQTT-3.3.2-6], or 0 if there is none.
// It rounds up.
func secondsUntil(deadline, now uint64) uint32 {
	switch {
	case deadline == 0:
		return 0
	case deadline <= now: // 0 would mean that it never expires
		return 1
	}
	return uint32(min((deadline-now+999)/1000, math.MaxUint32))
}

// maxKeyBytes is the limit of NekoQ's topics.
const maxKeyBytes = 1024

// address directs p to NekoQ's topic that owns the subject now. It returns why that topic cannot take the message.
func (s *Service) address(p *mqtttable.Publish, m *message) error {
	m.addressed = s.subjectInUse(m.subject)
	p.Topic = mqtttable.TopicOf(s.topology(), m.addressed)
	p.Head = nil
	topic, _ := s.topology().GetTopic(p.Topic)

	// An event log stores the copy for NATS, so its limit applies to that.
	if topic.Log {
		out := copyOf(m, true /* logged */)
		if out == nil {
			return errs.New(errs.InvalidArgument,
				"event log %q cannot take a subject of %d bytes; shorten the topic to %d", p.Topic, len(m.addressed), maxSubjectBytes)
		}
		if err := s.checkDirect(p.Topic, m); err != nil {
			return err
		}
		return topic.CheckSize(p.Topic, out.Size()-len(out.Subject))
	}
	if !s.deps.MQ.IsStored(p.Topic) {
		return s.checkDirect(p.Topic, m)
	}

	// Any other topic gets the message from the applier.
	head, err := m.encodeHead(p.Topic)
	if err != nil {
		return err
	}
	if err := topic.CheckSize(p.Topic, len(head)+len(m.Payload)); err != nil {
		return err
	}
	p.Head = head
	return nil
}

// encodeHead returns the message as NekoQ's topic stores it, without the payload.
func (m *message) encodeHead(topic string) ([]byte, error) {
	root := mqtttopic.Subject(topic)
	subject := m.addressed
	if excess := len(strings.TrimPrefix(subject, root+".")) - maxKeyBytes; excess > 0 {
		subject = mqtttopic.Shorten(subject, excess)
	}

	headers := m.textHeaders()
	if m.needsOrigin(subject, headers) {
		origin := mqttlink.Origin{Topic: m.Topic, Properties: m.Properties}
		headers = append(headers, api.Header{Name: mqttlink.OriginHeader, Value: origin.Header()})
	}
	headers, err := cloudevents.OfNATS(headers, m.Payload)
	if err != nil {
		return nil, err
	}

	converted := api.NewMessage{Headers: headers}
	streams.Address(&converted, root, subject)
	if len(converted.Key) > maxKeyBytes {
		return nil, errs.New(errs.InvalidArgument,
			"topic %q cannot take the key %.60q; use up to %d bytes", topic, converted.Key, maxKeyBytes)
	}

	head := stored.Message{Key: converted.Key, TTL: uint64(m.expiry) * 1000}
	for _, h := range converted.Headers {
		head.Headers = append(head.Headers, stored.Header(h))
	}
	return stored.EncodeMessage(&head), nil
}

// needsOrigin reports whether the subject and the text headers would not give back the same topic and properties,
// whether or not the reader decodes percent signs.
func (m *message) needsOrigin(subject string, headers api.Headers) bool {
	losesProperties := len(m.Properties) > 0 && !bytes.Equal(propertiesOf(headers), m.Properties)
	return losesProperties || mqtttopic.NameOf(subject) != m.Topic || mqtttopic.LiteralNameOf(subject) != m.Topic
}

// checkDirect returns why a topic that is not stored cannot take a message.
func (s *Service) checkDirect(topic string, m *message) error {
	return s.deps.MQ.CheckDirect(topic, len(m.Properties)+len(m.Payload))
}

// textHeaders returns the headers that other protocols receive.
func (m *message) textHeaders() api.Headers {
	qos := api.Header{Name: mqttlink.QoSHeader, Value: strconv.Itoa(int(m.qos))}
	return append(headersOf(m.Properties), qos)
}

// foreignMessage returns a message from NATS or a queue as MQTT subscribers get it. logged says that they
// have got it from the log.
func foreignMessage(subject string, headers api.Headers, payload []byte) (m *message, logged bool) {
	m = &message{Message: mqtttable.Message{Payload: payload}, subject: subject}

	// The origin goes into packets unchanged, so it must be valid there.
	origin, applies := mqttlink.ParseOrigin(headers.Get(mqttlink.OriginHeader), subject)
	m.hasOrigin = applies && packet.IsText([]byte(origin.Topic)) && packet.AreOfMessage(origin.Properties)
	if !m.hasOrigin {
		m.Topic = mqtttopic.NameOf(subject)
		m.Properties = propertiesOf(headers)
		return m, false
	}

	properties := packet.Properties(origin.Properties)
	m.Topic = origin.Topic
	m.Properties = properties.Forwarded()
	m.expiry = properties.Number(packet.MessageExpiry)
	return m, origin.Logged
}

// hasCopy reports whether the messages of a subject go to NATS.
func hasCopy(subject string) bool {
	return len(subject) <= maxSubjectBytes && !mqtttopic.IsReserved(subject)
}

// copyOf returns the copy of a message for NATS, or nil if the message stays within MQTT.
func copyOf(m *message, logged bool) *nats.Msg {
	subject := cmp.Or(m.addressed, m.subject)
	if !hasCopy(subject) {
		return nil
	}
	if !logged && mqtttopic.LegacySubject(subject) != subject { // it depends on the cluster, so it needs address
		return nil
	}

	out := &nats.Msg{Subject: subject, Data: m.Payload, Header: nats.Header{}}
	for _, h := range m.textHeaders() {
		out.Header.Add(h.Name, h.Value)
	}
	origin := mqttlink.Origin{Topic: m.Topic, Logged: logged}
	if !logged {
		origin.Properties = propertiesFor(m.Properties, m.expiry, nil)
	}
	if logged || len(origin.Properties) > 0 || strings.Contains(subject, "%") {
		out.Header.Set(mqttlink.OriginHeader, origin.Header())
	}
	if m.streamID != "" {
		out.Header.Set(nats.MsgIdHdr, m.streamID)
	}
	return out
}

func checkTopic(topic string) error {
	if !mqtttopic.IsName(topic) { // [MQTT-3.3.2-2]
		return packet.InvalidTopic.Errorf("the topic %.60q is empty or has a wildcard; only subscriptions may use + and #", topic)
	}
	if err := mqtttopic.CheckSize(topic); err != nil {
		return packet.InvalidTopic.Errorf("%s", errs.From(err).Message)
	}
	return nil
}

// topicOf returns NekoQ's topic that owns a subject, or "".
func (s *Service) topicOf(subject string) string {
	return mqtttable.TopicOf(s.topology(), s.subjectInUse(subject))
}

// subjectInUse returns a subject as all nodes of this cluster and their appliers know it.
func (s *Service) subjectInUse(subject string) string {
	if legacy := mqtttopic.LegacySubject(subject); legacy != subject && s.hasLegacySubjects() {
		return legacy
	}
	return subject
}

func (s *Service) hasLegacySubjects() bool {
	isLegacy, err := replica.Read(context.Background(), s.deps.Replica, replica.Stale, func(view *state.View) bool {
		return mqtttable.HasLegacySubjects(view, view.ClusterVersion())
	})
	return err == nil && isLegacy
}

// withEscapes returns a copy of a NATS client's message with the topic "a%20b" instead of "a b". It returns nil
// unless the two can share their subject.
func (s *Service) withEscapes(m *message) *message {
	if m.hasOrigin || !strings.Contains(m.subject, "%") || !s.hasLegacySubjects() {
		return nil
	}

	literal := *m
	literal.Topic = mqtttopic.LiteralNameOf(m.subject)
	return &literal
}
