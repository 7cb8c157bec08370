package protocol

import (
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/mqtttopic"
)

// MQTT 3.1.1 has no headers, and its subscribers get the same payload as NATS subscribers. A node with an
// MQTT port therefore sends CloudEvents in the structured JSON format, and converts them back for its
// other listeners.

// headerEvent marks a message that was converted to that format. Its value is the subject, so that the
// mark no longer matches if a client republishes the message on another subject.
const headerEvent = "Nekoq-Event"

// TopicEncoder converts messages for the subscribers of topics.
type TopicEncoder struct {
	Service    *mq.Service
	MaxPayload int64
	ForMQTT    bool // this node has an MQTT port
}

// Encode converts m into the NATS message that the subscribers of a topic receive. Its subject starts with root.
func (e *TopicEncoder) Encode(root string, m *api.NewMessage) *nats.Msg {
	bound := *m
	bound.Headers = cloudevents.ToNATS(m.Headers, &m.Content)
	out := NATSMessage(root, &bound)
	if !e.ForMQTT || !cloudevents.IsEvent(m.Headers) || !e.Service.IsTopic(mqtttopic.NameOf(root)) {
		return out
	}
	event := cloudevents.JSON(&api.Message{Headers: m.Headers, Content: m.Content})
	if int64(len(event)) > e.MaxPayload {
		return out
	}

	out.Data = event
	maps.DeleteFunc(out.Header, func(name string, _ []string) bool { return strings.EqualFold(name, cloudevents.ContentType) })
	out.Header.Set(cloudevents.ContentType, cloudevents.Type)
	out.Header.Set(headerEvent, out.Subject)
	return out
}

// DecodeFromTopic reverses TopicEncoder.Encode, and returns the original headers and content.
func DecodeFromTopic(header nats.Header, data []byte) (api.Headers, api.Content) {
	headers := HeadersWithTypes(header)
	if header.Get(headerEvent) == "" {
		return headers, api.ContentOf(data)
	}
	events, err := cloudevents.OfJSON(data, false)
	if err != nil {
		return headers, api.ContentOf(data)
	}

	others := slices.DeleteFunc(headers, cloudevents.IsEventHeader)
	return append(events[0].Headers, others...), api.ContentOf(events[0].Data)
}

// HeadersWithTypes is like HeadersOf, but keeps the header with the types of an event's attributes and data.
func HeadersWithTypes(header nats.Header) api.Headers {
	headers := HeadersOf(header)
	if types := header.Get(cloudevents.TypesHeader); types != "" && cloudevents.IsEvent(headers) {
		return append(headers, api.Header{Name: cloudevents.TypesHeader, Value: types})
	}
	return headers
}

// IsStoredEventCopy reports whether m is the copy that ShowEvent sends to subscribers after the topic has
// stored the event.
func IsStoredEventCopy(m *nats.Msg) bool {
	return m.Reply == "" && m.Header.Get(headerEvent) == m.Subject
}

// NATSMessage converts m into a NATS message with the subject root, or root.key if m has a key.
func NATSMessage(root string, m *api.NewMessage) *nats.Msg {
	out := &nats.Msg{Subject: root, Reply: m.ReplyTo, Data: m.Bytes()}
	if m.Key != "" {
		out.Subject += "." + m.Key
	}
	if len(m.Headers) > 0 || m.ID != "" {
		out.Header = nats.Header{}
	}
	for _, h := range m.Headers {
		out.Header[h.Name] = append(out.Header[h.Name], relayedValue(h.Name, h.Value))
	}
	if m.ID != "" && out.Header[HeaderID] == nil {
		out.Header[HeaderID] = []string{relayedValue(HeaderID, m.ID)}
	}
	return out
}
