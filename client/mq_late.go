package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	txnapi "nekoq/services/txn/api"
)

// A process that is suspended or cut off cannot extend its deadlines, but its handlers may complete their work. To
// keep that work from being repeated, the consumer marks such an acknowledgement as late, and does not start a later
// delivery of the message until the server has responded:
//
//	the earlier handler does not complete     the later delivery is handled as usual
//	the late acknowledgement is stale_token   likewise
//	it is accepted, or the message is gone    the later delivery is void
//
// A later delivery can also arrive after that response. If it started, two consumers could repeat an ordered message
// for ever, because the handler of each has the other's acknowledgement refused. So the consumer remembers the receipt,
// and repeats the acknowledgement when the message arrives. Only the server knows whether it is new work, as after a seek.

// trackLocked gives a new delivery its first phase.
func (c *consumer) trackLocked(d *delivery) {
	d.phase = queued
	if !d.isStored() {
		return
	}

	earlier := c.byID[d.id]
	if earlier != nil && earlier.phase == queued {
		earlier.lost = true // so that it does not start too
		c.extended.Broadcast()
	}
	if earlier == nil || earlier.phase == queued || earlier.phase == ended {
		ack, isRemembered := c.lateAcks.byID[d.id]
		if !isRemembered {
			c.byID[d.id] = d
			return
		}
		earlier = c.repeatAcknowledgementLocked(d.id, ack.receipt)
	}

	if superseded := earlier.later; superseded != nil {
		superseded.lost = true
		c.releaseLocked(superseded)
	}
	d.phase, earlier.later = waiting, d
}

// waitsForHandlerLocked reports whether the handler of an earlier delivery of d's message is running. If d were
// returned to the queue, it would come straight back, or another consumer would repeat the work.
func (c *consumer) waitsForHandlerLocked(d *delivery) bool {
	return d.phase == waiting && c.byID[d.id].phase == running
}

// releaseLaterLocked lets the delivery that waits for earlier, if there is one, be handled as usual.
func (c *consumer) releaseLaterLocked(earlier *delivery) {
	if later := earlier.later; later != nil && later.phase == waiting {
		c.byID[later.id] = later
		c.releaseLocked(later)
	}
	earlier.later = nil
}

func (c *consumer) releaseLocked(d *delivery) {
	if d.phase != waiting {
		return
	}
	if c.unhandled == c.running {
		c.waitingSince = time.Now()
	}
	d.phase = queued
	c.unhandled++

	switch {
	case !d.hasTurn: // it stays behind a message with the same ordering key
	case c.stopping:
		c.recordLocked(outcome{d: d, action: api.Return})
	default:
		c.addReadyLocked(d)
		wake.Notify(c.received)
	}
}

// discardLaterLocked forgets the delivery that waits for earlier, if there is one, because its message is gone.
func (c *consumer) discardLaterLocked(earlier *delivery) {
	later := earlier.later
	earlier.later = nil
	if later == nil || later.phase != waiting {
		return
	}

	c.forgetLocked(later)
	if later.hasTurn {
		c.passTurnLocked(later, true /* isGone */)
		return
	}
	order := later.m.Order
	c.blocked[order] = slices.DeleteFunc(c.blocked[order], func(d *delivery) bool { return d == later })
}

// isLate reports whether a delivery's work counts, although its receipt may no longer be valid. The caller holds the
// consumer's lock.
func (d *delivery) isLate(now time.Time) bool {
	if !d.completed || d.selfSettled || !d.isStored() {
		return false
	}
	return d.lost || d.later != nil || !now.Before(d.deadline.at)
}

// acknowledge sends the acknowledgements of messages whose handlers have returned nil.
func (c *consumer) acknowledge(ctx context.Context, messages []*delivery) {
	var late []*delivery
	now := time.Now()
	c.mu.Lock()
	inTime := slices.DeleteFunc(messages, func(d *delivery) bool {
		isLate := d.isLate(now)
		if isLate {
			late = append(late, d)
		}
		return isLate
	})
	c.mu.Unlock()

	if len(inTime) > 0 {
		late = append(late, c.acknowledgeInTime(ctx, inTime)...)
	}
	if len(late) > 0 {
		c.acknowledgeLate(ctx, late)
	}
}

// acknowledgeInTime sends plain acknowledgements. It returns the messages that have become late on the way.
func (c *consumer) acknowledgeInTime(ctx context.Context, messages []*delivery) (late []*delivery) {
	refused, _ := c.settleWithRetry(ctx, SettleMessages{Queue: c.sub.Queue, Action: api.Ack, Receipts: receiptsOf(messages)})

	var repeated []*delivery
	now := time.Now()
	c.mu.Lock()
	for _, d := range messages {
		code := refused[d.m.Receipt]
		isInDoubt := code != "" || d.later != nil
		if isInDoubt && d.isLate(now) {
			late = append(late, d)
			continue
		}

		if code == errs.StaleToken {
			repeated = append(repeated, d)
		}
		c.releaseLaterLocked(d)
		c.forgetLocked(d)
	}
	c.mu.Unlock()

	for _, d := range repeated {
		c.logDelay(d, errs.StaleToken)
	}
	return late
}

// acknowledgeLate sends late acknowledgements, and decides about the later deliveries of the same messages.
func (c *consumer) acknowledgeLate(ctx context.Context, messages []*delivery) {
	r := SettleMessages{Queue: c.sub.Queue, Action: api.Ack, Receipts: receiptsOf(messages), Late: true}
	unstarted := make([]*delivery, len(messages))
	c.mu.Lock()
	for i, d := range messages {
		if d.later != nil {
			unstarted[i] = d.later
			r.Unstarted = append(r.Unstarted, d.later.m.Receipt)
		}
	}
	c.mu.Unlock()

	refused, answered := c.settleWithRetry(ctx, r)
	for i, d := range messages {
		code := refused[d.m.Receipt]
		c.endLateAcknowledgement(d, unstarted[i], answered && code != errs.StaleToken)
		if answered {
			c.logDelay(d, code)
		}
	}
}

// endLateAcknowledgement applies the response for one message. unstarted is the later delivery that the request has
// named, and isGone is whether the server no longer has the message.
func (c *consumer) endLateAcknowledgement(d, unstarted *delivery, isGone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.forgetLocked(d)
	c.lateAcks.add(d.id, lateAck{receipt: d.m.Receipt, isRefused: !isGone})

	switch {
	case d.later != unstarted: // it has arrived since, so the server may have taken it for a running one
		c.repeatAcknowledgementLocked(d.id, d.m.Receipt).later = d.later
	case !isGone:
		c.releaseLaterLocked(d)
	default:
		c.discardLaterLocked(d)
		if d.isRepetition {
			c.lateAcks.remove(d.id) // a queue that is created again may get the same message, but never knows this receipt
		}
	}
}

// repeatAcknowledgementLocked queues a late acknowledgement, and returns a delivery that stands for the completed one.
func (c *consumer) repeatAcknowledgementLocked(id, receipt string) *delivery {
	d := &delivery{m: Message{Receipt: receipt}, id: id, phase: acknowledging, lost: true, completed: true, isRepetition: true}
	c.byID[id] = d
	c.outcomes = append(c.outcomes, outcome{d: d, action: api.Ack})
	wake.Notify(c.outcomeAdded)
	return d
}

// repeatRefusedLocked follows the return of the last take's messages at a shutdown. Until then the server has taken
// them for running, and they will never arrive here to have their acknowledgements repeated.
func (c *consumer) repeatRefusedLocked() {
	for id, ack := range c.lateAcks.byID {
		if ack.isRefused && c.byID[id] == nil {
			c.repeatAcknowledgementLocked(id, ack.receipt)
		}
	}
}

// logDelay logs that a handler has finished too late. code is why the server has rejected its receipt, if it has.
func (c *consumer) logDelay(d *delivery, code errs.Code) {
	log := c.mq.c.cfg.faultLogger().With("queue", c.sub.Queue, "id", d.id)
	if d.isRepetition {
		if code == "" {
			log.Warn("the late acknowledgement of a message was accepted after all")
		}
		return
	}

	c.mu.Lock()
	isOverdue, cause := !time.Now().Before(d.deadline.at), whyNotExtended(d.stallSoFar())
	c.mu.Unlock()
	if !isOverdue {
		cause = errReceiptRejected
	}

	switch {
	case code == "":
		log.Warn("acknowledged a message after its ack deadline", "cause", cause)
	case code == errs.StaleToken:
		log.Warn("the acknowledgement of a message came too late, so its work may be repeated", "cause", cause)
	case isOverdue: // otherwise nothing was late: the message has expired, or was purged
		log.Warn("a message was gone before its late acknowledgement, so its work may have been repeated", "cause", cause)
	}
}

// activeConsumers has each running *consumer of this process as a key. A handler may use its receipt with any client
// and any context, so neither leads back to its consumer.
var activeConsumers sync.Map

// noteOwnSettlements marks the deliveries that a request of the application settles. A handler may return nil after
// its transaction has failed, because another delivery will do the work. A late acknowledgement would lose that work.
func noteOwnSettlements(request any) {
	switch r := request.(type) {
	case *SettleMessages:
		if r != nil && r.Action != api.Extend {
			markSelfSettled(r.Receipts)
		}
	case *txnapi.Request:
		if r == nil {
			return
		}
		for _, step := range r.Steps {
			var settle SettleMessages
			if step.Do == api.Settle.Name && operation.Decode(step.With, &settle) == nil {
				markSelfSettled(settle.Receipts)
			}
		}
	}
}

func markSelfSettled(receipts []string) {
	for key := range activeConsumers.Range {
		c := key.(*consumer)
		c.mu.Lock()
		for _, receipt := range receipts {
			if d := c.unsettled[receipt]; d != nil {
				d.selfSettled = true
			}
		}
		c.mu.Unlock()
	}
}
