package bridge

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/backoff"
	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// JetStream's status lines for pull requests. Client libraries match their text.
const (
	statusNoMessages   = "404 No Messages"
	statusTimeout      = "408 Request Timeout"
	statusTooLarge     = "409 Message Size Exceeds MaxBytes"
	statusCompleted    = "409 Batch Completed"
	statusDeleted      = "409 Consumer Deleted"
	statusStopping     = "409 Server Shutdown"
	statusTooMany      = "409 Exceeded MaxWaiting"
	statusHeartbeat    = "100 Idle Heartbeat"
	statusNoResponders = "503"
)

const (
	// interestPoll is how often a waiting pull checks that its inbox still has a subscriber.
	interestPoll = 5 * time.Second
	retryDelay   = 100 * time.Millisecond
	minHeartbeat = 10 * time.Millisecond
	// maxTake limits the messages taken by one command. A larger pull needs several commands.
	maxTake = 500
	// minAckBytes is less than the length of any ackSubject with a receipt, which counts towards max_bytes.
	minAckBytes = 64
)

// servePull delivers messages until the pull is satisfied or expires. It returns the final status for the
// client, or "" if none is to be sent.
func (s *pullServer) servePull(p *pull) (status string) {
	if s.ctx.Err() != nil {
		return statusStopping
	}

	c, err := s.api.ConfirmConsumer(s.ctx, p.stream, p.consumer)
	switch {
	case err != nil:
		return s.statusOf(err)
	case c == nil:
		return statusNoResponders
	}
	if status := c.Check(&p.Pull); status != "" {
		return status
	}

	// A batch counts towards the node's memory for requests until the client has read most of it.
	account := &memory.Account{Budget: s.limits.Requests}
	defer account.Close()
	ctx := memory.NewContext(s.ctx, account)
	if p.from != nil {
		caller := p.from.Principal
		needs := api.Take.Needs(&api.TakeRequest{Queue: c.Queue})
		caller.Permit = auth.NewPermit(auth.NewContext(ctx, caller), s.policy, needs)
		ctx = auth.NewContext(ctx, caller)
	}

	for limitsBytes := p.MaxBytes > 0; ; account.Release() {
		taken, err := s.takeFor(ctx, p, c)
		if err != nil {
			return s.statusOf(err)
		}
		if !s.hasSubscriber(p) {
			s.requeue(c.Queue, taken.Messages)
			return ""
		}
		if current := s.api.FindConsumer(p.stream, p.consumer); current == nil || current.Number != c.Number {
			s.requeue(c.Queue, taken.Messages)
			return statusDeleted
		}

		fitting, tooLarge := s.prepare(p, c, taken.Messages)
		sent := s.sendPaced(p, fitting)
		s.requeue(c.Queue, taken.Messages[sent:])
		switch {
		case sent < len(fitting) && s.ctx.Err() != nil:
			return statusStopping
		case sent < len(fitting): // the inbox may still have a subscriber, which the server knows by now
			if !s.hasSubscriber(p) {
				return ""
			}
		case tooLarge != "":
			return tooLarge
		case p.Batch == 0 && p.MaxBytes > 0:
			return statusCompleted
		case p.Batch == 0 || (limitsBytes && p.MaxBytes == 0):
			return ""
		case sent > 0:
		case p.isImmediate():
			return statusNoMessages
		case p.hasExpired():
			return statusTimeout
		case p.Heartbeat > 0:
			s.out.sendStatus(p.from, p.inbox, statusHeartbeat)
		}
	}
}

// takeFor waits for the next messages of a pull. It retries through an election, because some client
// libraries do not pull again after an error until they miss their heartbeats.
func (s *pullServer) takeFor(ctx context.Context, p *pull, c *jsapi.Consumer) (*api.Taken, error) {
	messages := min(p.Batch, maxTake)
	bytes := uint64(0)
	if p.MaxBytes > 0 { // what does not fit would have to be returned
		messages = min(messages, p.MaxBytes/minAckBytes+1)
		if !c.Config.HeadersOnly {
			bytes = uint64(p.MaxBytes)
		}
	}

	for {
		taken, err := s.service.PullBytes(ctx, p.from.Address(), bytes, &api.TakeRequest{
			Queue: c.Queue, Group: c.Group, Member: queuetable.PullMember, Max: messages, Wait: operation.Duration(p.nextWait()),
		})
		if !isTransient(err) || p.isImmediate() || !sleep.For(ctx, retryDelay) || p.hasExpired() || !s.hasSubscriber(p) {
			return taken, err
		}
	}
}

// isTransient reports whether a request failed, but may succeed later on this node.
func isTransient(err error) bool {
	return errs.Has(err, errs.OutcomeUnknown) || (err != nil && errs.From(err).Retryable() && !errs.Has(err, errs.ShuttingDown))
}

func (p *pull) hasExpired() bool { return p.Expires != 0 && !time.Now().Before(p.deadline) }

// isImmediate reports whether the pull must not wait for messages. A pull with both no_wait and expires
// waits only for its first message.
func (p *pull) isImmediate() bool { return p.NoWait && (p.Expires == 0 || p.delivered) }

// nextWait returns how long the pull may block before its next heartbeat, its next subscriber check or its expiry.
func (p *pull) nextWait() time.Duration {
	if p.isImmediate() {
		return 0
	}
	wait := interestPoll
	if p.Heartbeat > 0 {
		wait = min(wait, max(p.Heartbeat, minHeartbeat))
	}
	if p.Expires != 0 {
		wait = max(min(wait, time.Until(p.deadline)), 0)
	}
	return wait
}

// hasSubscriber reports whether the inbox of a pull has a subscriber on any node.
func (s *pullServer) hasSubscriber(p *pull) bool {
	// A client that loses a permission is disconnected, and could come back with the same inbox.
	if p.from != nil && p.from.IsClosed() && s.access.IsEnforced() {
		return false
	}
	return p.from.Subscribes(p.inbox) || s.link.subscriptions.HasInterest(p.inbox)
}

// awaitSubscriber waits briefly for the subscription of a pull, which can arrive later if either has
// crossed a route or the WebSocket proxy.
func (s *pullServer) awaitSubscriber(p *pull) bool {
	const attempts, pause = 200, 10 * time.Millisecond
	for range attempts {
		if !sleep.For(s.ctx, pause) {
			return false
		}
		if s.hasSubscriber(p) {
			return true
		}
	}
	return false
}

// requeue returns messages that were taken but not sent, also while the bridge closes.
func (s *pullServer) requeue(queue string, messages []api.Message) {
	unsent := queuetable.Settle{Action: queuetable.Return}
	for i := range slices.Backward(messages) { // only the latest delivery number can be used again
		if receipt, err := s.streams.ParseReceipt(messages[i].Receipt); err == nil { // an unstored message has no receipt
			unsent.Receipts = append(unsent.Receipts, receipt)
		}
	}
	if len(unsent.Receipts) == 0 {
		return
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(s.ctx))
	defer cancel()
	defer context.AfterFunc(s.ctx, func() { time.AfterFunc(DrainTimeout, cancel) })()
	if err := acknowledge(ctx, s.streams, []queuetable.Settle{unsent}); err != nil {
		s.log.Debug("nats: failed to return the messages of a disconnected consumer; they will be redelivered after ack_wait",
			"queue", queue, "messages", len(messages), "error", err)
	}
}

// prepare converts messages for the pull's inbox. It stops at one that is too large, and returns the status for that.
func (s *pullServer) prepare(p *pull, c *jsapi.Consumer, messages []api.Message) (fitting []natsserver.Delivery, status string) {
	if len(messages) == 0 {
		return nil, ""
	}
	sequences, pending := s.api.Deliveries(c, messages)
	for i := range messages {
		if messages[i].Attempt == 1 {
			pending++
		}
	}

	fitting = make([]natsserver.Delivery, 0, len(messages))
	for i, size := 0, 0; i < len(messages); i++ {
		m := &messages[i]
		if m.Attempt == 1 {
			pending--
		}
		d := natsserver.Delivery{Subject: streams.Subject(m), Data: m.Bytes(), Ack: ackSubject(p, m, sequences[i], pending)}
		if c.Config.HeadersOnly {
			m.Headers = append(slices.Clip(m.Headers), api.Header{Name: server.JSMsgSize, Value: strconv.Itoa(len(d.Data))})
			d.Data = nil
		}
		d.Headers = protocol.EncodeHeaders(m)

		size += sizeOf(&d)
		if p.MaxBytes > 0 && size > p.MaxBytes {
			return fitting, statusTooLarge
		}
		if n := len(d.Headers) + len(d.Data); n > s.maxPayload && !p.direct { // the server would close the leaf connection
			return fitting, fmt.Sprintf("409 the next message has %d bytes, over the max_payload of %d; %s", n, s.maxPayload, embedded.UseOwnInbox)
		}
		fitting = append(fitting, d)
	}
	return fitting, ""
}

// sizeOf returns the bytes that count towards the max_bytes of a pull.
func sizeOf(d *natsserver.Delivery) int {
	return len(d.Subject) + len(d.Ack) + len(d.Headers) + len(d.Data)
}

// sendPaced sends the messages of a pull no faster than a local client reads them, so that a large batch
// does not make it a slow consumer, and deducts them from its remaining batch and bytes. It stops when the
// subscription ends or the bridge closes.
func (s *pullServer) sendPaced(p *pull, deliveries []natsserver.Delivery) (sent int) {
	if len(deliveries) == 0 {
		return 0
	}

	defer s.awaitReader(p)
	for sent < len(deliveries) {
		end := sent
		size := 0
		for ; end < len(deliveries) && size < maxUnreadBytes; end++ {
			size += sizeOf(&deliveries[end])
		}

		s.awaitReader(p)
		if s.ctx.Err() != nil || !s.sendToPull(p, deliveries[sent:end]) {
			break
		}
		p.Batch = p.Batch - (end - sent)
		p.MaxBytes = max(p.MaxBytes-size, 0)
		p.delivered = true
		s.lastDelivery.Store(new(time.Now()))
		sent = end
	}
	return sent
}

// sendToPull reports whether it has sent the messages. When the requester's subscription has just ended,
// the server may still list it, and would drop them.
func (s *pullServer) sendToPull(p *pull, deliveries []natsserver.Delivery) bool {
	if p.direct {
		p.direct = p.from.Send(p.inbox, deliveries...)
		return p.direct
	}
	if !s.hasSubscriber(p) {
		return false
	}
	s.out.send(p.from, p.inbox, deliveries...)
	return true
}

const maxUnreadBytes = 256 << 10

// awaitReader waits while more than maxUnreadBytes are buffered for a local client. The server disconnects
// one that stops reading.
func (s *pullServer) awaitReader(p *pull) {
	delay := backoff.Backoff{Min: 200 * time.Microsecond, Max: 50 * time.Millisecond}
	for p.from.Subscribes(p.inbox) && p.from.PendingBytes() > maxUnreadBytes {
		if !sleep.For(s.ctx, delay.Next()) {
			return
		}
	}
}

// endPull sends the final status of a pull, with the number of requested messages and bytes that were not delivered.
func (s *pullServer) endPull(p *pull, status string) {
	if status != statusNoResponders {
		status += "\r\n" + server.JSPullRequestPendingMsgs + ": " + strconv.Itoa(p.Batch) +
			"\r\n" + server.JSPullRequestPendingBytes + ": " + strconv.Itoa(p.MaxBytes)
	}
	s.out.sendStatus(p.from, p.inbox, status)
}

// statusOf converts an error into the final status of a pull.
func (s *pullServer) statusOf(err error) string {
	switch {
	case s.ctx.Err() != nil || errs.Has(err, errs.ShuttingDown):
		return statusStopping
	case errs.Has(err, errs.NotFound):
		return statusDeleted
	}
	return "409 " + protocol.LineBreaks.Replace(errs.From(err).Message)
}
