package mq

import (
	"slices"
	"sync"
	"time"

	"nekoq/internal/piggyback"
	"nekoq/mq/internal/table/queuetable"
)

// While a group keeps up with its messages, the pool sends its take before the next message exists. The leader holds
// the take, and logs it behind the next publish, so one entry stores and delivers the message.

// mayHoldTake reports whether the pool should send its next take in advance. It does so once after each delivery of
// the group, so an idle one costs nothing, and only in its turn.
func (p *pool) mayHoldTake(next *takePlan) bool {
	if p.takenAtHold == nil {
		p.takenAtHold = new(next.Taken)
	}
	return next.caughtUp && next.Taken != *p.takenAtHold && p.turns.isFirst(next.Rotation)
}

// holdTake waits for the next publish with a take on the leader, for at most maxWait.
func (p *pool) holdTake(waiting []*waiter, next *takePlan, maxWait time.Duration) error {
	p.takenAtHold = new(next.Taken)
	workers := next.workers(waiting)
	ticket := piggyback.After(p.key.queue, queuetable.MaxTakeHold)

	var watching sync.WaitGroup
	defer watching.Wait()
	defer ticket.End()
	watching.Go(func() {
		p.awaitChange(ticket, waiting[:len(workers)], next, maxWait)
		ticket.End()
	})

	_, err := p.take(waiting, workers, next.turn, ticket)
	return err
}

// awaitChange returns when the held take has ended, or the pool has something else to do.
func (p *pool) awaitChange(ticket *piggyback.Ticket, included []*waiter, planned *takePlan, maxWait time.Duration) {
	until := p.set.clock.Now().Add(maxWait)
	timer := time.NewTimer(maxWait)
	defer timer.Stop()

	for {
		select {
		case <-ticket.Ended():
			return
		case <-timer.C:
			return

		case <-p.wake:
			if slices.ContainsFunc(included, (*waiter).hasLeft) {
				return
			}
			for _, w := range p.activeWaiters(maxActiveWaiters) {
				until = earlier(until, w.deadline)
			}

		case <-p.ready:
			_, _, _ = p.events.Poll() // as in subscribe
			g, err := p.readGroup()
			if err != nil || !g.caughtUp {
				return
			}
			// A delivery moves the rotation on. It is most likely this take's own, whose result is on the way.
			if g.Taken == planned.Taken && !slices.Equal(g.Rotation, planned.Rotation) {
				return
			}
			until = earlier(until, p.set.clock.Now().Add(g.recheckIn))
		}
		timer.Reset(until.Sub(p.set.clock.Now()))
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
