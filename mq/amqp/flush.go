package amqp

import (
	"context"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

// maxBatchBytes limits the messages that share a command outside a transaction, so that a flood does not
// delay other writes.
const maxBatchBytes = 1 << 20

// flush submits the buffered publishes and settlements, usually in one command. After an error, the
// channel must close.
func (ch *channel) flush() error {
	if ch.transactional() {
		return nil
	}

	ch.restoreCredit()
	defer ch.discardPending()
	for rest := ch.publishing.pending; len(rest) > 0; {
		n, err := ch.publishPrefix(ch.shareOf(rest))
		ch.sendAcks()
		if err != nil {
			// The client may have acknowledged a delivery because it had published the result.
			ch.rollbackSettles()
			return err
		}
		rest = rest[n:]
	}
	return ch.flushSettles()
}

// shareOf returns the messages that the next command may have beside consumers. One with settlements has all, because
// an acknowledgement must not be stored before the results that the client has published for it.
func (ch *channel) shareOf(pubs []publication) []publication {
	if len(ch.consuming.settling) > 0 {
		return pubs
	}
	l := ch.conn.listener
	return pubs[:l.floods.Share(l.deps.Replica, len(pubs))]
}

// publishPrefix publishes as many messages as one command takes, and returns their number.
func (ch *channel) publishPrefix(pubs []publication) (int, error) {
	if pubs[0].replyOnly { // it need not wait for the log
		return ch.reportOutcomes(pubs, queuetable.Transferred{})
	}

	settles, receipts := ch.pendingSettles(queuetable.MaxSettle)
	result, err := ch.transfer(pubs, settles)
	if errs.Has(err, errs.TooLarge) && receipts > 0 { // flushSettles splits them
		receipts = 0
		result, err = ch.transfer(pubs, nil)
	}
	if errs.Has(err, errs.QuotaExceeded) && ch.publishing.mode == modeConfirm {
		ch.confirm(false /* accepted */)
		return 1, nil
	}
	if err != nil {
		return 0, err
	}

	ch.settled(receipts)
	return ch.reportOutcomes(pubs, result)
}

func (ch *channel) flushSettles() error {
	for limit := queuetable.MaxSettle; ; {
		settles, receipts := ch.pendingSettles(limit)
		if receipts == 0 {
			return nil
		}

		switch _, err := ch.transfer(nil, settles); {
		case err == nil:
			ch.settled(receipts)
		case errs.Has(err, errs.TooLarge) && receipts > 1: // dead-lettering large messages is expensive
			limit = receipts / 2
		default:
			return err
		}
	}
}

// transfer submits one command, if there is anything to store, and waits for disk space and memory.
func (ch *channel) transfer(pubs []publication, settles []queuetable.Settle) (result queuetable.Transferred, err error) {
	t := queuetable.Transfer{Atomic: ch.transactional(), Settles: settles, Messages: make([][]byte, 0, len(pubs))}
	for i := range pubs {
		if !pubs[i].replyOnly {
			t.Messages = append(t.Messages, stored.EncodeMessage(&pubs[i].Message))
		}
	}
	if len(t.Messages)+len(t.Settles) == 0 {
		return result, nil
	}

	c := ch.conn
	submit := func(ctx context.Context) (err error) {
		for i := range pubs { // a permission may have been revoked since basicPublish
			if err := c.authorizePublish(&pubs[i]); err != nil {
				return err
			}
		}
		result, err = session.SubmitFor[queuetable.Transferred](ctx, c.session, queuetable.KindTransfer, &t)
		return err
	}
	err = c.awaitResources(func() error {
		switch {
		case len(t.Messages) == 0: // settlements free memory
			return submit(c.ctx)
		case c.listener.heap.isFull():
			return errLowMemory
		}
		return c.guarded(submit)
	})
	return result, err
}

func (ch *channel) confirmSelect(m *frame.ConfirmSelect) error {
	if ch.transactional() {
		return frame.PreconditionFailed.Errorf("cannot switch from tx to confirm mode")
	}
	ch.publishing.setMode(modeConfirm)
	return ch.reply(m.NoWait, &frame.ConfirmSelectOk{})
}

// reportOutcomes completes the publishes up to the first one that still needs a command, and returns their number.
func (ch *channel) reportOutcomes(pubs []publication, result queuetable.Transferred) (n int, err error) {
	for ; n < len(pubs); n++ {
		pub, outcome := &pubs[n], queuetable.OutcomeUnrouted
		if !pub.replyOnly {
			if len(result.Outcomes) == 0 {
				break
			}
			outcome, result.Outcomes = result.Outcomes[0], result.Outcomes[1:]
		}

		if lost := ch.reportOutcome(pub, outcome); lost && ch.publishing.mode == modeUnconfirmed {
			err = frame.PreconditionFailed.Errorf("a direct reply may be lost, because the node of its requester cannot be reached")
		}
		if outcome == queuetable.OutcomePartlyFull && ch.publishing.mode != modeConfirm {
			ch.conn.listener.metrics.dropped.Inc() // closing the channel would starve the other queues
		}
		if outcome == queuetable.OutcomeFull && ch.publishing.mode != modeConfirm {
			err = frame.PreconditionFailed.Errorf("%s is full and rejected a message; consume from it, raise its max_messages or max_bytes, or clear its dead letters",
				topology.Describe("queue", result.FullQueue))
		}
		if outcome == queuetable.OutcomeHostFull && ch.publishing.mode != modeConfirm {
			err = ch.conn.host.Load().errFull()
		}
	}
	return n, err
}

// reportOutcome passes a message to the receivers that are not queues, and then returns and confirms it.
// It reports whether a direct reply may be lost.
func (ch *channel) reportOutcome(pub *publication, outcome queuetable.Outcome) (lost bool) {
	accepted := outcome == queuetable.OutcomeRouted || outcome == queuetable.OutcomeUnrouted
	if accepted {
		ch.conn.listener.deps.Service.ForwardCloudEvent(ch.conn.ctx, &pub.Message)
	}
	replied, failed := ch.conn.sendReplies(pub)

	if pub.mandatory && outcome == queuetable.OutcomeUnrouted && !replied {
		ch.send(&frame.BasicReturn{
			ReplyCode: frame.NoRoute, ReplyText: "NO_ROUTE", Exchange: vhost.Local(pub.AMQP.Exchange), RoutingKey: pub.Key,
			Content: frame.Content{Properties: pub.AMQP.Properties, Body: pub.Data},
		})
	}
	ch.confirm(accepted && !failed)
	return failed
}

// confirm records the outcome of the next publish. An ack waits for sendAcks, so that one covers many.
func (ch *channel) confirm(accepted bool) {
	switch p := &ch.publishing; {
	case p.mode != modeConfirm:
	case accepted:
		p.finished++
	default:
		ch.sendAcks()
		p.finished++
		p.confirmed = p.finished
		ch.send(&frame.BasicNack{DeliveryTag: p.finished})
	}
}

func (ch *channel) sendAcks() {
	if p := &ch.publishing; p.finished > p.confirmed {
		ch.send(&frame.BasicAck{DeliveryTag: p.finished, Multiple: p.finished > p.confirmed+1})
		p.confirmed = p.finished
	}
}
