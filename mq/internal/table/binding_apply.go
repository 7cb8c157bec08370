package table

import (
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

	b.stamp(tx, cmd)
	row := record.Encode(&b)
	tx.Put(Bindings, b.key(), row)
	clearConsumerFilters(tx, cmd, &b)
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Created, b.Queue)
	return row, nil
}

func applyUnbind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	row, bound := tx.Get(Bindings, b.key())
	if !bound {
		return nil, errs.New(errs.NotFound,
			"queue %q is not bound to topic %q with key %q; GET /v1/mq/bindings lists the bindings", b.Queue, b.Topic, b.Pattern).
			With(errs.Detail{Field: "key", Value: b.Pattern})
	}

	tx.Delete(Bindings, b.key())
	clearConsumerFilters(tx, cmd, &b)
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Deleted, b.Queue)
	return row, nil
}
