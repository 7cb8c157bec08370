package table

import (
	"github.com/zeebo/xxh3"

	"nekoq/services/record"
)

// Message is a message as its producer sent it.
type Message struct {
	Key      string // routing key, which bindings match
	UniqueID string // deduplicates publishes within the topic's window
	Reply    string // address for a reply
	Priority uint8
	TTL      uint64   // milliseconds; 0 selects the queue's TTL
	Headers  []Header // empty in an AMQP message; see TextHeaders
	Data     []byte
	AMQP     *Envelope // nil unless an AMQP client or a dead-letter exchange has published the message
}

// extendedMessage takes the place of the priority, which is at most MaxPriority before AMQPVersion. The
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
	r := record.NewReader(b)
	m.Key, m.UniqueID, m.Reply = string(r.Bytes()), string(r.Bytes()), string(r.Bytes())
	if m.Priority = r.Byte(); m.Priority == extendedMessage {
		m.Priority, m.AMQP = r.Byte(), readEnvelope(&r)
	}
	m.TTL = r.Uint()
	if n := r.CountOf(2); n > 0 {
		m.Headers = make([]Header, n)
		for i := range m.Headers {
			m.Headers[i] = Header{string(r.Bytes()), string(r.Bytes())}
		}
	}
	m.Data = r.Rest()
	return m, r.Err("a message")
}

func (m *Message) header(name string) (values []string) {
	for _, h := range m.TextHeaders() {
		if h.Name == name {
			values = append(values, h.Value)
		}
	}
	return values
}

// orderingHash returns the hash of the message's ordering key, or 0 if it has none. by is the topic's OrderBy.
func (m *Message) orderingHash(by string) uint64 {
	if by == "" {
		return 0
	}

	text := ""
	if by == "key" {
		text = m.Key
	} else if values := m.header(by[min(len(by), len("header:")):]); len(values) > 0 {
		text = values[0]
	}
	if text == "" {
		return 0
	}
	return xxh3.HashString(text) | 1 // never 0, which means unordered
}
