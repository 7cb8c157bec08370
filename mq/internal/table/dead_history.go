package table

import (
	"slices"

	"nekoq/mq/internal/content"
)

// The reasons in the header x-death (https://www.rabbitmq.com/docs/dlx).
const (
	reasonRejected      = "rejected"
	reasonExpired       = "expired"
	reasonMaxLength     = "maxlen"
	reasonDeliveryLimit = "delivery_limit"
)

// causeOfDeath returns the reason in x-death for the Reason of a dead letter, which a consumer may have worded.
func causeOfDeath(reason string, hold *Hold) string {
	retried := len(hold.History) > 0 && hold.History[len(hold.History)-1] == Attempt{hold.Since, hold.Member, reason}
	switch {
	case reason == reasonRejected || reason == reasonExpired || reason == reasonMaxLength:
		return reason
	case reason == "delivered too often" || hold.Final && retried:
		return reasonDeliveryLimit
	}
	return reasonRejected
}

// recordDeath returns the message for the dead-letter exchange, and its header x-death. The message loses its
// TTL, and a unique ID becomes only its message ID, so that it neither expires again nor counts as a duplicate.
func (f *forward) recordDeath(m *Message) (_ Message, history content.Value) {
	old := Envelope{Exchange: f.letter.Topic}
	if m.AMQP != nil {
		old = *m.AMQP
	}

	p := m.properties()
	history, _ = p.Headers().Get("x-death")
	history = addDeath(history, f.describeDeath(m.Key, &old, p[content.Expiration]))
	added := content.Table{}.Append("x-death", history)
	for _, prefix := range []string{"x-first-death-", "x-last-death-"} {
		if _, ok := p.Headers().Get(prefix + "queue"); !ok || prefix == "x-last-death-" {
			added = added.Append(prefix+"exchange", content.String(old.Exchange)).
				Append(prefix+"queue", content.String(f.queue)).
				Append(prefix+"reason", content.String(f.cause))
		}
	}

	var headers content.Table
	for name, value := range p.Headers().All() {
		if _, replaced := added.Get(string(name)); !replaced && (f.key == nil || string(name) != "CC") {
			headers = headers.Append(string(name), value)
		}
	}
	p[content.Headers], p[content.Expiration] = append(headers, added...), nil

	next := Message{Priority: m.Priority, Data: m.Data, AMQP: &Envelope{Exchange: f.exchange, Properties: p.Append(nil)}}
	if f.key != nil {
		next.Key = *f.key
	} else {
		next.Key, next.AMQP.CC, next.AMQP.BCC = m.Key, old.CC, old.BCC
	}
	if f.cause != reasonRejected {
		next.AMQP.DiedIn = append(slices.Clip(old.DiedIn), f.queue)
	}
	return next, history
}

// describeDeath returns an item of x-death.
func (f *forward) describeDeath(key string, e *Envelope, expiration []byte) content.Table {
	keys := []content.Value{content.String(key)}
	for _, key := range e.CC {
		keys = append(keys, content.String(key))
	}

	death := content.Table{}.
		Append("count", content.Int(1)).
		Append("reason", content.String(f.cause)).
		Append("queue", content.String(f.queue)).
		Append("time", content.Timestamp(f.letter.Time/1000)).
		Append("exchange", content.String(e.Exchange)).
		Append("routing-keys", content.Array(keys...))
	if expiration != nil {
		death = death.Append("original-expiration", content.String(string(expiration)))
	}
	return death
}

// addDeath puts a death at the front of a history, which a client may have written. If the history has one
// with the same queue and reason, that one moves to the front instead, and its count rises.
func addDeath(history content.Value, death content.Table) content.Value {
	queue, reason := stringField(death, "queue"), stringField(death, "reason")
	var others []content.Value
	for item := range history.Items() {
		switch earlier, ok := item.AsTable(); {
		case !ok:
		case stringField(earlier, "queue") == queue && stringField(earlier, "reason") == reason:
			field, _ := earlier.Get("count")
			count, _ := field.AsInt()
			death = earlier.With("count", content.Int(max(count, 1)+1))
		default:
			others = append(others, item)
		}
	}
	return content.Array(slices.Insert(others, 0, content.Nested(death))...)
}

func stringField(t content.Table, name string) string {
	value, _ := t.Get(name)
	text, _ := value.AsString()
	return text
}
