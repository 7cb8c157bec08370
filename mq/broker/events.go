package broker

import (
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
)

// MQTT 3.1.1 has no headers, and its subscribers get the same bytes as those of NATS. So a node with
// a port for MQTT sends CloudEvents in the JSON format, and turns them back for its other doors.

// headerEvent marks such a message. Its value is the subject, so that it counts no more when a client
// passes the message on to another one.
const headerEvent = "Nekoq-Event"

// encodeForTopic is natsMessage for what subscribers of a topic get.
func (d *Door) encodeForTopic(topic string, m *api.NewMessage) *nats.Msg {
	if d.deps.MQTT.Listen == "" || !cloudevents.IsEvent(m.Headers) || !d.deps.Service.IsTopic(topic) {
		return natsMessage(topic, m)
	}
	event := cloudevents.JSON(&api.Message{Headers: m.Headers, Content: m.Content})
	if len(event) == 0 || int64(len(event)) > d.deps.MaxPayload {
		return natsMessage(topic, m)
	}

	out := natsMessage(topic, m)
	out.Data = event
	out.Header.Del("Content-Type")
	out.Header.Set(cloudevents.ContentType, cloudevents.Type)
	out.Header.Set(headerEvent, out.Subject)
	return out
}

// decodeOfTopic gives headers and content as they were before encodeForTopic.
func decodeOfTopic(header nats.Header, data []byte) (api.Headers, api.Content) {
	headers := headersOf(header)
	if header.Get(headerEvent) == "" {
		return headers, api.ContentOf(data)
	}
	events, err := cloudevents.OfJSON(data, false)
	if err != nil {
		return headers, api.ContentOf(data)
	}

	others := slices.DeleteFunc(headers, func(h api.Header) bool {
		return strings.EqualFold(h.Name, cloudevents.ContentType) || events[0].Headers.Get(h.Name) != ""
	})
	return append(events[0].Headers, others...), api.ContentOf(events[0].Data)
}

// ShowEvent implements mq.Network.
func (d *Door) ShowEvent(topic string, m *api.NewMessage) {
	b := d.bridging()
	if b == nil || d.deps.MQTT.Listen == "" {
		return
	}

	out := d.encodeForTopic(topic, m)
	out.Reply = ""
	if isShownEvent(out) {
		_ = b.conn.PublishMsg(out) // subscribers get it at most once
	}
}

// isShownEvent tells the copy of an event that its topic has stored already.
func isShownEvent(m *nats.Msg) bool { return m.Reply == "" && m.Header.Get(headerEvent) == m.Subject }
