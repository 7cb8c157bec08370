package queuetable

import (
	"time"

	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// Outlook tells a node whether a take from a group is worth its command. It is valid as long as its view.
type Outlook struct {
	view   *state.View
	work   *workIndex
	exists bool
	group  topology.NamedGroup
	queue  topology.Queue
	count  Count
	now    instant

	unacked, firstEnd uint64 // the results of countUnacked, once it has run
}

// ReadOutlook returns the outlook of a group at wall, in Unix milliseconds, which may be later than the view's last command.
func ReadOutlook(v *state.View, group, wall uint64) Outlook {
	o := Outlook{
		view:  v,
		work:  v.Frozen(IndexWork).(*workIndex),
		count: StoredCount(v, group),
		now:   instantOf(v).atLeast(wall),
	}
	o.group, o.exists = topology.Read(v).GetGroupByNumber(group)
	o.queue, _ = topology.Read(v).GetQueue(o.group.Queue)
	return o
}

// IsActive reports whether the group exists, and neither it nor its queue is paused. Resuming emits an event.
func (o *Outlook) IsActive() bool { return o.exists && !o.group.Paused && !o.queue.Paused }

// Deliverable reports whether a take from the group may find messages now, although all of them may turn
// out to be blocked by their ordering keys. recheckIn is the number of milliseconds after which to check
// again without an event, or 0 for never.
func (o *Outlook) Deliverable() (ready bool, recheckIn uint64) {
	if !o.IsActive() {
		return false, 0
	}

	ready, recheckIn = o.hasFreeMessages()
	if !ready || o.queue.Limits.IsZero() {
		return ready, recheckIn
	}

	if allowance, wait := o.Allowance(); allowance == 0 {
		return false, wait
	}
	if o.hasUnblockedMessages() { // a take may come too early by the leader's clock, and no event follows it
		return true, recheckAfter
	}
	return true, recheckIn
}

// IsCaughtUp reports whether no message of the group waits, and the next one could be delivered at once. Its takes and
// acknowledgements may then wait on the leader for the next publish.
func (o *Outlook) IsCaughtUp() bool {
	if !o.IsActive() {
		return false
	}
	if ready, _ := o.hasFreeMessages(); ready {
		return false
	}
	if k := o.group.Consumer; k != nil && atMaxAckPending(k, &o.count) {
		return false
	}

	allowance, _ := o.Allowance()
	return allowance > 0
}

// hasFreeMessages is Deliverable without pauses and delivery limits.
func (o *Outlook) hasFreeMessages() (ready bool, recheckIn uint64) {
	_, anyFree := o.work.firstFree(o.group.Number)
	takesNew := o.group.Consumer == nil || !atMaxAckPending(o.group.Consumer, &o.count)
	ready = anyFree || (o.count.Messages > o.count.Held && takesNew)

	left, held := o.work.untilFirstEnd(o.group.Number, o.now)
	switch {
	case !held:
		return ready, 0
	case left == 0:
		return true, recheckAfter
	}
	return ready, left
}

// hasUnblockedMessages reports whether a free message is not known to wait for its ordering key.
func (o *Outlook) hasUnblockedMessages() bool {
	_, anyFree := o.work.firstFree(o.group.Number)
	return anyFree || o.count.Messages > o.count.Held+o.work.countBlocked(o.group.Number)
}

// Allowance estimates how many deliveries the queue's limits allow. If none, wait is the number of milliseconds
// after which that may have changed without an event.
func (o *Outlook) Allowance() (deliveries, wait uint64) {
	deliveries = unlimited

	if o.queue.Limits.Rate > 0 {
		p := o.pacer()
		if deliveries = p.due(); deliveries == 0 {
			return 0, max(p.untilNext(), minPaceWait)
		}
	}

	if limit := o.queue.Limits.MaxUnacked; limit > 0 {
		unacked, firstEnd := o.countUnacked()
		if unacked >= limit {
			return 0, min(firstEnd, unackedRecheck)
		}
		deliveries = min(deliveries, limit-unacked)
	}
	return deliveries, 0
}

func (o *Outlook) pacer() pacer {
	now := max(uint64(o.view.Time()), o.now.wall*uint64(time.Millisecond))
	return readPacer(o.view, o.group.Number, o.queue.Limits.Rate, now, catchUp)
}

// countUnacked counts the messages that consumers have, until it reaches the queue's limit. firstEnd is the number
// of milliseconds until the first of those holds ends. It passes over the retry delays, so it does that only once.
func (o *Outlook) countUnacked() (unacked, firstEnd uint64) {
	if o.firstEnd != 0 {
		return o.unacked, o.firstEnd
	}

	group := o.group.Number
	o.unacked = o.work.countLeased(group)
	o.firstEnd = LeasedTimeLeft
	o.work.timers.Ascend(timer{location: location{group: group}, leaseDeadline: o.now.lease + 1}, func(t timer) bool {
		if t.group != group {
			return false
		}
		if !t.isRetryDelay && t.timeLeft(o.now) > 0 {
			o.unacked += uint64(t.preceding) + 1
			o.firstEnd = min(o.firstEnd, t.timeLeft(o.now))
		}
		return o.unacked < o.queue.Limits.MaxUnacked
	})
	return o.unacked, o.firstEnd
}

// WaitReason names the setting that keeps the messages of a group from its consumers.
type WaitReason uint8

// The reasons, of which the first that applies is reported.
const (
	NoWait WaitReason = iota
	QueuePaused
	GroupPaused
	AtMaxUnacked
	AtRate
)

// WaitReason returns why the group delivers nothing. A limit is a reason only while messages are ready.
func (o *Outlook) WaitReason() WaitReason {
	limits := o.queue.Limits
	switch {
	case o.queue.Paused:
		return QueuePaused
	case o.group.Paused:
		return GroupPaused
	case limits.IsZero() || o.count.Messages == o.work.countHeld(o.group.Number, o.now):
		return NoWait
	}

	if limits.MaxUnacked > 0 {
		if unacked, _ := o.countUnacked(); unacked >= limits.MaxUnacked {
			return AtMaxUnacked
		}
	}
	if limits.Rate > 0 && o.pacer().isAtRate() {
		return AtRate
	}
	return NoWait
}
