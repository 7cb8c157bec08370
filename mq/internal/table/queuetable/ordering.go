package queuetable

import (
	"cmp"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// While a worker holds a message, the other messages with its ordering key are blocked, and a take must
// skip them. A scan would read each of them once, which for a long backlog stalls all writes. So once a
// key has a backlog, its further messages are indexed as blocked when they are stored, and the scan skips
// the spans of rows that they occupy.
//
// Invariant: a blocked message has a predecessor with the same key that is held, free or not yet scanned.
// Code that holds, releases or removes a message must free the first blocked message of its key.

const (
	// shortBacklog is how many messages of a key are left to the scan. Most keys never have more, and
	// their messages cost no memory.
	shortBacklog = 8
	// maxBacklogs limits the number of keys whose messages are counted. At the limit, all counts are reset.
	maxBacklogs = 1 << 16
)

// orderingKey is the hash of an ordering key in a group.
type orderingKey struct{ group, hash uint64 }

func (k orderingKey) compare(l orderingKey) int {
	return cmp.Or(cmp.Compare(k.group, l.group), cmp.Compare(k.hash, l.hash))
}

// busyKey counts the messages of an ordering key that are in flight or in a retry delay.
type busyKey struct {
	orderingKey
	count int
}

// blockedMessage is a message that waits for its ordering key. It sorts by group, key hash and slot.
type blockedMessage struct {
	hash uint64
	location
}

func (b blockedMessage) less(c blockedMessage) bool {
	if b.group == c.group && b.hash != c.hash {
		return b.hash < c.hash
	}
	return b.location.less(c.location)
}

// backlog counts the messages of a key that were left to the scan.
type backlog struct {
	last  slot // the message counted last, which still exists
	count int
}

// span is a range of rows that the scan can skip, because the index already tracks all of them. It lies
// within one priority, at or after that priority's cursor.
type span struct {
	location // the first row
	last     stored.ID
	rows     int
}

func (w *workIndex) isBusy(key orderingKey) bool {
	_, busy := w.busy.Get(busyKey{orderingKey: key})
	return busy
}

// holdKey counts a held message of an ordering key.
func (w *workIndex) holdKey(key orderingKey) {
	busy, _ := w.busy.Get(busyKey{orderingKey: key})
	w.busy.Set(busyKey{key, busy.count + 1})
}

// releaseKey undoes holdKey. When no message of the key is held any more, it unblocks the next message.
func (w *workIndex) releaseKey(key orderingKey) {
	if key.hash == 0 {
		return
	}
	if busy, _ := w.busy.Get(busyKey{orderingKey: key}); busy.count > 1 {
		w.busy.Set(busyKey{key, busy.count - 1})
		return
	}
	w.busy.Delete(busyKey{orderingKey: key})
	w.unblockNext(key)
}

// unblockNext frees the first blocked message of an ordering key. It is idempotent: the message
// stays in blocked until it is held or removed.
func (w *workIndex) unblockNext(key orderingKey) {
	if first, ok := w.firstBlocked(key); ok && first.hash == key.hash {
		w.free.Set(first.location)
	}
}

// firstBlocked returns the first blocked message of a key, or else of the group's next key.
func (w *workIndex) firstBlocked(key orderingKey) (first blockedMessage, ok bool) {
	first, ok = firstFrom(w.blocked, blockedMessage{key.hash, location{group: key.group}})
	return first, ok && first.group == key.group
}

// joinBacklog blocks a new message if it follows a long backlog of its key, and reports whether it did.
func (w *workIndex) joinBacklog(at location, hash uint64) bool {
	if hash == 0 {
		return false
	}

	key := orderingKey{at.group, hash}
	first, anyBlocked := w.firstBlocked(key)
	known := w.backlogs[key]
	followsBlocked := anyBlocked && first.hash == hash && first.less(blockedMessage{hash, at})
	followsLongBacklog := known.count >= shortBacklog && known.last.less(at.slot)
	if followsBlocked || followsLongBacklog {
		w.blocked.Set(blockedMessage{hash, at})
		return true
	}

	if w.backlogs == nil || len(w.backlogs) == maxBacklogs {
		w.backlogs = map[orderingKey]backlog{}
	}
	w.backlogs[key] = backlog{at.slot, known.count + 1}
	return false
}

// spanBefore returns the last span of the same group and priority that starts at or before at, and
// reports whether it covers at.
func (w *workIndex) spanBefore(at location) (s span, covers bool) {
	w.spans.Descend(span{location: at}, func(found span) bool {
		if found.group == at.group && found.rank == at.rank {
			s = found
			covers = !found.last.Less(at.ID)
		}
		return false
	})
	return s, covers
}

// extend adds a row after the end of a span. It begins a new span if other rows lie between.
func (s *span) extend(r state.Reader, at location) {
	joins := s.rows > 0
	if next := s.last.Next(); joins && next != at.ID {
		joins = !statetable.Any(r, Messages, slot{at.rank, next}.key(at.group), at.key(at.group))
	}

	if !joins {
		*s = span{location: at}
	}
	s.last = at.ID
	s.rows++
}

// rebuildBacklogs indexes the blocked messages during Rebuild. It reads only the groups that an ordered
// topic can reach.
func (w *workIndex) rebuildBacklogs(r state.Reader) {
	for _, group := range topology.OrderedGroups(r) {
		prefix := stored.GroupPrefix(group)
		r.Scan(Messages, prefix, stored.PrefixEnd(prefix), func(k, v []byte) bool {
			entry := stored.Intact(DecodeEntry(v))

			at := location{group, readSlot(k)}
			if from, _ := w.cursors.Get(cursor{group: group, rank: at.rank}); !from.isHeld(r, at) {
				w.addEntry(r, at, entry.Order)
			}
			return true
		})
	}
}
