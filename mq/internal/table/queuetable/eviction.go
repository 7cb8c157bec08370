package queuetable

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Limits on the number of messages that one command evicts. The leader's loop evicts the rest.
const (
	maxEvictedPerGroup = 2 * MaxPublish
	MaxEvicted         = 2 * MaxTargets
)

// eviction enforces the limits of drop_oldest queues within one command.
type eviction struct {
	tx      *state.Tx
	now     uint64 // Unix milliseconds
	dropped int    // in all groups
}

// dropOldest evicts messages while a group exceeds a limit of its queue. It evicts in publish order
// regardless of priority, and includes delayed messages. Messages in flight are evicted only when just
// one other message is left. Without that exception, every new message would be lost while consumers hold
// a full queue.
func (e *eviction) dropOldest(queue *topology.Queue, group uint64) error {
	tx := e.tx
	count := StoredCount(tx, group)
	overLimit := func() bool {
		return (queue.MaxMessages > 0 && count.Messages+count.DelayedListed > queue.MaxMessages) ||
			(queue.MaxBytes > 0 && count.Bytes > queue.MaxBytes)
	}
	if !overLimit() {
		return nil
	}

	victims := openVictims(tx, group)
	defer victims.close()
	for dropped := 0; overLimit(); dropped++ {
		oldest, ok := victims.next()
		if !ok {
			break
		}
		if dropped == maxEvictedPerGroup || (e.dropped >= MaxEvicted && tx.AtLeastVersion(clusterversion.Budgets)) {
			if tx.AtLeastVersion(clusterversion.Budgets) {
				tx.Put(Due, DueKey(e.now, dueOverflow, stored.GroupPrefix(group)), nil)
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

// lateAckWindow is how long after the end of its hold an evicted message can still be acknowledged, in milliseconds.
const lateAckWindow = 60_000

func (e *eviction) drop(group uint64, count *Count, v *victim) error {
	if v.delayed {
		return dropDelayed(e.tx, group, count, v.id)
	}

	entry, err := DecodeEntry(v.value)
	if err != nil {
		return err
	}
	hold, err := dropMessage(e.tx, count, v.key, &entry, DropQueueFull)
	if err == nil && v.inFlight { // keep the hold, so that the consumer's acknowledgement succeeds
		hold.Acked = true
		hold.forgetFailures()
		e.tx.Put(Held, v.key, record.Encode(&hold))
		e.tx.Put(Due, DueKey(e.now+hold.timeLeft(instantOf(e.tx))+lateAckWindow, dueAckedHold, v.key), nil)
	}
	return err
}

// victim is a message that a full group may drop.
type victim struct {
	id         stored.ID
	key, value []byte // its row of Messages, or of DelayedFor
	delayed    bool
	inFlight   bool
}

func (v victim) compare(w victim) int {
	return cmp.Or(cmp.Compare(v.id.Revision, w.id.Revision), cmp.Compare(v.id.Place, w.id.Place))
}

// victimIterator yields the messages of a group in the order in which drop_oldest evicts them. The rows
// of each priority and of DelayedFor are in publish order, so it merges one cursor for each. The caller
// must drop each victim before it asks for the next.
type victimIterator struct {
	tx       *state.Tx
	group    uint64
	held     *state.Lookup
	cursors  []*state.Cursor
	heads    []*head // one for each cursor that has rows left
	inFlight bool    // messages in flight are victims too
}

// head is a cursor with its first victim.
type head struct {
	next nextRow
	victim
}

func openVictims(tx *state.Tx, group uint64) *victimIterator {
	v := &victimIterator{tx: tx, group: group, held: tx.Lookup(Held)}
	v.open()
	return v
}

func (v *victimIterator) open() {
	skips := !v.inFlight && StoredCount(v.tx, v.group).Held > 0
	for _, rank := range ranksOf(v.tx, v.group) {
		if skips {
			v.add(&head{next: unheldRows(v.tx, holdScope{group: v.group}, rank)})
		} else {
			v.add(&head{next: v.cursor(Messages, append(stored.GroupPrefix(v.group), rank))})
		}
	}
	v.add(&head{next: v.cursor(DelayedFor, stored.GroupPrefix(v.group)), victim: victim{delayed: true}})
}

func (v *victimIterator) cursor(table state.TableID, prefix []byte) nextRow {
	rows := v.tx.Cursor(table, prefix, stored.PrefixEnd(prefix))
	v.cursors = append(v.cursors, rows)
	return rows.Next
}

func (v *victimIterator) add(h *head) {
	if v.advance(h) {
		v.heads = append(v.heads, h)
	}
}

func (v *victimIterator) close() {
	for _, rows := range v.cursors {
		rows.Close()
	}
	v.held.Close()
}

// advance moves h to its next victim, and reports whether there is one.
func (v *victimIterator) advance(h *head) bool {
	for key, value, ok := h.next(); ok; key, value, ok = h.next() {
		h.id = stored.ReadID(key[len(key)-stored.IdBytes:])
		h.key = key
		h.value = value
		h.inFlight = !h.delayed && inFlight(v.tx, v.held, key)
		if v.inFlight || !h.inFlight {
			return true
		}
	}
	return false
}

func (v *victimIterator) next() (oldest victim, ok bool) {
	if len(v.heads) == 0 {
		return oldest, false
	}
	first := slices.MinFunc(v.heads, func(a, b *head) int { return a.compare(b.victim) })
	oldest = first.victim
	if !v.advance(first) {
		v.heads = slices.DeleteFunc(v.heads, func(h *head) bool { return h == first })
	}
	if len(v.heads) > 0 || v.inFlight || !v.tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		return oldest, true
	}

	// This is the last message that is not in flight. Older in-flight messages are evicted before it.
	v.inFlight = true
	v.open()
	return v.next()
}
