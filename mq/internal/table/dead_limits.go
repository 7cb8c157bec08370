package table

import (
	"cmp"
	"encoding/binary"
	"math"

	"nekoq/services/state"
)

// Limits and retention apply only to the dead letters in DeadOrder, which indexes them by the time at
// which they were dead-lettered. Dead letters from before cluster version 2 are not indexed: they were
// stored without limits, and stay until a user redrives or deletes them.

const (
	// DefaultDeadMessages limits the dead letters of each group if the queue sets no message limit.
	DefaultDeadMessages = 1_000_000
	// DefaultDeadRetention is how long dead letters are kept by default, in milliseconds.
	DefaultDeadRetention = 14 * 24 * 3600 * 1000
	// Forever is the retention that keeps dead letters of any age. As a time it means never.
	Forever = math.MaxUint64
)

// deadOverLimit reports whether a group's dead letters exceed the queue's limits. These default to the
// limits for live messages, but are counted separately.
func deadOverLimit(q *Queue, count *Count) bool {
	maxBytes := cmp.Or(q.DeadMaxBytes, q.MaxBytes)
	return count.DeadListed > cmp.Or(q.DeadMaxMessages, q.MaxMessages, DefaultDeadMessages) || maxBytes > 0 && count.DeadBytes > maxBytes
}

// deadExpires returns when a dead letter is deleted, or Forever.
func deadExpires(q *Queue, deadSince uint64) uint64 {
	if q.DeadRetention == Forever {
		return Forever
	}
	return deadSince + cmp.Or(q.DeadRetention, DefaultDeadRetention)
}

func deadOrderKey(group, deadSince uint64, id ID) []byte {
	return id.append(binary.BigEndian.AppendUint64(groupPrefix(group), deadSince))
}

// indexDead adds a dead letter to DeadOrder and schedules its expiry.
func indexDead(tx *state.Tx, group uint64, count *Count, id ID, deadSince, size uint64) {
	tx.Put(DeadOrder, deadOrderKey(group, deadSince, id), binary.AppendUvarint(nil, size))
	count.DeadListed++
	count.DeadBytes += size

	queue := queueOf(tx, group)
	count.scheduleDead(tx, group, deadExpires(&queue, deadSince))
}

// unindexDead removes a dead letter from DeadOrder and returns its size, or 0 if it was not indexed.
func unindexDead(tx *state.Tx, group uint64, count *Count, id ID, deadSince uint64) (size uint64) {
	key := deadOrderKey(group, deadSince, id)
	row, listed := tx.Get(DeadOrder, key)
	if !listed {
		return 0
	}

	size, _ = binary.Uvarint(row)
	tx.DeleteFound(DeadOrder, key)
	count.DeadListed--
	count.DeadBytes -= size
	return size
}

// scheduleDead schedules a check of the group's dead letters no later than at. A group has at most one dueDead row.
func (c *Count) scheduleDead(tx *state.Tx, group, at uint64) {
	if at == Forever || c.DeadDue != 0 && c.DeadDue <= at {
		return
	}
	c.unscheduleDead(tx, group)
	c.DeadDue = at
	tx.Put(Due, dueKey(at, dueDead, groupPrefix(group)), nil)
}

func (c *Count) unscheduleDead(tx *state.Tx, group uint64) {
	if c.DeadDue != 0 {
		tx.Delete(Due, dueKey(c.DeadDue, dueDead, groupPrefix(group)))
		c.DeadDue = 0
	}
}

// trimDead drops the oldest dead letters while they exceed a limit or the retention. It returns the time
// of the next check: now if the command ran out of budget, and Forever if none is needed.
func trimDead(tx *state.Tx, queue *Queue, group uint64, count *Count, now uint64) (next uint64, err error) {
	prefix, dropped := groupPrefix(group), 0
	next = Forever
	tx.Scan(DeadOrder, prefix, prefixEnd(prefix), func(k, _ []byte) bool {
		deadSince, id := binary.BigEndian.Uint64(k[prefixBytes:]), readID(k[prefixBytes+8:])
		if expires := deadExpires(queue, deadSince); expires > now && !deadOverLimit(queue, count) {
			next = expires
			return false
		}
		if dropped == maxRowsPerCommand || tx.OverBudget() {
			next = now
			return false
		}

		var letter DeadLetter
		if letter, _, err = readRow[DeadLetter](tx, Dead, deadKey(group, id)); err != nil {
			return false
		}
		tx.DeleteFound(Dead, deadKey(group, id))
		letter.release(tx, id)
		tx.Spend(int(unindexDead(tx, group, count, id, deadSince)))
		count.Dead--
		count.DeadDropped++
		count.Dropped++
		dropped++
		return true
	})
	return next, err
}

// limitDead enforces a group's dead-letter limits. A command that may have added dead letters calls it
// before writing count.
func limitDead(tx *state.Tx, group uint64, count *Count) error {
	if count.DeadListed == 0 {
		return nil
	}
	queue := queueOf(tx, group)
	if !deadOverLimit(&queue, count) {
		return nil
	}

	next, err := trimDead(tx, &queue, group, count, wallOf(tx))
	count.scheduleDead(tx, group, next)
	return err
}

func (c *countCache) limitDead(tx *state.Tx) error {
	for _, g := range c.groups {
		if err := limitDead(tx, g.group, g.count); err != nil {
			return err
		}
	}
	return nil
}

// expireDead handles a dueDead row.
func (r *dueRunner) expireDead(group uint64) (done bool, err error) {
	if !groupExists(r.tx, group) {
		return true, nil
	}

	queue, count := queueOf(r.tx, group), r.counts.get(r.tx, group)
	next, err := trimDead(r.tx, &queue, group, count, r.now)
	if err != nil || next <= r.now {
		return false, err
	}
	count.unscheduleDead(r.tx, group)
	count.scheduleDead(r.tx, group, next)
	return true, nil
}

// recheckDead schedules an immediate check of a queue's dead letters, so that changed limits take effect.
func recheckDead(tx *state.Tx, queue string) {
	for _, g := range topology(tx).GroupsOf(queue) {
		if count := storedCount(tx, g.Number); count.DeadListed > 0 {
			count.scheduleDead(tx, g.Number, wallOf(tx))
			count.write(tx, g.Number)
		}
	}
}
