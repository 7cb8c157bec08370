package topology

import (
	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
)

// An auto-delete exchange goes with its last binding. A delayed one would take its waiting messages along, so it
// AwaitsDeletion until the last of them has left. A new declaration ends that, as if it had created the exchange.

// WaitingHook returns the number of messages that wait in a delayed exchange.
type WaitingHook func(tx *state.Tx, topic uint64) uint64

// WaitingMessages returns the number of messages that keep an exchange from being deleted as unused.
func WaitingMessages(tx *state.Tx, topic *Topic) uint64 {
	if !topic.IsDelayed() || !tx.AtLeastVersion(clusterversion.WaitingMessages) {
		return 0
	}
	return tx.Index(Index).(*topologyIndex).countWaiting(tx, topic.Number)
}

// ResumeAutoDelete deletes an exchange that AwaitsDeletion, unless it has bindings or messages again.
func ResumeAutoDelete(tx *state.Tx, name string) {
	if topic, _ := Of(tx).GetTopic(name); !topic.AwaitsDeletion {
		return
	}

	d := beginDeletion(tx)
	d.sources = []string{name}
	d.autoDelete()
}

// CancelAutoDelete keeps an exchange that AwaitsDeletion, and reports whether there is one.
func CancelAutoDelete(tx *state.Tx, name string) bool {
	topic, _ := Of(tx).GetTopic(name)
	if !topic.AwaitsDeletion {
		return false
	}

	topic.AwaitsDeletion = false
	tx.Put(Topics, []byte(name), record.Encode(&topic))
	return true
}

// autoDelete deletes the auto-delete exchanges among the sources that have no binding left. Their own sources
// lose a binding in turn.
func (d *deletion) autoDelete() {
	for ; len(d.sources) > 0; d.sources = d.sources[1:] {
		name := d.sources[0]
		topic, _ := Of(d.tx).GetTopic(name)
		if !topic.AsExchange().AutoDelete {
			continue
		}
		if allowed, _ := Of(d.tx).CheckExchangeDeletion(name, true /* ifUnused */); !allowed {
			continue
		}

		if WaitingMessages(d.tx, &topic) > 0 {
			topic.AwaitsDeletion = true
			d.tx.Put(Topics, []byte(name), record.Encode(&topic))
			continue
		}
		d.deleteTopic(name, topic.Number, true /* cascade */)
	}
}
