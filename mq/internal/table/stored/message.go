package stored

import (
	"bytes"
	"slices"

	"github.com/zeebo/xxh3"

	"nekoq/services/record"
)

// Message is a message as its producer sent it.
type Message struct {
	Key      string // routing key, which bindings match
	UniqueID string // deduplicates publishes within the window of the topic or queue
	Reply    string // address for a reply
	Priority uint8
	TTL      uint64   // milliseconds; 0 selects the queue's TTL
	Headers  []Header // in an AMQP message, only those that AMQP consumers do not see; see TextHeaders
	Data     []byte
	AMQP     *Envelope // nil unless the message, or its original, is from an AMQP client or a dead-letter exchange
}

// MaxPriority is the highest priority outside AMQP.
const MaxPriority = 9

// extendedMessage takes the place of the priority, which is at most MaxPriority before clusterversion.AMQP. The
// real priority and an optional Envelope follow it.
const extendedMessage = 0xff

// Header is a message header. A name may occur several times.
type Header struct{ Name, Value string }

// EncodeMessage encodes a message. The Raft log and the state use the same encoding.
func EncodeMessage(m *Message) []byte {
	size := 24 + len(m.Key) + len(m.UniqueID) + len(m.Reply) + len(m.Data)
	for _, h := range m.Headers {
		size += 6 + len(h.Name) + len(h.Value)
	}
	if m.AMQP != nil {
		size += 16 + len(m.AMQP.Exchange) + len(m.AMQP.Properties)
	}

	b := make([]byte, 0, size)
	b = record.AppendBytes(b, m.Key)
	b = record.AppendBytes(b, m.UniqueID)
	b = record.AppendBytes(b, m.Reply)
	if m.AMQP != nil || m.Priority == extendedMessage {
		b = m.AMQP.append(append(b, extendedMessage, m.Priority))
	} else {
		b = append(b, m.Priority)
	}
	b = record.AppendUints(b, m.TTL, uint64(len(m.Headers)))
	for _, h := range m.Headers {
		b = record.AppendBytes(record.AppendBytes(b, h.Name), h.Value)
	}
	return append(b, m.Data...)
}

// DecodeMessage is the inverse of EncodeMessage. The message's Data and AMQP properties alias b.
func DecodeMessage(b []byte) (m Message, err error) {
	err = m.Decode(b)
	return m, err
}

// Decode overwrites m. It keeps the strings and headers that stay the same, so copies of m may share them.
func (m *Message) Decode(b []byte) error {
	r := record.NewReader(b)
	m.Key = r.StringLike(m.Key)
	m.UniqueID = string(r.Bytes())
	m.Reply = r.StringLike(m.Reply)
	m.Priority = r.Byte()
	m.AMQP = nil
	if m.Priority == extendedMessage {
		m.Priority = r.Byte()
		m.AMQP = readEnvelope(&r)
	}
	m.TTL = r.Uint()
	m.Headers = readHeaders(&r, m.Headers)
	m.Data = r.Rest()
	return r.Err("a message")
}

// readHeaders returns likely if it equals the headers that r has next. It never modifies likely.
func readHeaders(r *record.Reader, likely []Header) []Header {
	n := r.CountOf(2)
	if n == 0 {
		return nil
	}

	headers := likely
	shared := len(likely) == n
	if !shared {
		headers = make([]Header, n)
	}
	for i, old := range headers {
		if h := (Header{r.StringLike(old.Name), r.StringLike(old.Value)}); h != old {
			if shared {
				headers = slices.Clip(slices.Clone(headers))
				shared = false
			}
			headers[i] = h
		}
	}
	return headers
}

func (m *Message) HeaderValues(name string) (values []string) {
	for _, h := range m.TextHeaders() {
		if h.Name == name {
			values = append(values, h.Value)
		}
	}
	return values
}

// OrderingHash returns the hash of the message's ordering key, or 0 if it has none. by is the topic's OrderBy.
func (m *Message) OrderingHash(by string) uint64 {
	if by == "" {
		return 0
	}

	text := ""
	if by == "key" {
		text = m.Key
	} else if values := m.HeaderValues(by[min(len(by), len("header:")):]); len(values) > 0 {
		text = values[0]
	}
	if text == "" {
		return 0
	}
	return xxh3.HashString(text) | 1 // never 0, which means unordered
}

// SubjectHeader marks a message whose key is its whole subject, and has that subject as its value. It is
// needed for stream subjects that do not start with the stream's name.
const SubjectHeader = "Nekoq-Subject"

// Subject returns the NATS subject of a message of a topic.
func (m *Message) Subject(topic string) string {
	if m.Key == "" {
		return topic
	}
	if slices.Contains(m.Headers, Header{SubjectHeader, m.Key}) {
		return m.Key
	}
	return topic + "." + m.Key
}

// RoutesLike reports whether two messages agree in everything that bindings can match.
func (m *Message) RoutesLike(other *Message) bool {
	if m.Key != other.Key || !slices.Equal(m.Headers, other.Headers) {
		return false
	}
	if m.AMQP == nil || other.AMQP == nil {
		return m.AMQP == other.AMQP
	}
	return bytes.Equal(m.AMQP.Properties, other.AMQP.Properties) && slices.Equal(m.AMQP.BCC, other.AMQP.BCC)
}

// WireSizes returns the size of the headers in the NATS wire format, and the size with which JetStream
// counts the whole message toward max_bytes.
func (m *Message) WireSizes(topic string) (headers, stored uint64) {
	for _, h := range m.Headers {
		if h.Name != SubjectHeader {
			headers += uint64(len(h.Name) + len(": ") + len(h.Value) + len("\r\n"))
		}
	}
	if m.AMQP != nil {
		headers += uint64(len(m.AMQP.Properties))
	}

	const recordOverhead, headerOverhead = 30, 4
	if headers > 0 {
		headers += uint64(len("NATS/1.0\r\n\r\n"))
		stored = headerOverhead
	}
	return headers, stored + headers + uint64(recordOverhead+len(m.Subject(topic))+len(m.Data))
}

// HeaderBytes returns the size of the headers, which approximates the bytes that DecodeMessage copies.
func (m *Message) HeaderBytes() (n int) {
	if m.AMQP != nil {
		n = len(m.AMQP.Properties)
	}
	for _, h := range m.Headers {
		n += len(h.Name) + len(h.Value)
	}
	return n
}
