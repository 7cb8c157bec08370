package table

import (
	"cmp"
	"slices"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Purge is the payload of KindPurge: the messages of a group that nobody holds are deleted.
// Topic, Before and Time say which of them; the zero values are all.
type Purge struct {
	Queue, Group string
	Topic        string
	Before       ID
	Time         uint64 // Unix milliseconds
}

// Fields is the stored form.
func (p *Purge) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	c.String(&p.Topic)
	p.Before.Fields(c)
	c.Uint(&p.Time)
}

// covers tells whether a message is among those that are to go.
func (p *Purge) covers(id ID, e *Entry) bool {
	return (p.Topic == "" || e.Topic == p.Topic) && (p.Before == ID{} || id.less(p.Before)) && (p.Time == 0 || e.Time < p.Time)
}

func applyPurge(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Purge](cmd.Payload)
	if err != nil {
		return nil, err
	}
	_, group, err := findGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}

	count := readCount(tx, group.Number)
	before := count
	more, err := dropFirst(tx, group.Number, &count, chunk, p.covers)
	if err != nil {
		return nil, err
	}
	if count != before {
		count.write(tx, group.Number)
		noteMessages(tx, p.Queue, p.Group, "purge", before.Messages-count.Messages)
	}
	return record.Encode(&Moved{Count: before.Messages - count.Messages, More: more}), nil
}

// dropFirst deletes the messages that stand first in each priority of a group and are not
// held, while drop says so, at most so many.
func dropFirst(tx *state.Tx, group uint64, count *Count, most int, drop func(id ID, e *Entry) bool) (more bool, err error) {
	prefix := groupPrefix(group)
	rows := tx.Cursor(Messages, prefix, after(prefix))
	defer rows.Close()
	held := tx.Lookup(Held)
	defer held.Close()

	for dropped := 0; ; {
		key, value, ok := rows.Next()
		if !ok {
			return false, nil
		}
		if _, isHeld := held.Get(key); isHeld {
			continue
		}
		if dropped == most {
			return true, nil
		}
		entry, err := decodeEntry(value)
		if err != nil {
			return false, err
		}
		if at := readSlot(key); !drop(at.ID, &entry) {
			if at.order == 255 {
				return false, nil
			}
			rows.Seek(append(slices.Clone(prefix), at.order+1)) // the rest of this priority is newer
			continue
		}
		removeMessage(tx, count, key, &entry, false)
		count.Dropped++
		dropped++
	}
}

// dropOldest makes room in a queue that is over one of its limits: what was published first goes,
// whatever its priority, unless somebody holds it.
func dropOldest(tx *state.Tx, queue *Queue, group uint64) error {
	count := readCount(tx, group)
	isOver := func() bool {
		return queue.MaxMessages > 0 && count.Messages > queue.MaxMessages || queue.MaxBytes > 0 && count.Bytes > queue.MaxBytes
	}
	if !isOver() {
		return nil
	}

	// Within a priority the oldest stands first, so one of these is the oldest of all.
	held := tx.Lookup(Held)
	defer held.Close()
	var heads []*head
	for _, order := range prioritiesOf(tx, group) {
		start := slot{order: order}.key(group)
		h := &head{rows: tx.Cursor(Messages, start, after(start[:prefixBytes+1]))}
		defer h.rows.Close()
		h.advance(held)
		heads = append(heads, h)
	}
	for dropped := 0; isOver() && dropped < 2*MaxPublish; dropped++ {
		heads = slices.DeleteFunc(heads, func(h *head) bool { return h.key == nil })
		if len(heads) == 0 {
			break
		}
		oldest := slices.MinFunc(heads, func(a, b *head) int {
			return cmp.Or(cmp.Compare(a.id.Revision, b.id.Revision), cmp.Compare(a.id.Place, b.id.Place))
		})
		entry, err := decodeEntry(oldest.value)
		if err != nil {
			return err
		}
		removeMessage(tx, &count, oldest.key, &entry, false)
		count.Dropped++
		oldest.advance(held)
	}
	count.write(tx, group)
	return nil
}

// head is the first message of a priority that nobody holds.
type head struct {
	rows       *state.Cursor
	id         ID
	key, value []byte // nil when there is none
}

func (h *head) advance(held *state.Lookup) {
	for {
		key, value, ok := h.rows.Next()
		if !ok {
			h.key = nil
			return
		}
		if _, isHeld := held.Get(key); !isHeld {
			h.id, h.key, h.value = readSlot(key).ID, key, value
			return
		}
	}
}

// prioritiesOf gives the priorities of which a group has messages, the most urgent first.
func prioritiesOf(tx *state.Tx, group uint64) (orders []byte) {
	prefix := groupPrefix(group)
	rows := tx.Cursor(Messages, prefix, after(prefix))
	defer rows.Close()
	for key, _, ok := rows.Next(); ok; key, _, ok = rows.Next() {
		order := key[prefixBytes]
		orders = append(orders, order)
		if order == 255 {
			break
		}
		rows.Seek(append(slices.Clone(prefix), order+1))
	}
	return orders
}

// applyTrim deletes some rows of a group or topic that was deleted.
func applyTrim(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	if _, err := record.Decode[Named](cmd.Payload); err != nil {
		return nil, err
	}
	var leaving []byte
	tx.Scan(Leaving, nil, nil, func(k, _ []byte) bool {
		leaving = k
		return false
	})
	if leaving == nil {
		return record.Encode(&Moved{}), nil
	}

	// Groups and topics have numbers of one row, so what one has not is empty for it.
	number := readGroup(leaving)
	count := readCount(tx, number)
	more, err := dropAll(tx, number, &count)
	if err != nil {
		return nil, err
	}
	end := after(leaving)
	trim(tx, number, chunk, func(*Log, uint64) bool { return true })
	_, logLeft := tx.Get(Logs, leaving)
	if more || logLeft || !deleteSome(tx, Dead, leaving, end) || !deleteSome(tx, Seen, leaving, end) {
		count.write(tx, number)
		return record.Encode(&Moved{More: true}), nil
	}

	tx.Delete(Counts, leaving)
	tx.DeleteFound(Leaving, leaving)
	workOf(tx).forget(number)
	return record.Encode(&Moved{More: true}), nil // there may be another one
}

// dropAll deletes the first messages of a group that is gone, held ones too.
func dropAll(tx *state.Tx, group uint64, count *Count) (more bool, err error) {
	prefix := groupPrefix(group)
	type row struct{ key, value []byte }
	var rows []row
	tx.Scan(Messages, prefix, after(prefix), func(k, v []byte) bool {
		if more = len(rows) == chunk; !more {
			rows = append(rows, row{k, v})
		}
		return !more
	})

	for _, r := range rows {
		entry, err := decodeEntry(r.value)
		if err != nil {
			return false, err
		}
		hold, held, err := readRow[Hold](tx, Held, r.key)
		if err != nil {
			return false, err
		}

		if held {
			workOf(tx).dropTimer(place{group, readSlot(r.key)}, &hold)
		}
		removeMessage(tx, count, r.key, &entry, held)
	}
	return more, nil
}
