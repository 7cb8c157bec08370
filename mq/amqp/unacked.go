package amqp

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// commandRetryDelay is the pause after a failed command that no client waits for.
const commandRetryDelay = 200 * time.Millisecond

// delivery is a message that was sent to the client and is not settled yet.
type delivery struct {
	queue    string
	receipt  queuetable.Receipt
	consumer *consumer // whose credit it uses; nil for basic.get, and once the credit is restored
	deadline time.Time // zero without x-consumer-timeout
}

// settlement is a decision of the client that has not been applied yet.
type settlement struct {
	delivery
	tag    uint64
	action queuetable.Action
}

func rejectAction(requeue bool) queuetable.Action {
	if requeue {
		return queuetable.Retry
	}
	return queuetable.Reject
}

// settle buffers a decision for the next flush or commit. With multiple, tag 0 stands for all deliveries.
func (ch *channel) settle(tag uint64, multiple bool, action queuetable.Action) error {
	s := &ch.consuming
	start := len(s.settling)
	if !s.beginSettling(tag, multiple, action) {
		return frame.PreconditionFailed.Errorf("unknown delivery tag %d", tag)
	}

	for i := start; i < len(s.settling); i++ {
		if i > 0 && s.settling[i].queue == s.settling[i-1].queue {
			continue
		}
		if err := ch.conn.authorize(onQueue(auth.Consume, s.settling[i].queue)); err != nil {
			s.unsettle(start)
			return err
		}
	}
	return nil
}

// beginSettling moves deliveries from unacked to settling, and reports whether the tag is known.
func (s *channelConsuming) beginSettling(tag uint64, multiple bool, action queuetable.Action) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !multiple {
		d, known := s.unacked.Delete(tag)
		if known {
			s.settling = append(s.settling, settlement{d, tag, action})
		}
		return known
	}

	if _, known := s.unacked.Get(tag); !known && tag != 0 {
		return false
	}
	for s.unacked.Len() > 0 {
		oldest, d, _ := s.unacked.PopMin()
		s.settling = append(s.settling, settlement{d, oldest, action})
		if oldest == tag {
			break
		}
	}
	return true
}

// unsettle moves the settlements from index start on back to unacked.
func (s *channelConsuming) unsettle(start int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, undone := range s.settling[start:] {
		s.unacked.Set(undone.tag, undone.delivery)
	}
	s.settling = s.settling[:start]
}

// rollbackSettles makes the deliveries of all buffered settlements unacknowledged again.
func (ch *channel) rollbackSettles() { ch.consuming.unsettle(0) }

// restoreCredit lets the next take overlap with the command for the buffered settlements. It stops at a
// requeue, because later messages must not overtake that one.
func (ch *channel) restoreCredit() {
	if len(ch.publishing.pending) == 0 { // otherwise the acknowledgements must not take effect before the publishes
		ch.consuming.handOverAcks()
	}

	settling := ch.consuming.settling
	if i := slices.IndexFunc(settling, func(s settlement) bool { return s.action == queuetable.Retry }); i >= 0 {
		settling = settling[:i]
	}
	ch.consuming.restore(settling)
}

// pendingSettles returns the oldest buffered settlements, which stay buffered until settled is called.
func (ch *channel) pendingSettles(maxReceipts int) (settles []queuetable.Settle, receipts int) {
	receipts = min(maxReceipts, len(ch.consuming.settling))
	return groupByAction(ch.consuming.settling[:receipts]), receipts
}

func groupByAction(settlements []settlement) (settles []queuetable.Settle) {
	for _, s := range settlements {
		i := slices.IndexFunc(settles, func(group queuetable.Settle) bool { return group.Action == s.action })
		if i < 0 {
			i, settles = len(settles), append(settles, queuetable.Settle{Action: s.action, Receipts: make([]queuetable.Receipt, 0, len(settlements))})
		}
		settles[i].Receipts = append(settles[i].Receipts, s.receipt)
	}
	return settles
}

// settled drops the oldest buffered settlements, which have been applied.
func (ch *channel) settled(receipts int) {
	s := &ch.consuming
	s.restore(s.settling[:receipts])
	if s.settling = s.settling[receipts:]; len(s.settling) == 0 {
		s.settling = nil
	}
}

func (ch *channel) basicRecover(requeue, async bool) error {
	if !requeue {
		return frame.NotImplemented.Errorf("requeue=false")
	}
	ch.requeueUnacked(len(ch.consuming.settling), "" /* reason */) // an open transaction keeps its settlements
	return ch.reply(async, &frame.BasicRecoverOk{})
}

// requeueUnacked requeues all unacknowledged deliveries, and applies the buffered settlements from index start on.
// The reason is that of the unacknowledged ones.
func (ch *channel) requeueUnacked(start int, reason string) {
	s := &ch.consuming
	buffered := len(s.settling)
	s.beginSettling(0, true /* multiple */, queuetable.Retry)

	for _, settle := range groupByAction(s.settling[start:buffered]) {
		ch.conn.listener.submitSettle(ch.conn.listener.asNode(), ch.conn.session, settle)
	}
	for _, settle := range groupByAction(s.settling[buffered:]) {
		settle.Reason = reason
		ch.conn.listener.submitSettle(ch.conn.listener.asNode(), ch.conn.session, settle)
	}

	s.restore(s.settling[start:])
	s.settling = slices.Clone(s.settling[:start])
}

// endHolds settles messages on the node's behalf. Only the end of the lease would release them otherwise,
// so it retries until then.
func (l *Listener) endHolds(s *session.Session, action queuetable.Action, receipts []queuetable.Receipt) {
	l.submitSettle(l.asNode(), s, queuetable.Settle{Action: action, Receipts: receipts})
}

// submitSettle is endHolds for a settlement of any size that may have a reason.
func (l *Listener) submitSettle(ctx context.Context, s *session.Session, settle queuetable.Settle) {
	receipts := settle.Receipts
	for batch := queuetable.MaxSettle; len(receipts) > 0; {
		settle.Receipts = receipts[:min(batch, len(receipts))]
		_, err := s.Submit(ctx, queuetable.KindSettle, record.Encode(&settle))
		if err == nil {
			receipts = receipts[len(settle.Receipts):]
			continue
		}

		if !sleep.For(s.Context(), commandRetryDelay) {
			return
		}
		l.deps.Logger.Warn("amqp: failed to settle messages; will retry", "messages", len(receipts), "error", err)
		batch = (batch + 1) / 2 // the command may have been too large
	}
}

// asNode returns the context for takes and settlements.
func (l *Listener) asNode() context.Context { return replica.AsNode(l.ctx, Name) }

// deadlineCheckInterval is RabbitMQ's.
const deadlineCheckInterval = time.Minute

// ackTimeout returns the timeout in a consumer's arguments, or else that of its queue, or 0 for none.
func (l *Listener) ackTimeout(queue string, arguments content.Table) time.Duration {
	timeout := declaration.AckTimeout(arguments)
	if q, _ := l.localTopology().GetQueue(queue); timeout == 0 && q.AMQP != nil {
		timeout = declaration.AckTimeout(q.EffectiveArguments())
	}
	return timeout
}

// deadlineLocked returns the deadline of a new delivery, and has it checked.
func (ch *channel) deadlineLocked(timeout time.Duration) time.Time {
	if timeout == 0 {
		return time.Time{}
	}
	ch.scheduleDeadlineCheckLocked()
	return time.Now().Add(timeout)
}

func (ch *channel) scheduleDeadlineCheckLocked() {
	if s := &ch.consuming; !s.checkScheduled {
		s.checkScheduled = true
		time.AfterFunc(deadlineCheckInterval, func() { ch.post(ch.checkDeadlines) })
	}
}

// checkDeadlines closes the channel, which requeues all its deliveries, if one is overdue.
func (ch *channel) checkDeadlines() (err error) {
	s, now := &ch.consuming, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unacked.Scan(func(tag uint64, d delivery) bool {
		if !d.deadline.IsZero() && now.After(d.deadline) {
			err = frame.PreconditionFailed.Errorf("delivery acknowledgement on channel %d timed out; settle sooner, or raise %s (tag %d of %s)",
				ch.number, declaration.ConsumerTimeout, tag, topology.Describe("queue", d.queue))
		}
		return err == nil
	})

	s.checkScheduled = false
	if err == nil && s.unacked.Len()+len(s.settling) > 0 { // a rollback undoes settlements
		ch.scheduleDeadlineCheckLocked()
	}
	return err
}
