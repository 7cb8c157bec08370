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

// AwaitsBinding reports whether the topic rejects publishes until its first binding.
func (t *Topic) AwaitsBinding() bool {
	return t.NeverBound && t.Level != AtMostOnce && !t.Keeps() && t.Alternate == ""
}

// CheckBound rejects a publish to a topic that awaits its first binding.
func (t *Topic) CheckBound(name string) error {
	if !t.AwaitsBinding() {
		return nil
	}
	return errs.New(errs.NoBinding,
		"topic %q has never had a binding, so its messages would be lost; bind a queue with nekoq mq bind %s QUEUE, or set keep_age or an alternate",
		name, vhost.Local(name)).
		With(errs.Detail{Field: "topic", Value: name})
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
