package client

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/backoff"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// maxReceipts is the server's limit for one request.
const maxReceipts = 1000

// settleLoop reports outcomes to the server, batching equal outcomes into one request. It returns once
// done is closed and all outcomes are sent.
func (c *consumer) settleLoop(ctx context.Context, done <-chan struct{}) {
	for {
		c.mu.Lock()
		outcomes := c.outcomes
		c.outcomes = nil
		c.mu.Unlock()
		for len(outcomes) > 0 {
			var batch []*delivery
			first, others := outcomes[0], outcomes[:0]
			for _, o := range outcomes {
				if o.action == first.action && o.delay == first.delay && o.reason == first.reason && len(batch) < maxReceipts {
					batch = append(batch, o.d)
				} else {
					others = append(others, o)
				}
			}
			c.send(ctx, SettleMessages{
				Queue:  c.sub.Queue,
				Action: first.action,
				Delay:  operation.Duration(first.delay),
				Reason: first.reason,
			}, batch)
			outcomes = others
		}

		select {
		case <-c.outcomeAdded:
			continue
		default:
		}
		select {
		case <-c.outcomeAdded:
		case <-done:
			if len(c.outcomeAdded) == 0 {
				return
			}
		}
	}
}

// send settles messages and stops tracking them. Retrying is worthwhile, because a receipt stays valid
// until its message is delivered to another consumer.
func (c *consumer) send(ctx context.Context, r SettleMessages, messages []*delivery) {
	for _, d := range messages {
		r.Receipts = append(r.Receipts, d.m.Receipt)
	}
	rejected, err := c.settleWithRetry(ctx, r)
	if err != nil {
		c.mq.c.cfg.Logger.Warn("cannot report the outcome of messages; they will be redelivered",
			"queue", r.Queue, "messages", len(messages), "outcome", r.Action, "error", err)
	}
	for _, receipt := range rejected {
		if errs.Code(receipt.Code) == errs.StaleToken && r.Action == api.Ack {
			c.mq.c.cfg.Logger.Warn("a message handled here was also delivered to another consumer, because this client was disconnected for too long",
				"queue", r.Queue, "receipt", receipt.Receipt)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range messages {
		if c.unsettled[d.m.Receipt] == d { // a returned message may be back already
			delete(c.unsettled, d.m.Receipt)
		}
	}
}

func (c *consumer) settleWithRetry(ctx context.Context, r SettleMessages) ([]RefusedReceipt, error) {
	retry := backoff.Backoff{Min: retryMin, Max: c.mq.c.cfg.BackoffMax}
	for {
		rejected, err := c.mq.Settle(ctx, r)
		if code := errs.CodeOf(err); len(r.Receipts) == 1 && (code == errs.StaleToken || code == errs.NotFound) {
			return []RefusedReceipt{{Receipt: r.Receipts[0], Code: string(code)}}, nil
		}
		if err == nil || (!errs.From(err).Retryable() && !isTransient(err)) {
			return rejected, err
		}
		if c.mq.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil {
			return nil, err
		}
	}
}

// extendLoop extends the ack deadline of each unsettled message when a quarter of its time has passed. It
// also returns stalled messages, so that no extension can follow their return.
func (c *consumer) extendLoop(ctx context.Context, done <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.received:
		case <-done:
			return
		}
		for extension, due := range c.dueForRenewal(time.Now()) {
			for batch := range slices.Chunk(due, maxReceipts) {
				c.extendAll(ctx, extension, batch)
			}
		}
		now := time.Now()
		timer.Reset(min(c.returnStalled(now), c.untilRenewal(now)))
	}
}

// dueForRenewal returns the messages whose deadlines must be extended, grouped by extension.
func (c *consumer) dueForRenewal(now time.Time) map[time.Duration][]*delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := map[time.Duration][]*delivery{}
	for _, d := range c.unsettled {
		if !d.lost && !d.renewAt.After(now) {
			due[d.deadline.extension] = append(due[d.deadline.extension], d)
		}
	}
	return due
}

func (c *consumer) untilRenewal(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	until := time.Hour
	for _, d := range c.unsettled {
		if !d.lost {
			until = min(until, d.renewAt.Sub(now))
		}
	}
	return max(until, 0)
}

// extendAll extends the deadlines of messages, and cancels the handlers of those whose receipts are rejected.
func (c *consumer) extendAll(ctx context.Context, extension time.Duration, due []*delivery) {
	r := SettleMessages{Queue: c.sub.Queue, Action: api.Extend, Delay: operation.Duration(extension)}
	for _, d := range due {
		r.Receipts = append(r.Receipts, d.m.Receipt)
	}
	requested := time.Now()
	rejected, err := c.mq.Settle(ctx, r)
	if code := errs.CodeOf(err); len(due) == 1 && (code == errs.StaleToken || code == errs.NotFound) {
		rejected, err = []RefusedReceipt{{Receipt: r.Receipts[0]}}, nil
	}
	c.mq.c.reportDenial(err)

	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.extended.Broadcast()
	for _, d := range due {
		if err == nil {
			d.extendFrom(requested)
		} else {
			d.renewAt = requested.Add(extension / 10)
		}
	}
	for _, receipt := range rejected {
		if d := c.unsettled[receipt.Receipt]; d != nil {
			d.lost = true
			if d.cancel != nil {
				d.cancel(errReceiptRejected)
			}
		}
	}
}
