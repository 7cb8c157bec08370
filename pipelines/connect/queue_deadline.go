package connect

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	mqapi "nekoq/mq/api"
)

var errHoldEnding = errors.New("the messages of the queue could not be kept from other consumers, because no server responded in time")

// holdStart is the time before the request that took or last extended a batch. The server's time began later.
type holdStart struct{ at atomic.Pointer[time.Time] }

func newHoldStart(requested time.Time) *holdStart {
	h := &holdStart{}
	h.at.Store(&requested)
	return h
}

func (h *holdStart) age() time.Duration { return time.Since(*h.at.Load()) }

// extend renews the holds of a batch. If a receipt no longer counts, the commit is rejected.
func (q *queueSource) extend(ctx context.Context, b heldBatch) error {
	requested := time.Now()
	if err := q.settle(ctx, mqapi.Extend, b.receipts); err != nil {
		return err
	}
	b.start.at.Store(&requested)
	return nil
}

// whileHeld calls write for the oldest batch, and cancels it before the queue may give the batch to another consumer.
func (q *queueSource) whileHeld(ctx context.Context, write func(context.Context) error) error {
	b := q.oldest()
	ackWait := time.Duration(q.take.AckWait)
	if b.start.age() > ackWait/3 { // the next round of watch might be too late
		if err := q.extend(ctx, b); err != nil {
			return err
		}
	}

	timeLeft := func() time.Duration { return ackWait*9/10 - b.start.age() }
	if timeLeft() <= 0 {
		return errHoldEnding
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for sleep.For(ctx, timeLeft()) {
			if timeLeft() <= 0 {
				cancel(errHoldEnding)
				return
			}
		}
	}()

	err := write(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errHoldEnding) {
		return errHoldEnding
	}
	return err
}

// deliverInTime is deliver within the deadline of a queue's messages. A topic needs none, because one command
// publishes the records and acknowledges their messages.
func (a *attempt) deliverInTime(ctx context.Context, b *batch) error {
	writesToTopic := a.sink == nil && a.sinks == nil
	if a.queue == nil || writesToTopic {
		return a.deliver(ctx, b)
	}

	defer b.release() // also if deliver is never called
	return a.queue.whileHeld(ctx, func(ctx context.Context) error { return a.deliver(ctx, b) })
}
