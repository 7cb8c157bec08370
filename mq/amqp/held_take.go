package amqp

import (
	"errors"
	"sync"

	"nekoq/internal/piggyback"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// While a queue keeps up with its messages, the dispatcher sends its take before the next message exists. The leader
// holds the take, and logs it behind the next publish, so one entry stores and delivers the message.

// planHeld completes a take that waits for the next publish, or returns no receivers. A dispatcher sends one after each
// delivery of the queue, so an idle one costs nothing.
func (d *dispatcher) planHeld(view *state.View, take *amqptable.Deliver, active queuetable.ConsumerID) (receivers []*consumer) {
	taken := queuetable.StoredCount(view, d.group).Taken
	if d.takenAtHold == nil {
		d.takenAtHold = new(taken)
	}
	if taken == *d.takenAtHold || !d.mayAskAhead(active) {
		return nil
	}

	receivers = assign(take, d.consumers.next(active, spareMessages), spareMessages)
	if len(receivers) > 0 {
		d.takenAtHold = new(taken)
	}
	return receivers
}

// holdTake waits for the next publish with a take on the leader, and sends its messages.
func (d *dispatcher) holdTake(take *amqptable.Deliver, receivers []*consumer) error {
	ticket := piggyback.After(d.queue, queuetable.MaxTakeHold)

	// The next plan must not miss the events and signals that awaitChange has consumed.
	d.drained = false
	defer d.wake()

	var watching sync.WaitGroup
	defer watching.Wait()
	defer ticket.End()
	watching.Go(func() {
		d.awaitChange(ticket)
		ticket.End()
	})

	ctx, permitted := d.authorize(receivers)
	if !permitted {
		return nil
	}
	result, err := session.SubmitFor[queuetable.Delivered](piggyback.NewContext(ctx, ticket), d.session, amqptable.KindDeliver, take)
	if errors.Is(err, piggyback.ErrWithdrawn) || d.isOutdated(err) {
		return nil
	}
	if err != nil {
		return err
	}

	for _, c := range receivers {
		c.failIfDenied() // a login expires without a change of the rules, so the guard has not noticed
	}
	return d.distribute(&result.Taken, receivers)
}

// awaitChange returns when the held take has ended, or the dispatcher has something else to do. Meanwhile it passes
// on acknowledgements. It runs beside holdTake, and so must not use the roster.
func (d *dispatcher) awaitChange(ticket *piggyback.Ticket) {
	for d.contenders.Load() == 0 && d.holdAcks() {
		select {
		case <-d.woken:
		case <-d.timer.C:
			return
		case <-ticket.Ended():
			return
		}

		_, _, _ = d.events.Poll() // renews a subscription that has lagged; fails only when the node stops
		if !d.isCaughtUp() {
			return
		}
	}
}

func (d *dispatcher) isCaughtUp() bool {
	now := uint64(d.listener.deps.Clock.Now().UnixMilli())
	caughtUp, _ := replica.Read(d.listener.ctx, d.listener.deps.Replica, replica.Stale, func(view *state.View) bool {
		outlook := queuetable.ReadOutlook(view, d.group, now)
		return outlook.IsCaughtUp()
	})
	return caughtUp
}

// holdAcks lets the buffered acknowledgements wait on the leader. It returns false if they must be stored at once.
func (d *dispatcher) holdAcks() bool {
	return d.acks.passOn(func(batch *ackBatch) bool {
		return d.listener.consuming.heldAcks.Go(d.group, batch.ticket, func() {
			defer close(batch.applied)
			ctx := piggyback.NewContext(d.listener.asNode(), batch.ticket)
			d.listener.submitSettle(ctx, d.session, queuetable.Settle{Action: queuetable.Ack, Receipts: batch.receipts})
		})
	})
}
