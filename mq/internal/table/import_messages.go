package table

import (
	"math"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ImportMessages is the payload of KindImportMessages, which appends all its messages to one queue, or none.
// RabbitMQ has routed them already. Unlike a publish, it never evicts a message to make room.
type ImportMessages struct {
	Fence    migrationtable.Fence
	Queue    string
	Messages [][]byte // results of NewAMQPMessage, encoded by EncodeMessage
}

// Fields defines the stored encoding.
func (p *ImportMessages) Fields(c *record.Codec) {
	p.Fence.Fields(c)
	c.String(&p.Queue)
	record.List(c, &p.Messages, (*record.Codec).Bytes)
}

func applyImportMessages(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[ImportMessages](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if repeat, err := p.Fence.Check(tx); repeat || err != nil {
		return nil, err
	}
	queue, _ := topology(tx).GetQueue(p.Queue)
	if !queue.Imported {
		return nil, notFound("imported queue", p.Queue)
	}

	if err := appendRouted(tx, p.Queue, p.Messages, uint64(cmd.Time)/1e6); err != nil {
		return nil, err
	}
	p.Fence.Commit(tx)
	return nil, nil
}

// appendRouted appends AMQP messages to a declared queue without routing them. It stores all or none, and
// evicts nothing.
func appendRouted(tx *state.Tx, queue string, messages [][]byte, wall uint64) error {
	t := beginTransfer(tx, wall)
	t.atomic = true
	plan, err := t.planFor(DefaultExchange)
	if err != nil {
		return err
	}

	targets, room := t.findTargets([]string{queue}), RoomOf(tx, t.topo, queue)
	for _, encoded := range messages {
		m := routedMessage{bytes: encoded, targets: targets}
		if m.message, err = DecodeMessage(encoded); err != nil || m.message.AMQP == nil {
			return errs.New(errs.InvalidArgument, "invalid message: it is not encoded as an AMQP message")
		}
		if !room.take(&m) {
			return errs.New(errs.QuotaExceeded, "queue %q has no room for %d more messages; consume some", queue, len(messages))
		}

		m.topic, m.id, t.next = m.message.AMQP.Exchange, t.next, t.next.Next()
		t.cost += len(encoded) + len(targets)*(targetCost+len(m.topic))
		if _, err := t.admit(plan, &m); err != nil {
			return err
		}
	}

	t.store()
	t.finish()
	return nil
}

// Room is what fits into every group of a queue. Unacknowledged messages count, because they may return.
type Room struct{ Messages, Bytes, DataBytes uint64 }

// RoomOf returns the room in a declared queue.
func RoomOf(r state.Reader, t *Topology, name string) Room {
	queue, _ := t.GetQueue(name)
	room := Room{math.MaxUint64, math.MaxUint64, math.MaxUint64}
	for _, group := range t.GroupsOf(name) {
		count := storedCount(r, group.Number)
		messages, bytes := count.Used()
		if limit := queue.MaxMessages; limit > 0 {
			room.Messages = min(room.Messages, remaining(limit, messages))
		}
		if limit := queue.MaxBytes; limit > 0 {
			room.Bytes = min(room.Bytes, remaining(limit, bytes))
		}
		if limit := queue.AMQP.MaxLength; limit != nil {
			room.Messages = min(room.Messages, remaining(*limit, messages))
		}
		if limit := queue.AMQP.MaxLengthBytes; limit != nil {
			room.DataBytes = min(room.DataBytes, remaining(*limit, count.DataBytes))
		}
	}
	return room
}

// take subtracts a message, and reports whether it fits.
func (r *Room) take(m *routedMessage) bool {
	bytes, data := uint64(len(m.bytes)), uint64(len(m.message.Data))
	if r.Messages == 0 || bytes > r.Bytes || data > r.DataBytes {
		return false
	}
	*r = Room{r.Messages - 1, r.Bytes - bytes, r.DataBytes - data}
	return true
}
