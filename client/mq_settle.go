package client

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/wake"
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
		outcomes := c.takeOutcomes()
		for len(outcomes) > 0 {
			var batch []*delivery
			first, others := outcomes[0], outcomes[:0]
			for _, o := range outcomes {
				if o.isLike(first) && len(batch) < maxReceipts {
					batch = append(batch, o.d)
				} else {
					others = append(others, o)
				}
			}
			if first.action == api.Ack {
				c.acknowledge(ctx, batch)
			} else {
				c.report(ctx, first, batch)
			}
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

// takeOutcomes removes and returns the outcomes that wait to be sent. No late acknowledgement is in flight now, so
// repeatRefusedLocked misses none.
func (c *consumer) takeOutcomes() []outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.takeReturned {
		c.takeReturned = false
		c.repeatRefusedLocked()
	}

	outcomes := c.outcomes
	c.outcomes = nil
	return outcomes
}

// isLike reports whether two outcomes can share a request.
func (o outcome) isLike(other outcome) bool {
	return o.action == other.action && o.delay == other.delay && o.reason == other.reason && o.stack == other.stack
}

// report sends an outcome other than an acknowledgement for messages, and stops tracking them.
func (c *consumer) report(ctx context.Context, o outcome, messages []*delivery) {
	c.settleWithRetry(ctx, SettleMessages{
		Queue:    c.sub.Queue,
		Action:   o.action,
		Receipts: receiptsOf(messages),
		Delay:    operation.Duration(o.delay),
		Reason:   o.reason,
		Stack:    o.stack,
	})

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range messages {
		c.forgetLocked(d)
	}

	if o.action == api.Return {
		c.returning -= len(messages)
		wake.Notify(c.capacityFreed)
	}
}

// forgetLocked ends the tracking of a delivery, and leaves that of a later delivery of its message alone.
func (c *consumer) forgetLocked(d *delivery) {
	d.phase = ended
	c.stopExtendingLocked(d)
	if c.byID[d.id] == d {
		delete(c.byID, d.id)
	}
}

func (c *consumer) stopExtendingLocked(d *delivery) {
	if d.watchdog != nil {
		d.watchdog.Stop()
	}
	if c.unsettled[d.m.Receipt] == d { // a returned message may be back already
		delete(c.unsettled, d.m.Receipt)
	}
}

// settleWithRetry is like settle, but repeats the request, and logs it if no response comes. Retrying is worthwhile,
// because a receipt stays valid until its message is delivered to another consumer.
func (c *consumer) settleWithRetry(ctx context.Context, r SettleMessages) (refused map[string]errs.Code, answered bool) {
	retry := backoff.Backoff{Min: retryMin, Max: c.mq.c.cfg.BackoffMax}
	for {
		refused, err := c.settle(ctx, &r)
		if err == nil {
			return refused, true
		}

		mayPass := errs.From(err).Retryable() || isTransient(err)
		if !mayPass || c.mq.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil {
			c.mq.c.cfg.Logger.Warn("cannot report the outcome of messages; they will be redelivered",
				"queue", r.Queue, "messages", len(r.Receipts), "outcome", r.Action, "error", err)
			return nil, false
		}
	}
}

// settle sends one request, and returns the codes of the rejected receipts. It avoids Call, which would take the
// request for one of the application.
func (c *consumer) settle(ctx context.Context, r *SettleMessages) (map[string]errs.Code, error) {
	var settled api.Settled
	err := c.mq.c.invoke(ctx, api.Settle.Name, api.Settle.Method, api.Settle.Effect, r, &settled)
	if code := errs.CodeOf(err); len(r.Receipts) == 1 && (code == errs.StaleToken || code == errs.NotFound) {
		return map[string]errs.Code{r.Receipts[0]: code}, nil
	}
	if len(settled.Refused) == 0 {
		return nil, err
	}

	refused := map[string]errs.Code{}
	for _, rejected := range settled.Refused {
		refused[rejected.Receipt] = errs.Code(rejected.Code)
	}
	return refused, err
}

func receiptsOf(deliveries []*delivery) []string {
	receipts := make([]string, len(deliveries))
	for i, d := range deliveries {
		receipts[i] = d.m.Receipt
	}
	return receipts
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
	requested := time.Now()
	refused, err := c.settle(ctx, &SettleMessages{Queue: c.sub.Queue, Action: api.Extend, Receipts: receiptsOf(due), Delay: operation.Duration(extension)})
	c.mq.c.reportDenial(err)

	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.extended.Broadcast()
	for _, d := range due {
		switch {
		case err != nil:
			d.renewAt = requested.Add(extension / 10)
		case refused[d.m.Receipt] != "":
			d.lose()
		default:
			d.extendFrom(requested)
		}
	}
}
