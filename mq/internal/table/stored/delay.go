package stored

import (
	"math"
	"slices"
	"strconv"

	"nekoq/mq/internal/content"
)

const delayHeader = "x-delay"

// Delay returns the milliseconds for which a delayed exchange holds the message, or 0.
func (m *Message) Delay() uint64 {
	value, ok := m.TypedHeaders().Get(delayHeader)
	if !ok || len(value.Data) > content.MaxShortString {
		return 0
	}
	if delay, err := strconv.ParseFloat(value.Text(), 64); err == nil && delay >= 1 && delay <= math.MaxUint32 {
		return uint64(delay)
	}
	return 0
}

// NegateDelay marks the delay as over, so that no exchange holds the message again. m must not share its
// headers or its Envelope.
func (m *Message) NegateDelay() {
	negated := content.Int(-int64(m.Delay()))
	if m.Delay() <= math.MaxInt32 { // pika reads 64 bits as unsigned, and cannot send them again
		negated = content.Value{Type: content.TypeInt32, Data: negated.Data[4:]}
	}
	if m.AMQP != nil {
		p := m.Properties()
		p[content.Headers] = p.Headers().Without(delayHeader).Append(delayHeader, negated)
		m.AMQP.Properties = p.Append(nil)
		return
	}
	m.Headers = slices.DeleteFunc(m.Headers, func(h Header) bool { return h.Name == delayHeader })
	m.Headers = append(m.Headers, Header{delayHeader, negated.Text()})
}
