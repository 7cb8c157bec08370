package stored

import (
	"slices"
	"strconv"

	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/services/errs"
	"nekoq/services/record"
)

const (
	// maxCopyKeys limits the routing keys in each of the headers CC and BCC.
	maxCopyKeys = 128
	// maxExpiration is RabbitMQ's limit of ten years, in milliseconds.
	maxExpiration = 315_360_000_000
)

// Envelope is the part of a message that only AMQP has.
type Envelope struct {
	Exchange   string   // the stored name of the exchange to which the message was published
	Properties []byte   // flags and properties as in a content header, without the header BCC
	Expires    bool     // Message.TTL applies even if it is 0
	CC, BCC    []string // additional routing keys

	// DiedIn lists the queues in which the message has died since a client last published or rejected it. It must
	// not return to them, or it would circulate forever. Clients copy x-death, so that header cannot tell.
	DiedIn []string

	text []Header // caches TextHeaders
}

// append encodes e, which may be nil.
func (e *Envelope) append(b []byte) []byte {
	b = record.AppendBool(b, e != nil)
	if e == nil {
		return b
	}

	b = record.AppendBytes(record.AppendBytes(b, e.Exchange), e.Properties)
	b = record.AppendBool(b, e.Expires)
	for _, list := range [][]string{e.CC, e.BCC, e.DiedIn} {
		b = record.AppendUints(b, uint64(len(list)))
		for _, item := range list {
			b = record.AppendBytes(b, item)
		}
	}
	return b
}

func readEnvelope(r *record.Reader) *Envelope {
	if !r.Bool() {
		return nil
	}

	e := &Envelope{Exchange: string(r.Bytes()), Properties: r.Bytes(), Expires: r.Bool()}
	for _, list := range []*[]string{&e.CC, &e.BCC, &e.DiedIn} {
		for range r.Count() {
			*list = append(*list, string(r.Bytes()))
		}
	}
	return e
}

// NewAMQPMessage validates a basic.publish and returns its message, which aliases properties and body.
// The texts of its errors start like RabbitMQ's.
func NewAMQPMessage(exchange, key string, properties, body []byte) (Message, error) {
	p, err := content.ParseProperties(properties)
	if err == nil {
		err = p.Headers().Validate()
	}
	if err != nil {
		return Message{}, errMalformedProperties(err)
	}

	e := &Envelope{Exchange: exchange, Properties: properties, Expires: p[content.Expiration] != nil}
	m := Message{Key: key, Data: body, AMQP: e}
	if priority := p[content.Priority]; priority != nil {
		m.Priority = priority[0]
	}
	if e.Expires {
		ttl, err := strconv.ParseInt(string(p[content.Expiration]), 10, 64)
		if err != nil || ttl < 0 || ttl > maxExpiration {
			return Message{}, errs.New(errs.InvalidArgument,
				"invalid expiration '%s': expected 0 to %d milliseconds", p[content.Expiration], int64(maxExpiration))
		}
		m.TTL = uint64(ttl)
	}

	if e.CC, err = copyKeys(p.Headers(), "CC"); err != nil {
		return Message{}, err
	}
	if e.BCC, err = copyKeys(p.Headers(), "BCC"); err != nil {
		return Message{}, err
	}
	if _, ok := p.Headers().Get("BCC"); ok {
		p[content.Headers] = p.Headers().Without("BCC")
		e.Properties = p.Append(nil)
	}
	return m, nil
}

func errMalformedProperties(cause error) error {
	return errs.New(errs.InvalidArgument, "invalid message: malformed properties: %v", cause)
}

// copyKeys returns the routing keys in the header CC or BCC. Like RabbitMQ, it skips items that are not strings.
func copyKeys(headers content.Table, name string) (keys []string, _ error) {
	value, ok := headers.Get(name)
	if !ok {
		return nil, nil
	}
	if value.Type != content.TypeArray {
		return nil, errs.New(errs.InvalidArgument, "invalid message: {unacceptable_type_in_header,%q}: expected an array of strings", name)
	}

	for item := range value.Items() {
		key, ok := item.AsString()
		switch {
		case !ok:
			continue
		case len(key) > content.MaxShortString:
			return nil, errs.New(errs.InvalidArgument,
				"invalid message: a routing key in the header %s has %d bytes, over the limit of %d", name, len(key), content.MaxShortString)
		case len(keys) == maxCopyKeys:
			return nil, errs.New(errs.InvalidArgument,
				"invalid message: the header %s has more than %d routing keys; publish several messages", name, maxCopyKeys)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// RoutingKeys returns Key, followed by the keys from the headers CC and BCC of an AMQP message.
func (m *Message) RoutingKeys() []string {
	if m.AMQP == nil {
		return []string{m.Key}
	}
	return slices.Concat([]string{m.Key}, m.AMQP.CC, m.AMQP.BCC)
}

// ToAMQP returns what an AMQP consumer receives besides Data. topic is the Topic of the message's Entry.
func (m *Message) ToAMQP(topic string) (exchange, key string, properties []byte) {
	if m.AMQP != nil {
		return vhost.Local(m.AMQP.Exchange), shortKey(m.Key), m.AMQP.Properties
	}
	p := m.Properties()
	return vhost.Local(topic), shortKey(m.Key), p.Append(nil)
}

// TypedHeaders returns the headers that an AMQP consumer receives.
func (m *Message) TypedHeaders() content.Table {
	p := m.Properties()
	return p.Headers()
}

func (m *Message) Properties() content.Properties {
	if m.AMQP == nil {
		return m.deriveProperties()
	}
	p, _ := content.ParseProperties(m.AMQP.Properties) // NewAMQPMessage has validated them
	return p
}
