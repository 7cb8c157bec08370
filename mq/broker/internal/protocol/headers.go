package protocol

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/stored"
)

// LineBreaks replaces what would end a header or a status line.
var LineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// relayedValue sanitizes a client's header value before an internal connection sends it.
//
// The server publishes the trace of a message with the permissions of the sending connection, and
// internal connections may publish anywhere. So tracing is disabled here, as it is in a stream. Line
// breaks, which a message ID may contain, are replaced because they would start another header. Only the MQTT
// listener may say that a message comes from it.
func relayedValue(name, value string) string {
	if strings.EqualFold(name, server.MsgTraceDest) {
		return server.MsgTraceDestDisabled
	}
	if name == mqttlink.OriginHeader || name == mqttlink.StampHeader {
		return ""
	}
	return LineBreaks.Replace(value)
}

// RelayedHeader applies relayedValue to all values, in place.
func RelayedHeader(header nats.Header) nats.Header {
	for name, values := range header {
		for i := range values {
			values[i] = relayedValue(name, values[i])
		}
	}
	return header
}

// DecodeHeaders decodes a client's headers without their malformed lines. nats.go would drop all of them,
// while JetStream still finds Nats-Msg-Id. repaired is nil if the block is well-formed.
func DecodeHeaders(block []byte) (header nats.Header, repaired []byte) {
	header, err := nats.DecodeHeadersMsg(block)
	if err == nil && !bytes.Contains(block[:len(block)-1], []byte("\r\n\r\n")) { // an empty line hides the later ones
		return header, nil
	}

	repaired = []byte("NATS/1.0\r\n")
	for line := range bytes.Lines(block) {
		if bytes.IndexByte(line, ':') > 0 && !bytes.HasPrefix(line, []byte("NATS/")) {
			repaired = append(append(repaired, bytes.TrimRight(line, "\r\n")...), "\r\n"...)
		}
	}
	repaired = append(repaired, "\r\n"...)
	header, _ = nats.DecodeHeadersMsg(repaired) // every line has a name
	return header, repaired
}

// EncodeHeaders returns a message's headers in the NATS wire format, or nil if it has none. A producer's
// message ID is sent as Nats-Msg-Id, where JetStream clients expect it.
func EncodeHeaders(m *api.Message) []byte {
	var b []byte
	line := func(name, value string) {
		if b == nil {
			b = []byte("NATS/1.0\r\n")
		}
		b = append(append(b, name...), ": "...)
		b = append(append(b, relayedValue(name, value)...), "\r\n"...)
	}
	for _, h := range cloudevents.ToNATS(m.Headers, &m.Content) {
		if h.Name != stored.SubjectHeader {
			line(h.Name, h.Value)
		}
	}
	if m.UniqueID != "" && m.Headers.Get(HeaderID) == "" {
		line(HeaderID, m.UniqueID)
	}
	if b == nil {
		return nil
	}
	return append(b, "\r\n"...)
}

// Headers that JetStream interprets. Consumers receive them unchanged.
const (
	HeaderID     = "Nats-Msg-Id"
	HeaderTTL    = "Nats-TTL"
	HeaderStream = "Nats-Expected-Stream"
)

// HeadersOf returns the headers sorted by name, without the reserved ones.
func HeadersOf(headers nats.Header) (out api.Headers) {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if isReservedHeader(name) {
			continue
		}
		for _, value := range headers[name] {
			out = append(out, api.Header{Name: name, Value: value})
		}
	}
	return out
}

// isReservedHeader reports whether a consumer might trust a header as set by a server, such as the
// sender's identity. Such headers are removed from clients' messages.
func isReservedHeader(name string) bool {
	prefix, _, hasPrefix := strings.Cut(name, "-")
	return (hasPrefix && strings.EqualFold(prefix, "Nekoq")) || strings.EqualFold(name, "Nats-Request-Info")
}

// IsLoggedMQTTCopy reports whether the MQTT listener has stored m in its topic already.
func IsLoggedMQTTCopy(m *nats.Msg) bool {
	origin, applies := mqttlink.ParseOrigin(m.Header.Get(mqttlink.OriginHeader), m.Subject)
	return applies && origin.Logged
}

// WithoutStaleQoS removes MQTT's QoS from a message that a NATS client has passed on, if its subject has an escape.
// A queue's message with a QoS but no origin would reach MQTT with that escape in its topic.
func WithoutStaleQoS(headers api.Headers, subject string) api.Headers {
	if !strings.Contains(subject, "%") || mqtttopic.NameOf(subject) == mqtttopic.LiteralNameOf(subject) {
		return headers
	}
	return slices.DeleteFunc(headers, func(h api.Header) bool { return strings.EqualFold(h.Name, mqttlink.QoSHeader) })
}

// originLine also begins the line of mqttlink.StampHeader.
var originLine = []byte("\n" + mqttlink.OriginHeader)

// VoidMQTTOrigin renames those headers in a NATS client's message, in place. Otherwise a client that passes on a
// message with its headers would keep it from topics and from MQTT subscribers.
func VoidMQTTOrigin(headers []byte) {
	for i := bytes.Index(headers, originLine); i >= 0; i = bytes.Index(headers, originLine) {
		headers = headers[i:]
		copy(headers, "\nNekoq-Void")
	}
}
