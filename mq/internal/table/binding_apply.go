package table

import (
	"iter"
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func applyBind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := readExisting[Topic](tx, Topics, []byte(b.Topic), "topic", b.Topic)
	if err != nil {
		return nil, err
	}
	if _, err := readExisting[Queue](tx, Queues, []byte(b.Queue), "queue", b.Queue); err != nil {
		return nil, err
	}
	if topic.Log {
		return nil, errs.New(errs.Conflict, "topic %q is an event log, which consumers read by position; queues cannot be bound to it", b.Topic).
			With(errs.Detail{Field: "topic", Value: b.Topic})
	}
	if row, bound := tx.Get(Bindings, b.key()); bound {
		return row, nil
	}
	return putBinding(tx, cmd, &b), nil
}

func applyUnbind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if listed := topology(tx).listedAs(&b); listed != nil {
		b = *listed
	}
	row, bound := tx.Get(Bindings, b.key())
	if !bound {
		return nil, errs.New(errs.NotFound,
			"queue %q is not bound to topic %q with key %q; GET /v1/mq/bindings lists the bindings", b.destination(), b.Topic, b.Pattern).
			With(errs.Detail{Field: "key", Value: b.Pattern})
	}

	removeBinding(tx, cmd, &b)
	return row, nil
}

// putBinding stores a new binding and returns its row.
func putBinding(tx *state.Tx, cmd *command.Command, b *Binding) []byte {
	b.stamp(tx, cmd)
	row := record.Encode(b)
	tx.Put(Bindings, b.key(), row)
	clearConsumerFilters(tx, cmd, b)
	emitBinding(tx, b, state.Created)
	return row
}

// removeBinding deletes an existing binding at a user's request.
func removeBinding(tx *state.Tx, cmd *command.Command, b *Binding) {
	tx.Delete(Bindings, b.key())
	clearConsumerFilters(tx, cmd, b)
	emitBinding(tx, b, state.Deleted)
	autoDeleteExchanges(tx, []string{b.Topic})
}

func emitBinding(tx *state.Tx, b *Binding, action string) {
	if b.ToTopic != "" {
		emitTopology(tx, "binding", b.Topic+" → topic "+b.ToTopic, action)
		return
	}
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, action, b.Queue)
}

// unbindQueue deletes the bindings of a queue, and the auto-delete exchanges that have no others.
func unbindQueue(tx *state.Tx, name string) {
	autoDeleteExchanges(tx, deleteBindings(tx, topology(tx).BindingsOfQueue(name)))
}

// deleteBindings deletes the bindings of a destination that is being deleted, and returns their sources.
func deleteBindings(tx *state.Tx, bindings iter.Seq[*Binding]) (sources []string) {
	for _, b := range slices.Collect(bindings) {
		tx.DeleteFound(Bindings, b.key())
		sources = append(sources, b.Topic)
	}
	return slices.Compact(sources)
}
