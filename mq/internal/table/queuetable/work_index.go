package queuetable

import (
	"github.com/tidwall/btree"

	"nekoq/mq/internal/table/stored"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexWork names the index that tracks where each group's free messages start and when holds expire.
const IndexWork = "mq_work"

// workIndex lets a take find deliverable messages without scanning a whole group. It is built from Held
// and from the rows of ordered messages. It must never affect a command's result; see the package
// comment.
type workIndex struct {
	// free holds the deliverable messages that the scan will not find, such as those that were requeued,
	// timed out or unblocked.
	free *btree.BTreeG[location]
	// timers holds the deadlines of holds and retry delays, by group and lease-clock time.
	timers *btree.BTreeG[timer]
	// wallTimers holds the timers that also have a wall-clock deadline, by group and that deadline.
	wallTimers *btree.BTreeG[timer]
	// finalTimers holds the timers of last allowed deliveries, by time. The leader's loop watches them,
	// because there may be no take to dead-letter their messages.
	finalTimers *btree.BTreeG[timer]
	// leased holds the messages that are in flight under a lease, and so have no timer.
	leased *btree.BTreeG[leasedHold]
	// leasedCounts holds the number of such messages in each group that has any.
	leasedCounts *btree.BTreeG[leasedCount]
	// busy holds the ordering keys that have messages in flight or in a retry delay.
	busy *btree.BTreeG[busyKey]
	// blocked holds the messages that wait for their ordering key. The first message of a key may also be in free.
	blocked *btree.BTreeG[blockedMessage]
	// staged holds the messages whose holds have a Stage, and some that had.
	staged *btree.BTreeG[location]
	// spans holds the ranges of rows that the scan skips.
	spans *btree.BTreeG[span]
	// backlogs counts the messages of recently seen ordering keys. It may lose entries at any time.
	backlogs map[orderingKey]backlog
	// cursors holds the scan position for each priority of each group. Every message before a cursor has
	// a timer, or is in leased, free or blocked.
	cursors *btree.BTreeG[cursor]
	// holdCaches serves the groups whose limits were checked recently. It may lose entries at any time.
	holdCaches map[holdScope]*holdCache
	// writes counts the changes of Messages and Held.
	writes uint64

	// Path hints help because adjacent timers are usually added and removed together.
	timersHint, wallTimersHint, leasedHint btree.PathHint

	// visited counts the rows that takes have read. Only tests look at it.
	visited int
}

// location identifies a row of Messages: a group and a slot in it.
type location struct {
	group uint64
	slot
}

func (p location) less(q location) bool {
	if p.group != q.group {
		return p.group < q.group
	}
	return p.slot.less(q.slot)
}

// timer is the deadline of a hold or a retry delay, in milliseconds. Consecutive messages of one publish
// that are taken together share a timer, which has the location of the last message.
type timer struct {
	location
	leaseDeadline uint64
	wallDeadline  uint64 // see Hold.WallDeadline
	hash          uint64 // hash of the ordering key, 0 for none
	finalAttempt  bool
	isRetryDelay  bool   // no consumer has the message
	preceding     uint32 // number of preceding messages that share the timer; 0 if it has a hash or is final
}

func timerOf(at location, h *Hold) timer {
	return timer{
		location: at, leaseDeadline: h.LeaseDeadline, wallDeadline: h.WallDeadline,
		hash: h.Order, finalAttempt: h.Final, isRetryDelay: h.Requeued,
	}
}

func (t timer) lessByLease(u timer) bool {
	if t.group == u.group && t.leaseDeadline != u.leaseDeadline {
		return t.leaseDeadline < u.leaseDeadline
	}
	return t.less(u.location)
}

func (t timer) lessByWall(u timer) bool {
	if t.group == u.group && t.wallDeadline != u.wallDeadline {
		return t.wallDeadline < u.wallDeadline
	}
	return t.less(u.location)
}

// merge extends t to cover next, if next belongs to the following message and has the same deadlines, and
// reports whether it did. Neither timer may have a hash.
func (t *timer) merge(next timer) bool {
	joined := *t
	joined.Place = t.Place + 1
	joined.preceding = 0
	if joined != next || t.finalAttempt {
		return false
	}
	t.Place = next.Place
	t.preceding++
	return true
}

// cursor is the scan position in one priority of a group. After a rebuild or reset, rows from next to
// heldUpTo may already have holds, so the scan must check Held for them.
type cursor struct {
	group          uint64
	rank           byte // as in slot
	marker         bool // see cursorMarker
	next, heldUpTo stored.ID
}

// cursorMarker returns the entry which records that every priority of a group has a cursor.
func cursorMarker(group uint64) cursor { return cursor{group: group, marker: true} }

func (c *cursor) less(d *cursor) bool {
	switch {
	case c.group != d.group:
		return c.group < d.group
	case c.marker != d.marker:
		return c.marker
	}
	return c.rank < d.rank
}

// isHeld reports whether a row at or after the cursor has a hold.
func (c *cursor) isHeld(r state.Reader, at location) (held bool) {
	if !c.heldUpTo.Less(at.ID) {
		_, held = r.Get(Held, at.key(at.group))
	}
	return held
}

func newWorkIndex() state.Index {
	w := &workIndex{}
	w.clear()
	return w
}

func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

func (w *workIndex) clear() {
	w.free = newTree(location.less)
	w.timers = newTree(timer.lessByLease)
	w.wallTimers = newTree(timer.lessByWall)
	w.finalTimers = newTree(func(a, b timer) bool {
		return a.leaseDeadline < b.leaseDeadline || (a.leaseDeadline == b.leaseDeadline && a.less(b.location))
	})
	w.leased = newTree(leasedHold.less)
	w.leasedCounts = newTree(func(a, b leasedCount) bool { return a.group < b.group })
	w.busy = newTree(func(a, b busyKey) bool { return a.compare(b.orderingKey) < 0 })
	w.blocked = newTree(blockedMessage.less)
	w.staged = newTree(location.less)
	w.spans = newTree(func(a, b span) bool { return a.less(b.location) })
	w.cursors = newTree(func(a, b cursor) bool { return a.less(&b) })
	w.backlogs = nil
	w.holdCaches = map[holdScope]*holdCache{}
}

// Rebuild reads all holds and ordered messages. A group's first take completes its cursors, which then
// skip the held messages. Rebuild panics on a corrupt row, so loading the state fails.
func (w *workIndex) Rebuild(r state.Reader) {
	w.clear()
	r.Scan(Held, nil, nil, func(k, v []byte) bool {
		hold := stored.Intact(record.Decode[Hold](v))
		if hold.Acked {
			return true
		}
		at := location{group: stored.ReadGroup(k), slot: readSlot(k)}
		if hold.Lease != 0 {
			w.addLeased(at, &hold)
		} else {
			w.addTimer(timerOf(at, &hold))
		}
		if hold.Stage != stageOrdinary {
			w.staged.Set(at)
		}

		cur, _ := w.cursors.Get(cursor{group: at.group, rank: at.rank})
		cur.group = at.group
		cur.rank = at.rank
		cur.heldUpTo = at.ID // rows come in order
		w.cursors.Set(cur)
		return true
	})
	w.rebuildBacklogs(r)
}

// Change informs only the hold caches. Appliers update the rest themselves, which needs a row's previous value.
func (w *workIndex) Change(_ state.TableID, key, _ []byte) {
	w.writes++
	if len(w.holdCaches) > 0 {
		w.markChanged(holdScope{group: stored.ReadGroup(key)}, readSlot(key))
		w.markChanged(holdScope{group: stored.ReadGroup(key), retries: true}, readSlot(key))
	}
}

// Freeze returns a copy-on-write snapshot of the trees that views read.
func (w *workIndex) Freeze() any {
	return &workIndex{
		free: w.free.Copy(), blocked: w.blocked.Copy(), timers: w.timers.Copy(), wallTimers: w.wallTimers.Copy(), finalTimers: w.finalTimers.Copy(),
		leasedCounts: w.leasedCounts.Copy(), staged: w.staged.Copy(), busy: w.busy.Copy(),
	}
}

// Save returns a function that restores the index, to roll back a command of several steps.
func (w *workIndex) Save() func() {
	saved := workIndex{
		free: w.free.Copy(), timers: w.timers.Copy(), wallTimers: w.wallTimers.Copy(), finalTimers: w.finalTimers.Copy(),
		busy: w.busy.Copy(), blocked: w.blocked.Copy(), spans: w.spans.Copy(), cursors: w.cursors.Copy(),
		leased: w.leased.Copy(), leasedCounts: w.leasedCounts.Copy(), staged: w.staged.Copy(), writes: w.writes,
	}
	return func() {
		if w.writes != saved.writes {
			clear(w.holdCaches)
		}
		saved.holdCaches = w.holdCaches
		*w = saved
	}
}

func workIndexOf(tx *state.Tx) *workIndex { return tx.Index(IndexWork).(*workIndex) }

func (w *workIndex) addTimer(t timer) {
	w.setTimer(t)
	if t.finalAttempt {
		w.finalTimers.Set(t)
	}
	if t.hash != 0 {
		w.holdKey(orderingKey{t.group, t.hash})
	}
}

func (w *workIndex) setTimer(t timer) {
	w.timers.SetHint(t, &w.timersHint)
	if t.wallDeadline != 0 {
		w.wallTimers.SetHint(t, &w.wallTimersHint)
	}
}

// dropTimer removes a held message from the index. If its timer has already fired, it removes the message
// from free and blocked instead.
func (w *workIndex) dropTimer(at location, h *Hold) {
	if h.Lease != 0 {
		w.dropLeased(at, h)
		return
	}

	t := timerOf(at, h)
	if w.cutTimer(t, 1) == 0 {
		w.drop(at, h.Order)
		return
	}
	if h.Final {
		w.finalTimers.Delete(t)
	}
	w.releaseKey(orderingKey{at.group, h.Order})
}

// dropRun removes the timers that remain of the messages that run covers. run may be zero. Unlike dropTimer,
// it leaves the other trees alone.
func (w *workIndex) dropRun(run timer) {
	if run == (timer{}) {
		return
	}
	end := run.Place + 1
	for run.Place -= run.preceding; run.Place != end; {
		run.Place += max(1, w.cutTimer(run, end-run.Place))
	}
}

// cutTimer takes up to limit consecutive messages out of one timer, and returns their number. at has the
// location and the deadline of the first.
func (w *workIndex) cutTimer(at timer, limit uint32) (cut uint32) {
	var t timer
	w.timers.AscendHint(at, func(found timer) bool {
		t = found
		return false
	}, &w.timersHint)
	if t.group != at.group || t.leaseDeadline != at.leaseDeadline ||
		t.rank != at.rank || t.Revision != at.Revision || t.Place-at.Place > t.preceding {
		return 0
	}

	// Split a shared timer, so that the messages before and after these keep their deadline.
	rest := t.Place - at.Place + 1
	cut = min(limit, rest)
	before := t.preceding + 1 - rest
	after := rest - cut
	if after > 0 {
		t.preceding = after - 1
		w.setTimer(t)
	} else {
		w.timers.DeleteHint(t, &w.timersHint)
		w.wallTimers.DeleteHint(t, &w.wallTimersHint)
	}
	if before > 0 {
		t.Place = at.Place - 1
		t.preceding = before - 1
		w.setTimer(t)
	}
	return cut
}

// drop removes a message without a timer from free and blocked. It unblocks the next message of the
// ordering key, unless the key is busy.
func (w *workIndex) drop(at location, hash uint64) {
	w.free.Delete(at)
	if hash == 0 {
		return
	}
	w.blocked.Delete(blockedMessage{hash, at})
	if key := (orderingKey{at.group, hash}); !w.isBusy(key) {
		w.unblockNext(key)
	}
}

// expireHolds frees the messages of a group whose timers have expired. It stops at the first message that
// has no delivery left, and returns it for the caller to dead-letter.
func (w *workIndex) expireHolds(group uint64, now instant) (at location, final bool) {
	for from := (timer{location: location{group: group}}); ; {
		t, ok := w.firstTimer(group)
		if !ok || t.leaseDeadline > now.lease {
			if t, ok = w.nextExpiredByWall(from, now); !ok {
				return location{}, false
			}
			from = t
		}

		w.timers.Delete(t)
		w.wallTimers.Delete(t)
		if t.finalAttempt {
			w.finalTimers.Delete(t)
		} else {
			for i := range t.preceding + 1 {
				w.free.Set(location{group, slot{t.rank, stored.ID{Revision: t.Revision, Place: t.Place - i}}})
			}
		}
		w.releaseKey(orderingKey{group, t.hash})
		if t.finalAttempt {
			return t.location, true
		}
	}
}

func (w *workIndex) firstTimer(group uint64) (first timer, ok bool) {
	first, ok = firstFrom(w.timers, timer{location: location{group: group}})
	return first, ok && first.group == group
}

func (w *workIndex) firstFree(group uint64) (first location, ok bool) {
	first, ok = firstFrom(w.free, location{group: group})
	return first, ok && first.group == group
}

// addEntry indexes a new row of Messages. Most rows sort after the cursor, where the scan finds them. A
// delayed or redriven message keeps its old ID, so the scan may miss it, and it is then added to free.
func (w *workIndex) addEntry(r state.Reader, at location, hash uint64) {
	from, ok := w.cursors.Get(cursor{group: at.group, rank: at.rank})
	if !ok {
		if _, complete := w.cursors.Get(cursorMarker(at.group)); complete {
			w.cursors.Set(cursor{group: at.group, rank: at.rank, next: at.ID})
		}
	}

	passed := at.ID.Less(from.next)
	blocked := w.joinBacklog(at, hash)
	s, skipped := w.spanBefore(at)
	if skipped {
		s.rows++
		w.spans.Set(s)
	} else if blocked && !passed {
		s.extend(r, at)
		w.spans.Set(s)
	}
	if !blocked && (passed || skipped) {
		w.free.Set(at)
	}
}

// removeEntry removes a deleted row from the index. The message must not have a timer.
func (w *workIndex) removeEntry(at location, hash uint64) {
	w.drop(at, hash)
	w.staged.Delete(at)
	if key := (orderingKey{at.group, hash}); hash != 0 && w.backlogs[key].last == at.slot {
		delete(w.backlogs, key)
	}

	if s, covers := w.spanBefore(at); covers && s.rows == 1 {
		w.spans.Delete(s)
	} else if covers {
		s.rows--
		w.spans.Set(s)
	}
}

// resetScan makes the next take scan a group from the start, so that replayed messages need not stay in
// free. The scan finds only messages without a row in Held, so the others remain in free. A group with
// blocked or leased messages is not reset, to avoid scanning them.
func (w *workIndex) resetScan(tx *state.Tx, group uint64) {
	if _, anyBlocked := w.firstBlocked(orderingKey{group: group}); anyBlocked || w.countLeased(group) > 0 {
		return
	}

	var seen []location
	w.free.Ascend(location{group: group}, func(p location) bool {
		if p.group == group {
			seen = append(seen, p)
		}
		return p.group == group
	})
	w.dropGroup(group)
	for _, p := range seen {
		if _, held := tx.Get(Held, p.key(group)); held {
			w.free.Set(p)
		}
	}

	// The scan must also skip the messages that are held now.
	w.timers.Ascend(timer{location: location{group: group}}, func(t timer) bool {
		if t.group == group {
			seen = append(seen, t.location)
		}
		return t.group == group
	})
	for _, p := range seen {
		w.cursors.Set(cursor{group: group, rank: p.rank, heldUpTo: stored.ID{Revision: ^uint64(0), Place: ^uint32(0)}})
	}
}

// dropGroup removes a group's cursors, spans, and free and blocked messages from the index. Its timers stay.
func (w *workIndex) dropGroup(group uint64) {
	for _, cur := range w.cursorsOf(group) {
		w.cursors.Delete(cur)
	}
	w.cursors.Delete(cursorMarker(group))
	delete(w.holdCaches, holdScope{group: group})
	delete(w.holdCaches, holdScope{group: group, retries: true})
	deleteFrom(w.free, location{group: group}, func(p location) bool { return p.group == group })
	deleteFrom(w.blocked, blockedMessage{location: location{group: group}}, func(b blockedMessage) bool { return b.group == group })
	deleteFrom(w.spans, span{location: location{group: group}}, func(s span) bool { return s.group == group })
}

// firstFrom returns the first item at or after from.
func firstFrom[T any](tree *btree.BTreeG[T], from T) (first T, ok bool) {
	tree.Ascend(from, func(item T) bool {
		first = item
		ok = true
		return false
	})
	return first, ok
}

// deleteFrom deletes consecutive items, starting at first, while belongs returns true.
func deleteFrom[T any](tree *btree.BTreeG[T], first T, belongs func(T) bool) {
	for {
		found, ok := firstFrom(tree, first)
		if !ok || !belongs(found) {
			return
		}
		tree.Delete(found)
	}
}

// cursorsOf returns the cursors of a group, highest priority first.
func (w *workIndex) cursorsOf(group uint64) (cursors []cursor) {
	w.cursors.Ascend(cursor{group: group}, func(c cursor) bool {
		if c.group != group {
			return false
		}
		cursors = append(cursors, c)
		return true
	})
	return cursors
}

// AnyHeld reports whether any hold or retry delay is running, in which case the lease clock must keep
// advancing. Expired holds do not need the clock, however long their messages wait for a take.
func AnyHeld(v *state.View) bool {
	w := v.Frozen(IndexWork).(*workIndex)
	_, now := leasetable.Clock(v)
	for group, more := uint64(0), true; more; {
		more = false
		w.timers.Ascend(timer{location: location{group: group}}, func(t timer) bool {
			group = t.group + 1
			more = true
			return false
		})

		held := false // the group's latest timer decides
		w.timers.Descend(timer{location: location{group: group}}, func(t timer) bool {
			held = more && t.leaseDeadline > now
			return false
		})
		if held {
			return true
		}
	}
	return false
}

// ReadyMessages returns how many messages of a group are neither in flight nor in a retry delay.
func ReadyMessages(v *state.View, group uint64) uint64 {
	count := ReadCount(v, group)
	return count.Messages - count.Held
}

// CountReady is ReadyMessages for an applier that has the group's current counters.
func CountReady(tx *state.Tx, group uint64, count *Count) uint64 {
	return count.Messages - workIndexOf(tx).countHeld(group, instantOf(tx))
}

// countHeld returns how many messages of a group are in flight or in a retry delay.
func (w *workIndex) countHeld(group uint64, now instant) uint64 {
	running := w.countLeased(group)
	w.timers.Ascend(timer{location: location{group: group}, leaseDeadline: now.lease + 1}, func(t timer) bool {
		if t.group == group && t.timeLeft(now) > 0 {
			running += uint64(t.preceding) + 1
		}
		return t.group == group
	})
	return running
}

// NextFinal returns the group in which a last allowed delivery times out next, and the milliseconds from
// wall until then.
func NextFinal(v *state.View, wall uint64) (group, left uint64, ok bool) {
	now := instantOf(v).atLeast(wall)
	v.Frozen(IndexWork).(*workIndex).finalTimers.Scan(func(t timer) bool {
		if l := t.timeLeft(now); !ok || l < left {
			group = t.group
			left = l
			ok = true
		}
		return left > 0 && t.leaseDeadline <= now.lease+wallWindow
	})
	return group, left, ok
}
