package amqp

import (
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/queuetable"
)

func (ch *channel) confirmSelect(m *frame.ConfirmSelect) error {
	if ch.transactional() {
		return frame.PreconditionFailed.Errorf("cannot switch from tx to confirm mode")
	}
	ch.publishing.mode = modeConfirm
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

		ch.reportOutcome(pub, outcome)
		if outcome == queuetable.OutcomeFull && ch.publishing.mode != modeConfirm {
			err = frame.PreconditionFailed.Errorf("%s is full and rejected a message; consume from it, or raise its max_messages or max_bytes",
				describe("queue", result.FullQueue))
		}
	}
	return n, err
}

// reportOutcome passes a message to the receivers that are not queues, and then returns and confirms it.
func (ch *channel) reportOutcome(pub *publication, outcome queuetable.Outcome) {
	accepted := outcome == queuetable.OutcomeRouted || outcome == queuetable.OutcomeUnrouted
	if accepted {
		ch.conn.listener.deps.Service.ForwardCloudEvent(ch.conn.ctx, &pub.Message)
	}
	replied, failed := ch.conn.sendReplies(pub)

	if pub.mandatory && outcome == queuetable.OutcomeUnrouted && !replied {
		ch.send(&frame.BasicReturn{
			ReplyCode: frame.NoRoute, ReplyText: "NO_ROUTE", Exchange: pub.AMQP.Exchange, RoutingKey: pub.Key,
			Content: frame.Content{Properties: pub.AMQP.Properties, Body: pub.Data},
		})
	}
	ch.confirm(accepted && !failed)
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
