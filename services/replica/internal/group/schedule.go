package group

import (
	"slices"
	"time"
)

// A batch costs far more than a command, so commands may wait for a fuller one.
const (
	// A service with this many commands or bytes waiting has a full batch.
	fullCommands = 64
	fullBytes    = 512 << 10
	// Fewer than minWriters concurrent writers would only wait for each other.
	minWriters = 3
	// A batch waits for all of up to fewWriters, such as the listeners of the nodes. Of more, half are
	// enough: the others prepare their commands while it is synced.
	fewWriters = 5
	// waitFactor times the queuing time limits the wait.
	waitFactor = 3
)

// A command is applied after everything that is already in flight. While several services write, each
// therefore has a budget of work in flight.
const (
	// budgetPerMillisecond is the budget in bytes for each millisecond of the base latency.
	budgetPerMillisecond = 128 << 10
	// activeFor is how long a service counts as writing after its last command. Housekeeping does not count, or the
	// renewals of a listener's own lease would always keep its producers to a budget.
	activeFor = 10 * time.Second
)

// A flood also delays others by saturating processors and disks. While a light service writes steadily, a
// bulk service therefore yields: it has half the budget, and pauses after a batch that was slow.
const (
	bulkCost  = 16 << 10 // a service is bulk if several writers have this much work outstanding, and otherwise light
	steadyFor = 100 * time.Millisecond
	// The pause is pauseFactor times what the batch took beyond twice the base latency.
	pauseFactor = 3
	maxPause    = 50 * time.Millisecond
)

// wakeLocked wakes a goroutine in Take if a batch is due.
func (q *Queue) wakeLocked(now time.Time) {
	if q.inflight < q.opts.Slots && q.dueLocked(now) != nil {
		q.cond.Signal()
	}
}

// dueLocked returns the first lane whose commands should leave now. If there is none, it sets the timer for the next.
func (q *Queue) dueLocked(now time.Time) *lane {
	for _, l := range q.lanes {
		if !q.mayTakeLocked(l, now) {
			continue
		}
		if l.inflight > 0 && q.inflight >= q.opts.Slots-1 && q.contendedLocked(l, now) {
			continue // the last slot is for a service that has nothing in flight
		}

		due := later(q.dueTimeLocked(l), l.pausedUntil)
		if !due.After(now) {
			return l
		}
		if q.timerDue.IsZero() || due.Before(q.timerDue) {
			q.timerDue = due
			q.timer.Reset(due.Sub(now))
		}
	}
	return nil
}

func (q *Queue) onTimer() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.timerDue = time.Time{}
	q.wakeLocked(time.Now())
}

// dueTimeLocked returns when the commands of l stop waiting for others, or the zero time if they need not wait.
func (q *Queue) dueTimeLocked(l *lane) time.Time {
	writers := max(l.writers, l.count+l.inflight)
	enough := min(max(writers/2, fewWriters), writers, fullCommands)
	awaitsWriters := writers >= minWriters && l.count < enough
	isFull := l.count >= fullCommands || l.bytes >= fullBytes
	awaitsOthers := awaitsWriters || q.held.expectsFollower(l)
	if isFull || !awaitsOthers || q.closeErr != nil {
		return time.Time{}
	}

	// Writers return when a batch finishes, so the wait counts from the lane's last batch.
	due := later(l.lastTaken, l.lastFinished).Add(waitFactor * q.latency.queuing())

	// Spread the slots over the latency, or the first few commands of a burst would occupy them all.
	if l.inflight > 0 && writers > q.opts.Slots {
		due = later(due, l.lastTaken.Add(q.latency.mean/time.Duration(q.opts.Slots)))
	}

	if limit := l.waitingSince.Add(q.opts.MaxDelay); due.After(limit) {
		return limit
	}
	return due
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// yieldsLocked reports whether l is bulk while a light service writes steadily. Only the log's own queue yields.
func (q *Queue) yieldsLocked(l *lane, now time.Time) bool {
	return l.bulk && !q.opts.Forwards && q.closeErr == nil && slices.ContainsFunc(q.lanes, func(other *lane) bool {
		return !other.bulk && now.Sub(other.lastFinished) < steadyFor && other.isActive(now)
	})
}

// contendedLocked reports whether l must leave room for another service. A closed queue drains freely.
func (q *Queue) contendedLocked(l *lane, now time.Time) bool {
	return q.closeErr == nil && slices.ContainsFunc(q.lanes, func(other *lane) bool {
		return other != l && (other.count > 0 || other.isActive(now))
	})
}

// mayTakeLocked reports whether l has a command that fits into its budget. A single command always does.
func (q *Queue) mayTakeLocked(l *lane, now time.Time) bool {
	if l.count == 0 {
		return false
	}

	budget := budgetPerMillisecond * max(q.latency.base.Milliseconds(), 1)
	if q.yieldsLocked(l, now) {
		budget /= 2
	}
	return l.inflight == 0 || l.inflightCost+l.nextCost() <= budget || !q.contendedLocked(l, now)
}

// fillLocked moves commands to b: one from each lane in turn, beginning with due.
func (q *Queue) fillLocked(b *Batch, due *lane) {
	i := slices.Index(q.lanes, due)
	q.lanes = append(slices.Delete(q.lanes, i, i+1), due)
	others := q.lanes[:len(q.lanes)-1]
	if q.opts.Forwards {
		others = nil
	}

	q.prependHeldLocked(b)
	for more := true; more; {
		more = q.moveLocked(b, due)
		for _, l := range others {
			more = q.moveLocked(b, l) || more
		}
	}

	q.timer.Stop()
	q.timerDue = time.Time{}
	q.appendHeldLocked(b)
	q.held.noteFollowers(b)
}

// moveLocked moves the oldest command of l to b, or drops it if it was withdrawn. It returns false if
// there is none or it does not fit.
func (q *Queue) moveLocked(b *Batch, l *lane) bool {
	if !q.mayTakeLocked(l, b.began) || l.pausedUntil.After(b.began) {
		return false
	}
	if !b.fits(l.head) {
		return false
	}

	cost := l.nextCost()
	p := q.popLocked(l)
	p.cost = cost
	if b.add(p) {
		l.inflight++
		l.inflightCost += cost
		l.lastTaken = b.began
	}
	return true
}

// noteFinished releases the slot and the budgets of b, and updates the estimates.
func (q *Queue) noteFinished(b *Batch, outcomes []Outcome) {
	q.mu.Lock()
	defer q.mu.Unlock()

	now := time.Now()
	var pause time.Duration
	if outcomes[0].Result.Index != 0 { // the time of a batch that failed says nothing about the log
		took := now.Sub(b.began)
		q.latency.observe(took, now)
		pause = min(pauseFactor*(took-2*q.latency.base), maxPause)
	}

	if b.feed != nil {
		b.feed.index = outcomes[0].Result.Index
	}

	for _, l := range q.lanes {
		if !slices.ContainsFunc(b.proposals, func(p *proposal) bool { return p.lane == l }) {
			continue
		}
		l.measureLoad(now)
		if q.yieldsLocked(l, now) {
			l.pausedUntil = now.Add(pause)
		}
	}

	for i, p := range b.proposals {
		l := p.lane
		if l == nil {
			continue
		}
		l.inflight--
		l.inflightCost -= p.cost
		l.extraWork += (max(outcomes[i].Work-p.size, 0) - l.extraWork) / 8
	}

	q.inflight--
	q.wakeLocked(now)
}
