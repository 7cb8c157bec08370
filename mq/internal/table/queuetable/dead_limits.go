package queuetable

import (
	"cmp"
	"encoding/binary"
	"math"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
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

// deadLimits returns the limits of each group's dead letters. These default to the limits for live messages, but
// are counted separately. maxBytes is 0 for no limit.
func deadLimits(q *topology.Queue) (maxLetters, maxBytes uint64) {
	return cmp.Or(q.DeadMaxMessages, q.MaxMessages, DefaultDeadMessages), cmp.Or(q.DeadMaxBytes, q.MaxBytes)
}

// deadOverLimit reports whether a group's dead letters exceed the queue's limits.
func deadOverLimit(q *topology.Queue, count *Count) bool {
	maxLetters, maxBytes := deadLimits(q)
	return count.DeadListed > maxLetters || (maxBytes > 0 && count.DeadBytes > maxBytes)
}

// deadExpires returns when a dead letter is deleted, or Forever.
func deadExpires(tx *state.Tx, q *topology.Queue, deadSince, now uint64) uint64 {
	if q.DeadRetention == Forever {
		return Forever
	}
	return stored.KeptUntil(tx, deadSince, deadSince+cmp.Or(q.DeadRetention, DefaultDeadRetention), now)
}

func deadOrderKey(group, deadSince uint64, id stored.ID) []byte {
	return id.Append(binary.BigEndian.AppendUint64(stored.GroupPrefix(group), deadSince))
}

// indexDead adds a dead letter to DeadOrder and schedules its expiry.
func indexDead(tx *state.Tx, group uint64, count *Count, id stored.ID, deadSince, size uint64) {
	tx.Put(DeadOrder, deadOrderKey(group, deadSince, id), binary.AppendUvarint(nil, size))
	count.DeadListed++
	count.DeadBytes += size

	queue := topology.QueueOf(tx, group)
	count.scheduleDead(tx, group, deadExpires(tx, &queue, deadSince, deadSince))
}

// unindexDead removes a dead letter from DeadOrder and returns its size, or 0 if it was not indexed.
func unindexDead(tx *state.Tx, group uint64, count *Count, id stored.ID, deadSince uint64) (size uint64) {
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
	if at == Forever || (c.DeadDue != 0 && c.DeadDue <= at) {
		return
	}
	c.unscheduleDead(tx, group)
	c.DeadDue = at
	tx.Put(Due, DueKey(at, dueDead, stored.GroupPrefix(group)), nil)
}

func (c *Count) unscheduleDead(tx *state.Tx, group uint64) {
	if c.DeadDue != 0 {
		tx.Delete(Due, DueKey(c.DeadDue, dueDead, stored.GroupPrefix(group)))
		c.DeadDue = 0
	}
}

// trimDead drops the oldest dead letters while they exceed a limit or the retention. It returns the time
// of the next check: now if the command ran out of budget, and Forever if none is needed.
func trimDead(tx *state.Tx, queue *topology.Queue, group uint64, count *Count, now uint64) (next uint64, err error) {
	prefix := stored.GroupPrefix(group)
	dropped := 0
	next = Forever
	tx.Scan(DeadOrder, prefix, stored.PrefixEnd(prefix), func(k, _ []byte) bool {
		deadSince := binary.BigEndian.Uint64(k[stored.PrefixBytes:])
		id := stored.ReadID(k[stored.PrefixBytes+8:])
		reason := DropDeadLetterRetention
		if expires := deadExpires(tx, queue, deadSince, now); expires > now {
			if !deadOverLimit(queue, count) {
				next = expires
				return false
			}
			reason = DropDeadLetterLimit
		}
		if dropped == MaxRowsPerCommand || tx.OverBudget() {
			next = now
			return false
		}

		var letter DeadLetter
		if letter, _, err = statetable.Read[DeadLetter](tx, Dead, deadKey(group, id)); err != nil {
			return false
		}
		tx.DeleteFound(Dead, deadKey(group, id))
		letter.release(tx, id)
		tx.Spend(int(unindexDead(tx, group, count, id, deadSince)))
		count.Dead--
		count.drop(tx, reason)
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
	queue := topology.QueueOf(tx, group)
	if !deadOverLimit(&queue, count) {
		return nil
	}

	next, err := trimDead(tx, &queue, group, count, stored.WallOf(tx))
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
	if !topology.GroupExists(r.tx, group) {
		return true, nil
	}

	queue := topology.QueueOf(r.tx, group)
	count := r.counts.get(r.tx, group)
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
	for _, g := range topology.Of(tx).GroupsOf(queue) {
		if count := StoredCount(tx, g.Number); count.DeadListed > 0 {
			count.scheduleDead(tx, g.Number, stored.WallOf(tx))
			count.write(tx, g.Number)
		}
	}
}
