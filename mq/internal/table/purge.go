package table

import (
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

// Fields defines the stored encoding.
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
	rows := tx.Cursor(Messages, prefix, prefixEnd(prefix))
	defer rows.Close()
	held := tx.Lookup(Held)
	defer held.Close()

	for dropped := 0; ; {
		key, value, ok := rows.Next()
		if !ok {
			return false, nil
		}
		if inFlight(tx, held, key) {
			continue
		}
		if dropped == most || tx.OverBudget() {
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
		if _, err := dropMessage(tx, count, key, &entry); err != nil {
			return false, err
		}
		dropped++
	}
}

// inFlight reports whether a consumer has a message now. Before cluster version 2 that is assumed of
// every message that was ever taken.
func inFlight(tx *state.Tx, held *state.Lookup, key []byte) bool {
	row, taken := held.Get(key)
	if !taken || !tx.Budgeted() {
		return taken
	}

	hold, err := record.Decode[Hold](row)
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	return !hold.Resting && hold.timeLeft(instantOf(tx)) > 0
}

// dropMessage deletes a message with its hold, which it returns, and counts it as dropped.
func dropMessage(tx *state.Tx, count *Count, key []byte, entry *Entry) (Hold, error) {
	hold, held, err := readRow[Hold](tx, Held, key)
	if err != nil {
		return hold, err
	}

	if held {
		workOf(tx).dropTimer(place{readGroup(key), readSlot(key)}, &hold)
		if entry.Order != 0 {
			emitReady(tx, readGroup(key)) // the next message of its ordering key
		}
	}
	removeMessage(tx, count, key, entry, held)
	count.Dropped++
	return hold, nil
}

// Limits of the messages that one command drops to make room. The leader's loop drops the rest.
const (
	maxEvictedOfGroup = 2 * MaxPublish
	maxEvicted        = 2 * MaxTargets
)

// eviction makes room in the groups that one command has filled.
type eviction struct {
	tx      *state.Tx
	now     uint64 // Unix milliseconds
	dropped int    // in all groups
}

// dropOldest makes room in a queue that is over one of its limits: what was published first goes,
// whatever its priority, and also if it is delayed. A message that a consumer has goes only in place
// of the last one that none has: else consumers that hold a whole queue would lose every new message.
func (e *eviction) dropOldest(queue *Queue, group uint64) error {
	tx := e.tx
	count := readCount(tx, group)
	isOver := func() bool {
		return queue.MaxMessages > 0 && count.Messages+count.DelayedListed > queue.MaxMessages || queue.MaxBytes > 0 && count.Bytes > queue.MaxBytes
	}
	if !isOver() {
		return nil
	}

	victims := openVictims(tx, group)
	defer victims.close()
	for dropped := 0; isOver(); dropped++ {
		oldest, ok := victims.next()
		if !ok {
			break
		}
		if dropped == maxEvictedOfGroup || e.dropped >= maxEvicted && tx.Budgeted() {
			if tx.Budgeted() {
				tx.Put(Due, dueKey(e.now, dueOverflow, groupPrefix(group)), nil)
			}
			break
		}

		if err := e.drop(group, &count, &oldest); err != nil {
			return err
		}
		e.dropped++
	}
	count.write(tx, group)
	return nil
}

// lateAckFor is how long after the end of its hold a dropped message can be acknowledged, in milliseconds.
const lateAckFor = 60_000

func (e *eviction) drop(group uint64, count *Count, v *victim) error {
	if v.delayed {
		return dropDelayed(e.tx, group, count, v.id)
	}

	entry, err := decodeEntry(v.value)
	if err != nil {
		return err
	}
	hold, err := dropMessage(e.tx, count, v.key, &entry)
	if err == nil && v.inFlight { // its consumer may finish
		hold.Acked, hold.Past = true, nil
		e.tx.Put(Held, v.key, record.Encode(&hold))
		e.tx.Put(Due, dueKey(e.now+hold.timeLeft(instantOf(e.tx))+lateAckFor, dueAckedHold, v.key), nil)
	}
	return err
}

// prioritiesOf gives the priorities of which a group has messages, the most urgent first.
func prioritiesOf(tx *state.Tx, group uint64) (orders []byte) {
	prefix := groupPrefix(group)
	rows := tx.Cursor(Messages, prefix, prefixEnd(prefix))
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
	end := prefixEnd(leaving)
	trimRetained(tx, number, batchLimit(tx), func(*Log, uint64) bool { return true })
	_, logLeft := tx.Get(Logs, leaving)
	done := !more && !logLeft
	if done {
		if done, err = dropDead(tx, number); err != nil {
			return nil, err
		}
	}
	if !done || !deleteBatch(tx, Seen, leaving, end) || !deleteBatch(tx, DeadOrder, leaving, end) || !deleteBatch(tx, SubjectCounts, leaving, end) {
		count.write(tx, number)
		return record.Encode(&Moved{More: true}), nil
	}

	count.unscheduleDead(tx, number)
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
	tx.Scan(Messages, prefix, prefixEnd(prefix), func(k, v []byte) bool {
		if more = len(rows) == chunk; !more {
			rows = append(rows, row{k, v})
		}
		return !more
	})

	for _, r := range rows {
		if tx.OverBudget() {
			return true, nil
		}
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
