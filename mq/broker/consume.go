package broker

import (
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/internal/streams"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// What a pull ends with, as JetStream says it. Client libraries look for these words.
const (
	statusNoMessages = "404 No Messages"
	statusTimeout    = "408 Request Timeout"
	statusTooLarge   = "409 Message Size Exceeds MaxBytes"
	statusCompleted  = "409 Batch Completed"
	statusDeleted    = "409 Consumer Deleted"
	statusStopping   = "409 Server Shutdown"
	statusTooMany    = "409 Exceeded MaxWaiting"
	statusHeartbeat  = "100 Idle Heartbeat"
	statusNobody     = "503"
)

const (
	// interestPoll is how often a waiting pull looks whether its reader is still there.
	interestPoll = 5 * time.Second
	minHeartbeat = 10 * time.Millisecond
	// maxTake bounds one command; a pull may want more.
	maxTake = 500
)

// serve gives a reader messages until it has as many as it wants or its time is over. It returns the
// status that ends the pull, "" for none.
func (b *bridge) serve(p *pull) (status string) {
	c, err := b.api.ConfirmConsumer(b.ctx, p.stream, p.consumer)
	switch {
	case err != nil:
		return b.statusOf(err)
	case c == nil:
		return statusNobody
	}
	if status := c.Check(&p.Pull); status != "" {
		return status
	}

	for limitsBytes := p.MaxBytes > 0; ; {
		wait := p.nextWait()
		taken, err := b.service.Take(b.ctx, &api.TakeRequest{Queue: c.Queue, Group: c.Group, Max: min(p.Batch, maxTake), Wait: operation.Duration(wait), Member: "nats"})
		if err != nil {
			return b.statusOf(err)
		}
		if !b.hasReader(p.inbox) {
			b.giveBack(c.Queue, taken.Messages)
			return ""
		}
		if now := b.api.FindConsumer(p.stream, p.consumer); now == nil || now.Number != c.Number {
			b.giveBack(c.Queue, taken.Messages)
			return statusDeleted
		}

		got := b.deliver(p, c, taken.Messages)
		switch {
		case got < len(taken.Messages):
			return statusTooLarge
		case p.Batch == 0 && p.MaxBytes > 0:
			return statusCompleted
		case p.Batch == 0 || limitsBytes && p.MaxBytes == 0:
			return ""
		case got > 0:
		case p.isImmediate():
			return statusNoMessages
		case p.Expires != 0 && !time.Now().Before(p.until):
			return statusTimeout
		case p.Heartbeat > 0:
			b.sendStatus(p.inbox, statusHeartbeat)
		}
	}
}

// isImmediate reports whether the pull only takes what is there. With no_wait and expires it waits for
// its first message.
func (p *pull) isImmediate() bool { return p.NoWait && (p.Expires == 0 || p.delivered) }

// nextWait returns how long the pull may wait for messages before it has something else to do.
func (p *pull) nextWait() time.Duration {
	if p.isImmediate() {
		return 0
	}
	wait := interestPoll
	if p.Heartbeat > 0 {
		wait = min(wait, max(p.Heartbeat, minHeartbeat))
	}
	if p.Expires != 0 {
		wait = max(min(wait, time.Until(p.until)), 0)
	}
	return wait
}

// hasReader tells whether somebody listens at an inbox, on any node.
func (b *bridge) hasReader(inbox string) bool { return b.server.GlobalAccount().Interest(inbox) > 0 }

// awaitReader waits briefly for a subscription: a pull from another node can arrive before it.
func (b *bridge) awaitReader(inbox string) bool {
	const attempts, pause = 200, 10 * time.Millisecond
	for range attempts {
		if !sleep.For(b.ctx, pause) {
			return false
		}
		if b.hasReader(inbox) {
			return true
		}
	}
	return false
}

// giveBack returns messages that have not been begun.
func (b *bridge) giveBack(queue string, messages []api.Message) {
	if len(messages) == 0 {
		return
	}
	r := &api.SettleRequest{Queue: queue, Action: api.Return}
	for i := range messages {
		r.Receipts = append(r.Receipts, messages[i].Receipt)
	}
	if _, err := b.service.Settle(b.ctx, r); err != nil {
		b.door.log.Debug("nats: failed to return the messages of a disconnected consumer; they will be redelivered after ack_wait", "queue", queue, "messages", len(messages), "error", err)
	}
}

// deliver sends messages to a reader, and takes them off what its pull wants. It returns those for which
// max_bytes has no room to the queue.
func (b *bridge) deliver(p *pull, c *jsapi.Consumer, messages []api.Message) (sent int) {
	if len(messages) == 0 {
		return 0
	}
	sequences, pending := b.api.Deliveries(c, messages)
	for i := range messages {
		if messages[i].Attempt == 1 {
			pending++
		}
	}

	out := make([]delivery, 0, len(messages))
	for i, limitsBytes := 0, p.MaxBytes > 0; i < len(messages); i++ {
		m := &messages[i]
		if m.Attempt == 1 {
			pending--
		}
		d := delivery{inbox: p.inbox, subject: streams.Subject(m), data: m.Bytes(), ack: ackSubject(p, m, sequences[i], pending)}
		if c.Config.HeadersOnly {
			m.Headers, d.data = append(slices.Clip(m.Headers), api.Header{Name: server.JSMsgSize, Value: strconv.Itoa(len(d.data))}), nil
		}
		d.headers = encodeHeaders(m)

		if size := len(d.subject) + len(d.ack) + len(d.headers) + len(d.data); limitsBytes && size > p.MaxBytes {
			b.giveBack(c.Queue, messages[i:])
			break
		} else if limitsBytes {
			p.MaxBytes -= size
		}
		out = append(out, d)
	}

	p.Batch, p.delivered = p.Batch-len(out), true
	b.send(out...)
	return len(out)
}

// endPull tells a reader how its pull ended, and what it did not get.
func (b *bridge) endPull(p *pull, status string) {
	if status != statusNobody {
		status += "\r\n" + server.JSPullRequestPendingMsgs + ": " + strconv.Itoa(p.Batch) + "\r\n" + server.JSPullRequestPendingBytes + ": " + strconv.Itoa(p.MaxBytes)
	}
	b.sendStatus(p.inbox, status)
}

func (b *bridge) sendStatus(inbox, status string) {
	b.send(delivery{inbox: inbox, headers: []byte("NATS/1.0 " + status + "\r\n\r\n")})
}

func (b *bridge) send(all ...delivery) {
	if err := b.leaf.send(all...); err != nil && b.ctx.Err() == nil {
		b.door.fail(errs.New(errs.Internal, "the NATS listener lost its connection to the embedded server: %v", err).Wrap(err))
	}
}

func (b *bridge) statusOf(err error) string {
	switch {
	case b.ctx.Err() != nil || errs.Has(err, errs.ShuttingDown):
		return statusStopping
	case errs.Has(err, errs.NotFound):
		return statusDeleted
	}
	return "409 " + lineBreaks.Replace(errs.From(err).Message)
}
