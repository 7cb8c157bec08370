package queuetable

import (
	"github.com/tidwall/btree"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/state"
)

// holdCache lets a queue's limits count and skip the held messages of a group without reading them on each
// publish. It is built when a limit first needs it, and afterwards reads only the rows that have changed. Its
// results depend on the rows alone, so it may be discarded at any time.
type holdCache struct {
	holdScope
	now     instant
	changed []slot // since the last refresh
	scanned int    // rows of Held when it was built

	held            map[slot]cachedHold
	dataBytes       uint64 // of the messages in held
	byLease, byWall *btree.BTreeG[timer]

	// Each message before the frontier of its priority is in either held or unheld.
	frontiers map[byte]stored.ID
	unheld    *btree.BTreeG[slot]
}

// holdScope selects a group's messages in flight and, if retries is set, those in a retry delay.
type holdScope struct {
	group   uint64
	retries bool
}

type cachedHold struct {
	timer
	dataBytes uint64
}

// cacheBatch is how many unheld messages a holdCache reads ahead, and how many changes an empty one outlasts.
const cacheBatch = 64

// holdsOf returns a cache that is up to date.
func holdsOf(tx *state.Tx, scope holdScope) *holdCache {
	w := workIndexOf(tx)
	now := instantOf(tx)
	c := w.holdCaches[scope]
	if c == nil || now.lease < c.now.lease || now.wall < c.now.wall {
		c = &holdCache{
			holdScope: scope, held: map[slot]cachedHold{}, frontiers: map[byte]stored.ID{},
			byLease: newTree(timer.lessByLease), byWall: newTree(timer.lessByWall), unheld: newTree(slot.less),
		}
		prefix := stored.GroupPrefix(scope.group)
		tx.Scan(Held, prefix, stored.PrefixEnd(prefix), func(key, _ []byte) bool {
			c.changed = append(c.changed, readSlot(key))
			return true
		})
		c.scanned = len(c.changed)
		w.holdCaches[scope] = c
	}

	if c.now != now {
		c.now = now
		c.markExpired()
	}
	for _, at := range c.changed {
		c.refresh(tx, at)
	}
	c.changed = nil
	return c
}

// markChanged records a write to Messages or Held. It discards a cache that would be cheaper to build again.
func (w *workIndex) markChanged(scope holdScope, at slot) {
	switch c := w.holdCaches[scope]; {
	case c == nil:
	case len(c.changed) > max(c.scanned, len(c.held))+cacheBatch:
		delete(w.holdCaches, scope)
	default:
		c.changed = append(c.changed, at)
	}
}

func (c *holdCache) markExpired() {
	mark := func(t timer) bool {
		if t.timeLeft(c.now) == 0 {
			c.changed = append(c.changed, t.slot)
		}
		return true
	}
	c.byLease.Scan(func(t timer) bool { return t.leaseDeadline <= c.now.lease && mark(t) })
	c.byWall.Scan(func(t timer) bool { return t.wallDeadline <= c.now.wall && mark(t) })
}

// refresh reads the state of one message again.
func (c *holdCache) refresh(tx *state.Tx, at slot) {
	c.unheld.Delete(at)
	if old, ok := c.held[at]; ok {
		delete(c.held, at)
		c.dataBytes -= old.dataBytes
		c.byLease.Delete(old.timer)
		c.byWall.Delete(old.timer)
	}

	key := at.key(c.group)
	row, exists := tx.Get(Messages, key)
	if !exists {
		return
	}
	hold, _, err := statetable.Read[Hold](tx, Held, key)
	if hold = stored.Intact(hold, err); hold.timeLeft(c.now) == 0 || (hold.Requeued && !c.retries) {
		if at.ID.Less(c.frontiers[at.rank]) {
			c.unheld.Set(at)
		}
		return
	}

	cached := cachedHold{timerOf(location{c.group, at}, &hold), stored.Intact(DecodeEntry(row)).DataBytes}
	c.held[at] = cached
	c.dataBytes += cached.dataBytes
	if hold.Lease == 0 {
		c.byLease.Set(cached.timer)
	}
	if hold.WallDeadline != 0 {
		c.byWall.Set(cached.timer)
	}
}

// readAhead moves the frontier of a priority past a batch of unheld messages, and reports whether there were any.
func (c *holdCache) readAhead(tx *state.Tx, rank byte) bool {
	start := slot{rank, c.frontiers[rank]}.key(c.group)
	found := 0
	tx.Scan(Messages, start, stored.PrefixEnd(start[:stored.PrefixBytes+1]), func(key, _ []byte) bool {
		at := readSlot(key)
		c.frontiers[rank] = at.Next()
		if _, held := c.held[at]; !held {
			c.unheld.Set(at)
			found++
		}
		return found < cacheBatch
	})
	return found > 0
}

// nextRow is the Next method of a cursor.
type nextRow func() (key, value []byte, ok bool)

// unheldRows iterates over the rows of Messages of one priority that scope does not select.
func unheldRows(tx *state.Tx, scope holdScope, rank byte) nextRow {
	from := slot{rank: rank}
	return func() (key, value []byte, ok bool) {
		c := holdsOf(tx, scope)
		for more := true; more; more = !ok && c.readAhead(tx, rank) {
			at, found := firstFrom(c.unheld, from)
			if found && at.rank == rank {
				key = at.key(scope.group)
				from.ID = at.Next()
				value, ok = tx.Get(Messages, key)
			}
		}
		return key, value, ok
	}
}
