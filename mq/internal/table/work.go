package table

import (
	"github.com/tidwall/btree"

	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexWork says where the free messages of each group begin, and which are held until when.
const IndexWork = "mq_work"

// work is made from the rows of Held and of ordered messages. What commands make of it follows from the rows:
// see the package's comment.
type work struct {
	// free messages that the scan does not find: given back, or their holder's time is over,
	// or their ordering key is free again.
	free *btree.BTreeG[place]
	// timers of what is held, or rests after a failure, by group and time.
	timers *btree.BTreeG[timer]
	// ends are the timers that have a wall-clock time, by group and that time.
	ends *btree.BTreeG[timer]
	// finals are the timers at whose end no delivery is left, by time: nobody may be taking
	// messages then, so the leader's loop looks after them.
	finals *btree.BTreeG[timer]
	// busy ordering keys, with the number of their messages that are held or rest.
	busy *btree.BTreeG[busyKey]
	// blocked messages wait for their ordering key. The first of a key may be free too.
	blocked *btree.BTreeG[blockedMessage]
	// spans of rows that the scan skips.
	spans *btree.BTreeG[span]
	// backlogs of the keys that were last seen. It may lose entries at any time.
	backlogs map[orderingKey]backlog
	// cursors of the priorities that a group has. Before them nothing is left to take but
	// what free and blocked have.
	cursors *btree.BTreeG[cursor]

	// Neighbouring timers are added and dropped together.
	timersHint, endsHint btree.PathHint

	// visited counts the rows that takes have read. Only tests look at it.
	visited int
}

// place is where a message stands in a group.
type place struct {
	group uint64
	slot
}

func (p place) less(q place) bool {
	if p.group != q.group {
		return p.group < q.group
	}
	return p.slot.less(q.slot)
}

// timer is the end of a hold or a rest, in lease-clock milliseconds. Neighbouring messages of one
// publish that are taken together share a timer, which has the place of the last.
type timer struct {
	place
	at    uint64
	ends  uint64 // see Hold.Ends
	hash  uint64 // of the ordering key, 0 for none
	final bool
	more  uint32 // how many places before its own it covers; 0 if it has a hash or is final
}

func timerOf(at place, h *Hold) timer {
	return timer{place: at, at: h.Until, ends: h.Ends, hash: h.Order, final: h.Final}
}

// absorb extends t by the next timer if they can be one, and reports whether it did. Neither has a hash.
func (t *timer) absorb(next timer) bool {
	joined := *t
	joined.Place, joined.more = t.Place+1, 0
	if joined != next || t.final {
		return false
	}
	t.Place, t.more = next.Place, t.more+1
	return true
}

// cursor is where to go on in one priority of a group. Up to known, messages may be held that
// it has not passed: the index was built anew since they were taken.
type cursor struct {
	group       uint64
	order       byte // 0: the group's cursors are complete
	next, known ID
}

// isHeld reports whether a row at or after the cursor has a hold.
func (c *cursor) isHeld(r state.Reader, at place) (held bool) {
	if !c.known.less(at.ID) {
		_, held = r.Get(Held, at.key(at.group))
	}
	return held
}

func newWork() state.Index {
	w := &work{}
	w.clear()
	return w
}

func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

func (w *work) clear() {
	w.free = newTree(place.less)
	w.timers = newTree(func(a, b timer) bool {
		if a.group == b.group && a.at != b.at {
			return a.at < b.at
		}
		return a.less(b.place)
	})
	w.ends = newTree(func(a, b timer) bool {
		if a.group == b.group && a.ends != b.ends {
			return a.ends < b.ends
		}
		return a.less(b.place)
	})
	w.finals = newTree(func(a, b timer) bool { return a.at < b.at || a.at == b.at && a.less(b.place) })
	w.busy = newTree(func(a, b busyKey) bool { return a.compare(b.orderingKey) < 0 })
	w.blocked = newTree(blockedMessage.less)
	w.spans = newTree(func(a, b span) bool { return a.less(b.place) })
	w.cursors = newTree(func(a, b cursor) bool { return a.group < b.group || a.group == b.group && a.order < b.order })
	w.backlogs = nil
}

// Rebuild reads all holds and ordered messages. Cursors are found when a group is first taken from;
// then they pass over the held messages. A damaged row panics, which fails the loading.
func (w *work) Rebuild(r state.Reader) {
	w.clear()
	r.Scan(Held, nil, nil, func(k, v []byte) bool {
		hold, err := record.Decode[Hold](v)
		if err != nil {
			panic(err)
		}
		if hold.Acked {
			return true
		}
		at := place{group: readGroup(k), slot: readSlot(k)}
		w.addTimer(timerOf(at, &hold))

		known, _ := w.cursors.Get(cursor{group: at.group, order: at.order})
		known.group, known.order, known.known = at.group, at.order, at.ID // rows come in order
		w.cursors.Set(known)
		return true
	})
	w.rebuildBacklogs(r)
}

// Change does nothing: a row does not tell what was there before, so who writes one keeps the
// index too.
func (w *work) Change(state.TableID, []byte, []byte) {}

// Freeze shares what views ask for; the next change copies the nodes that it touches.
func (w *work) Freeze() any {
	return &work{free: w.free.Copy(), timers: w.timers.Copy(), ends: w.ends.Copy(), finals: w.finals.Copy()}
}

// Save is for commands of several steps.
func (w *work) Save() func() {
	before := work{
		free: w.free.Copy(), timers: w.timers.Copy(), ends: w.ends.Copy(), finals: w.finals.Copy(),
		busy: w.busy.Copy(), blocked: w.blocked.Copy(), spans: w.spans.Copy(), cursors: w.cursors.Copy(),
	}
	return func() { *w = before }
}

func workOf(tx *state.Tx) *work { return tx.Index(IndexWork).(*work) }

func (w *work) addTimer(t timer) {
	w.setTimer(t)
	if t.final {
		w.finals.Set(t)
	}
	if t.hash != 0 {
		w.holdKey(orderingKey{t.group, t.hash})
	}
}

func (w *work) setTimer(t timer) {
	w.timers.SetHint(t, &w.timersHint)
	if t.ends != 0 {
		w.ends.SetHint(t, &w.endsHint)
	}
}

// dropTimer forgets a hold. It gives false when its time was over already: then the message
// is free.
func (w *work) dropTimer(at place, h *Hold) (wasHeld bool) {
	var t timer
	w.timers.AscendHint(timerOf(at, h), func(found timer) bool {
		t = found
		wasHeld = t.group == at.group && t.at == h.Until && t.order == at.order && t.Revision == at.Revision && t.Place-at.Place <= t.more
		return false
	}, &w.timersHint)
	if !wasHeld {
		w.drop(at, h.Order)
		return false
	}

	// The messages after and before it keep their time.
	after := t.Place - at.Place
	before := t.more - after
	if after > 0 {
		t.more = after - 1
		w.setTimer(t)
	} else {
		w.timers.DeleteHint(t, &w.timersHint)
		w.ends.DeleteHint(t, &w.endsHint)
	}
	if before > 0 {
		t.Place, t.more = at.Place-1, before-1
		w.setTimer(t)
	}

	if h.Final {
		w.finals.Delete(t)
	}
	w.releaseKey(orderingKey{at.group, h.Order})
	return true
}

// drop forgets a message that nobody holds. The next one of its ordering key takes its place.
func (w *work) drop(at place, hash uint64) {
	w.free.Delete(at)
	if hash == 0 {
		return
	}
	w.blocked.Delete(blockedMessage{hash, at})
	if key := (orderingKey{at.group, hash}); !w.isBusy(key) {
		w.unblockNext(key)
	}
}

// endHolds frees what has come up in a group. It stops at the first message for which no delivery
// is left, and returns it.
func (w *work) endHolds(group uint64, now instant) (at place, final bool) {
	for from := (timer{place: place{group: group}}); ; {
		t, ok := w.firstTimer(group)
		if !ok || t.at > now.lease {
			if t, ok = w.nextExpiredByWall(from, now); !ok {
				return place{}, false
			}
			from = t
		}

		w.timers.Delete(t)
		w.ends.Delete(t)
		if t.final {
			w.finals.Delete(t)
		} else {
			for i := range t.more + 1 {
				w.free.Set(place{group, slot{t.order, ID{t.Revision, t.Place - i}}})
			}
		}
		w.releaseKey(orderingKey{group, t.hash})
		if t.final {
			return t.place, true
		}
	}
}

func (w *work) firstTimer(group uint64) (first timer, ok bool) {
	w.timers.Ascend(timer{place: place{group: group}}, func(t timer) bool {
		first, ok = t, t.group == group
		return false
	})
	return first, ok
}

// addEntry tells the index of a new row. Most stand behind the cursor, where the scan finds
// them; a delayed message or a dead letter comes back to its old place.
func (w *work) addEntry(r state.Reader, at place, hash uint64) {
	from, ok := w.cursors.Get(cursor{group: at.group, order: at.order})
	if !ok {
		if _, complete := w.cursors.Get(cursor{group: at.group}); complete {
			w.cursors.Set(cursor{group: at.group, order: at.order, next: at.ID})
		}
	}

	passed, blocked := at.ID.less(from.next), w.joinBacklog(at, hash)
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

// removeEntry tells the index that a row is deleted. Nobody holds its message.
func (w *work) removeEntry(at place, hash uint64) {
	w.drop(at, hash)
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

// restart makes the next take look at all messages of a group again, so that the index need not
// keep those that were put back among the older ones. It finds those that were never held; the
// others stay free here. A group with blocked messages keeps its index, which spares that scan.
func (w *work) restart(tx *state.Tx, group uint64) {
	if _, anyBlocked := w.firstBlocked(orderingKey{group: group}); anyBlocked {
		return
	}

	var seen []place
	w.free.Ascend(place{group: group}, func(p place) bool {
		if p.group == group {
			seen = append(seen, p)
		}
		return p.group == group
	})
	w.forget(group)
	for _, p := range seen {
		if _, held := tx.Get(Held, p.key(group)); held {
			w.free.Set(p)
		}
	}

	// Those that are held now are passed over too.
	w.timers.Ascend(timer{place: place{group: group}}, func(t timer) bool {
		if t.group == group {
			seen = append(seen, t.place)
		}
		return t.group == group
	})
	for _, p := range seen {
		w.cursors.Set(cursor{group: group, order: p.order, known: ID{^uint64(0), ^uint32(0)}})
	}
}

// forget drops all that the index has of a group.
func (w *work) forget(group uint64) {
	for _, order := range w.ordersOf(group) {
		w.cursors.Delete(order)
	}
	w.cursors.Delete(cursor{group: group})
	deleteFrom(w.free, place{group: group}, func(p place) bool { return p.group == group })
	deleteFrom(w.blocked, blockedMessage{place: place{group: group}}, func(b blockedMessage) bool { return b.group == group })
	deleteFrom(w.spans, span{place: place{group: group}}, func(s span) bool { return s.group == group })
}

func deleteFrom[T any](tree *btree.BTreeG[T], first T, belongs func(T) bool) {
	for {
		var found T
		ok := false
		tree.Ascend(first, func(item T) bool {
			found, ok = item, belongs(item)
			return false
		})
		if !ok {
			return
		}
		tree.Delete(found)
	}
}

// ordersOf gives the cursors of a group, the most urgent priority first.
func (w *work) ordersOf(group uint64) (orders []cursor) {
	w.cursors.Ascend(cursor{group: group, order: 1}, func(c cursor) bool {
		if c.group != group {
			return false
		}
		orders = append(orders, c)
		return true
	})
	return orders
}

// Waiting tells of a group whether messages may be there to be taken now. All of them can
// still be waiting for their ordering key. until is the time in milliseconds from wall
// after which to look again for a held one that comes free, 0 for none.
func Waiting(v *state.View, group, wall uint64) (ready bool, until uint64) {
	w := v.Frozen(IndexWork).(*work)
	count := readCount(v, group)
	ready = count.Messages > count.Held
	w.free.Ascend(place{group: group}, func(p place) bool {
		ready = ready || p.group == group
		return false
	})

	left, held := w.untilFirstEnd(group, instantOf(v).atLeast(wall))
	switch {
	case !held:
		return ready, 0
	case left == 0:
		return true, recheckAfter
	}
	return ready, left
}

// AnyHeld tells whether a message is held or rests, so whether the lease clock must go on. It need
// not for those whose time is over, however long nobody takes them.
func AnyHeld(v *state.View) bool {
	w := v.Frozen(IndexWork).(*work)
	_, now := leasetable.Clock(v)
	for group, more := uint64(0), true; more; {
		more = false
		w.timers.Ascend(timer{place: place{group: group}}, func(t timer) bool {
			group, more = t.group+1, true
			return false
		})

		held := false // the group's last timer tells
		w.timers.Descend(timer{place: place{group: group}}, func(t timer) bool {
			held = more && t.at > now
			return false
		})
		if held {
			return true
		}
	}
	return false
}

// countTimers gives how many messages of a group are held or rest.
func countTimers(v *state.View, group uint64) (running uint64) {
	now := instantOf(v)
	v.Frozen(IndexWork).(*work).timers.Ascend(timer{place: place{group: group}, at: now.lease + 1}, func(t timer) bool {
		if t.group == group && t.timeLeft(now) > 0 {
			running += uint64(t.more) + 1
		}
		return t.group == group
	})
	return running
}

// NextFinal returns the group in which the last delivery of a message ends first, and the
// milliseconds from wall until then.
func NextFinal(v *state.View, wall uint64) (group, left uint64, ok bool) {
	now := instantOf(v).atLeast(wall)
	v.Frozen(IndexWork).(*work).finals.Scan(func(t timer) bool {
		if l := t.timeLeft(now); !ok || l < left {
			group, left, ok = t.group, l, true
		}
		return left > 0 && t.at <= now.lease+wallWindow
	})
	return group, left, ok
}
