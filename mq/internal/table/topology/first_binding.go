package topology

import (
	"nekoq/internal/vhost"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A producer may start before its consumer has bound a queue. The topic would then confirm messages that it stores
// nowhere, so it rejects them until its first binding. After that, the bindings say which messages are wanted, and
// deleting the last one must not stop the producers.
//
// Only KindSetTopic marks a topic as NeverBound. An AMQP exchange and a JetStream stream follow their own protocols.

// AwaitsBinding reports whether a topic rejects publishes until it, or one of its alternates, gets its first binding.
// The retention of an alternate does not count, because only the topic of a publish retains the message.
func (t *Topology) AwaitsBinding(topic *Topic) bool {
	if topic.Level == AtMostOnce || topic.Keeps() {
		return false
	}

	// The chain ends, since a cycle of alternates needs an exchange.
	for topic != nil && topic.NeverBound {
		if topic.Alternate == "" {
			return true
		}
		topic = t.SharedTopic(topic.Alternate)
	}
	return false
}

// CheckBound rejects a publish to a topic that awaits its first binding.
func (t *Topology) CheckBound(name string, topic *Topic) error {
	if !t.AwaitsBinding(topic) {
		return nil
	}

	detail := errs.Detail{Field: "topic", Value: name}
	if topic.Alternate != "" {
		return errs.New(errs.NoBinding,
			"topic %q has never had a binding, nor has its alternate %q, so its messages would be lost; bind a queue to one of them with nekoq mq bind",
			name, topic.Alternate).With(detail)
	}
	return errs.New(errs.NoBinding,
		"topic %q has never had a binding, so its messages would be lost; bind a queue with nekoq mq bind %s QUEUE, or set keep_age or an alternate",
		name, vhost.Local(name)).With(detail)
}

// MarkBound records that a topic has got a binding. Its definition has not changed, so it keeps its revision.
func MarkBound(tx *state.Tx, name string) {
	topic, _ := Of(tx).GetTopic(name)
	if !topic.NeverBound {
		return
	}

	topic.NeverBound = false
	tx.Put(Topics, []byte(name), record.Encode(&topic))
}
