package mqtt

import (
	"bytes"
	"slices"
	"strconv"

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
)

// message is a message on its way from a publisher.
type message struct {
	mqtttable.Message
	subject string
	qos     uint8
	retain  bool
	expiry  uint32 // seconds; 0 for never
}

func messageOf(p *packet.Publish) *message {
	return &message{
		Message: mqtttable.Message{Topic: p.Topic, Properties: p.Properties.Forwarded(), Payload: p.Payload},
		subject: mqtttopic.Subject(p.Topic), qos: p.QoS, retain: p.Retain, expiry: p.Properties.Number(packet.MessageExpiry),
	}
}

// decodeMessage is the inverse of publication.
func decodeMessage(p *mqtttable.Publication) (*message, error) {
	m, err := record.Decode[mqtttable.Message](p.Message)
	return &message{Message: m, subject: mqtttopic.Subject(m.Topic), qos: p.QoS, retain: p.Retain, expiry: p.Expiry}, err
}

// publication returns the message as the log has it. The payload moves there, so that the packet can be freed.
func (m *message) publication() mqtttable.Publication {
	encoded := record.Append(make([]byte, 0, len(m.Topic)+len(m.Properties)+len(m.Payload)+12), &m.Message)
	m.Payload = encoded[len(encoded)-len(m.Payload):]
	return mqtttable.Publication{Message: encoded, QoS: m.qos, Retain: m.retain, Expiry: m.expiry}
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

// secondsUntil returns the expiry interval that is left of a deadline, or 0 if there is none.
func secondsUntil(deadline, now uint64) uint32 {
	if deadline == 0 {
		return 0
	}
	return uint32(max((deadline-min(deadline, now)+999)/1000, 1))
}

// maxKeyBytes is the limit of NekoQ's topics.
const maxKeyBytes = 1024

// address directs p to NekoQ's topic that owns the subject now. It returns why that topic cannot take the message.
func (s *Service) address(p *mqtttable.Publish, m *message) error {
	p.Topic = s.topicOf(m.subject)
	p.Head = nil
	topic, _ := s.topology().GetTopic(p.Topic)
	if topic.Log {
		if out := copyOf(m, true /* logged */); out != nil {
			if err := s.checkDirect(p.Topic, m); err != nil {
				return err
			}
			return topic.CheckSize(p.Topic, out.Size()-len(out.Subject))
		}
	}
	if !s.deps.MQ.IsStored(p.Topic) {
		return s.checkDirect(p.Topic, m)
	}

	headers := m.textHeaders()
	if (len(m.Properties) > 0 && !bytes.Equal(propertiesOf(headers), m.Properties)) || mqtttopic.NameOf(m.subject) != m.Topic {
		origin := mqttlink.Origin{Topic: m.Topic, Properties: m.Properties}
		headers = append(headers, api.Header{Name: mqttlink.OriginHeader, Value: origin.Header()})
	}
	headers, err := cloudevents.OfNATS(headers, m.Payload)
	if err != nil {
		return err
	}

	converted := api.NewMessage{Headers: headers}
	streams.Address(&converted, p.Topic, m.subject)
	if len(converted.Key) > maxKeyBytes || !streams.IsSubjectKey(converted.Key) {
		return errs.New(errs.InvalidArgument, "topic %q cannot take the key %.60q; use up to %d bytes, without * and >", p.Topic, converted.Key, maxKeyBytes)
	}
	head := stored.Message{Key: converted.Key, TTL: uint64(m.expiry) * 1000}
	for _, h := range converted.Headers {
		head.Headers = append(head.Headers, stored.Header(h))
	}

	encoded := stored.EncodeMessage(&head)
	if err := topic.CheckSize(p.Topic, len(encoded)+len(m.Payload)); err != nil {
		return err
	}
	p.Head = encoded
	return nil
}

// checkDirect returns why a topic that is not stored cannot take a message.
func (s *Service) checkDirect(topic string, m *message) error {
	return s.deps.MQ.CheckDirect(topic, len(m.Properties)+len(m.Payload))
}

// textHeaders returns the headers that other protocols receive.
func (m *message) textHeaders() api.Headers {
	return append(headersOf(m.Properties), api.Header{Name: mqttlink.QoSHeader, Value: strconv.Itoa(int(m.qos))})
}

// foreignMessage returns a message from NATS or a queue as MQTT subscribers get it. logged says that they
// have got it from the log.
func foreignMessage(subject string, headers api.Headers, payload []byte) (m *message, logged bool) {
	m = &message{Message: mqtttable.Message{Payload: payload}, subject: subject}
	origin, applies := mqttlink.ParseOrigin(headers.Get(mqttlink.OriginHeader), subject)
	if !applies || !packet.IsText([]byte(origin.Topic)) || !packet.AreOfMessage(origin.Properties) {
		m.Topic, m.Properties = mqtttopic.NameOf(subject), propertiesOf(headers)
		return m, false
	}

	properties := packet.Properties(origin.Properties)
	m.Topic, m.Properties, m.expiry = origin.Topic, properties.Forwarded(), properties.Number(packet.MessageExpiry)
	return m, origin.Logged
}
