package queuetable

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sort"

	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MessageState says where a row of Messages is on its way to an acknowledgement. It is not stored, because a
// hold ends without a command. Delayed messages and dead letters are rows of other tables.
type MessageState uint8

// The states of a queued message.
const (
	Ready    MessageState = iota // the next take may deliver it
	Running                      // a consumer has it
	Retrying                     // it waits out the delay of a retry
	Blocked                      // another message of its ordering key is running or retrying
)

// stateAt returns the state of a hold's message, without regard to its ordering key.
func (h *Hold) stateAt(now instant) MessageState {
	switch {
	case h.timeLeft(now) == 0:
		return Ready
	case h.Requeued:
		return Retrying
	}
	return Running
}

// sinceAt returns when the state of a hold's message began, in Unix milliseconds. The end of an extended hold is
// known only by the lease clock, so its delivery has to do.
func (h *Hold) sinceAt(now instant) uint64 {
	switch h.stateAt(now) {
	case Running:
		return h.Since
	case Retrying:
		return cmp.Or(h.RequeuedAt, h.Since)
	default:
		return max(h.Since, h.RequeuedAt, min(h.WallDeadline, now.wall))
	}
}

// lastErrorAt returns why the latest failed delivery has failed. Only the next take adds a timeout to the history.
func (h *Hold) lastErrorAt(now instant) string {
	if !h.Requeued && h.timeLeft(now) == 0 {
		return reasonTimedOut
	}
	if len(h.History) == 0 {
		return ""
	}
	return h.History[len(h.History)-1].Reason
}

// blockers maps the hash of each busy ordering key to its first message that is running or retrying.
type blockers map[uint64]stored.ID

// readBlockers returns the blockers among the first maxSearchedHolds holds of a group.
func readBlockers(v *state.View, group uint64) (found blockers, err error) {
	work := v.Frozen(IndexWork).(*workIndex)
	if first, ok := firstFrom(work.busy, busyKey{orderingKey: orderingKey{group: group}}); !ok || first.group != group {
		return nil, nil
	}

	var hold Hold
	var holds record.Decoder[Hold, *Hold]
	found = blockers{}
	now := instantOf(v)
	prefix := stored.GroupPrefix(group)
	searched := 0
	v.Scan(Held, prefix, stored.PrefixEnd(prefix), func(key, row []byte) bool {
		if hold, err = holds.Decode(row); err != nil {
			return false
		}

		_, isKnown := found[hold.Order]
		if hold.Order != 0 && !isKnown && !hold.Acked && hold.timeLeft(now) > 0 {
			found[hold.Order] = MessageID(key)
		}
		searched++
		return searched < maxSearchedHolds
	})
	return found, err
}

// StateCounts holds the number of a group's queued messages in each state.
type StateCounts struct{ Ready, Running, Retrying, Blocked uint64 }

// CountStates counts the queued messages of a group by state. Its cost does not grow with the backlog.
func CountStates(v *state.View, group uint64) StateCounts {
	work := v.Frozen(IndexWork).(*workIndex)
	now := instantOf(v)

	counts := StateCounts{Running: work.countLeased(group)}
	work.timers.Ascend(timer{location: location{group: group}, leaseDeadline: now.lease + 1}, func(t timer) bool {
		switch {
		case t.group != group:
			return false
		case t.timeLeft(now) == 0:
		case t.isRetryDelay:
			counts.Retrying += uint64(t.preceding) + 1
		default:
			counts.Running += uint64(t.preceding) + 1
		}
		return true
	})

	waiting := remaining(StoredCount(v, group).Messages, counts.Running+counts.Retrying)
	if waiting > 0 {
		counts.Blocked = min(waiting, countBlockedMessages(v, group))
	}
	counts.Ready = waiting - counts.Blocked
	return counts
}

// maxExaminedRows limits the messages that countBlockedMessages reads.
const maxExaminedRows = 5_000

// countBlockedMessages counts the messages whose ordering key is busy. The work index knows only the long backlogs
// and what takes have passed, so the head of the group is read from its rows. Behind that head, the count can miss
// shortBacklog messages of each key. A damaged row ends the count; a take or a peek reports it.
func countBlockedMessages(v *state.View, group uint64) (count uint64) {
	busy, _ := readBlockers(v, group)
	if len(busy) == 0 {
		return 0
	}

	var entry Entry
	var unexamined *location
	now := instantOf(v)
	prefix := stored.GroupPrefix(group)
	examined := 0
	v.Scan(Messages, prefix, stored.PrefixEnd(prefix), func(key, row []byte) bool {
		if examined++; examined > maxExaminedRows {
			unexamined = &location{group, readSlot(key)}
			return false
		}
		if entry.decode(row) != nil {
			return false
		}

		if _, isBusy := busy[entry.Order]; isBusy && !isHeldAt(v, key, now) {
			count++
		}
		return true
	})

	if unexamined != nil {
		work := v.Frozen(IndexWork).(*workIndex)
		for _, hash := range slices.Sorted(maps.Keys(busy)) {
			count += work.countBlockedFrom(blockedMessage{hash, *unexamined})
		}
	}
	return count
}

// isHeldAt reports whether the message with a key is running or retrying.
func isHeldAt(r state.Reader, key []byte, now instant) bool {
	row, ok := r.Get(Held, key)
	if !ok {
		return false
	}
	hold, err := record.Decode[Hold](row)
	return err == nil && hold.timeLeft(now) > 0
}

// countBlockedFrom counts the indexed messages of one ordering key from a location on, without visiting them.
func (w *workIndex) countBlockedFrom(from blockedMessage) uint64 {
	sharesKey := func(b blockedMessage) bool { return b.group == from.group && b.hash == from.hash }
	if first, ok := firstFrom(w.blocked, from); !ok || !sharesKey(first) {
		return 0
	}

	search := func(isPast func(blockedMessage) bool) int {
		return sort.Search(w.blocked.Len(), func(i int) bool {
			b, _ := w.blocked.GetAt(i)
			return isPast(b)
		})
	}
	start := search(func(b blockedMessage) bool { return !b.less(from) })
	end := search(func(b blockedMessage) bool { return from.less(b) && !sharesKey(b) })
	return uint64(end - start)
}

// MessageStatus is what a user needs to know about a message that has not been acknowledged.
type MessageStatus struct {
	State     MessageState
	Since     uint64    // Unix milliseconds; for Ready and Blocked, when the wait for a consumer began
	BlockedBy stored.ID // set if State is Blocked
	LastError string
}

// StatusReader finds the status of the messages of one group in one view.
type StatusReader struct {
	now  instant
	busy blockers
}

// NewStatusReader returns a reader for a group.
func NewStatusReader(v *state.View, group uint64) (*StatusReader, error) {
	busy, err := readBlockers(v, group)
	return &StatusReader{now: instantOf(v), busy: busy}, err
}

// StatusOf returns the status of a message of the reader's group.
func (r *StatusReader) StatusOf(m *QueuedMessage) MessageStatus {
	status := MessageStatus{State: Ready, Since: m.DueAt()}
	if m.Hold != nil {
		status = MessageStatus{State: m.Hold.stateAt(r.now), Since: m.Hold.sinceAt(r.now), LastError: m.Hold.lastErrorAt(r.now)}
	}

	if blocker, isBusy := r.busy[m.Order]; isBusy && status.State == Ready {
		status.State = Blocked
		status.BlockedBy = blocker
	}
	return status
}

// locate returns the place of a group's queued message, whatever its priority. ranks is the result of ranksOf.
func locate(r state.Reader, group uint64, ranks []byte, id stored.ID) (at location, ok bool) {
	for _, rank := range ranks {
		at = location{group, slot{rank, id}}
		if _, ok := r.Get(Messages, at.key(group)); ok {
			return at, true
		}
	}
	return location{}, false
}

// GetQueued returns a queued message of a group, and reports whether it exists.
func GetQueued(r state.Reader, group uint64, id stored.ID) (found QueuedMessage, ok bool, err error) {
	at, ok := locate(r, group, ranksOf(r, group), id)
	if !ok {
		return found, false, nil
	}

	err = ScanMessages(r, group, at.key(group), func(_ []byte, m QueuedMessage) bool {
		found = m
		found.Message = bytes.Clone(m.Message)
		return false
	})
	return found, err == nil, err
}
