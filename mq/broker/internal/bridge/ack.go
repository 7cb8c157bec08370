package bridge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/piggyback"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/heldacks"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
)

// ackSubject returns the subject on which a client acknowledges a message. It has the format from which
// JetStream clients parse metadata, with the receipt in place of the account hash. If the consumer does
// not number its deliveries, the stream sequence is used as the consumer sequence.
func ackSubject(p *pull, m *api.Message, delivery, pending uint64) string {
	sequence := streams.ParseSequence(m.ID)
	b := append(make([]byte, 0, 256), protocol.AckPrefix...)
	for _, name := range []string{m.Receipt, p.stream, p.consumer} {
		b = append(append(b, name...), '.')
	}
	for _, n := range []uint64{m.Attempt, sequence, cmp.Or(delivery, sequence)} {
		b = append(strconv.AppendUint(b, n, 10), '.')
	}
	b = append(strconv.AppendInt(b, m.Published.UnixNano(), 10), '.')
	return string(append(strconv.AppendUint(b, pending, 10), ".q"...))
}

// parseAckSubject extracts the receipt and the consumer from a subject built by ackSubject.
func parseAckSubject(subject string) (receipt string, id consumerID, ok bool) {
	receipt, rest, _ := strings.Cut(strings.TrimPrefix(subject, protocol.AckPrefix), ".")
	id.stream, rest, _ = strings.Cut(rest, ".")
	id.consumer, _, _ = strings.Cut(rest, ".")
	return receipt, id, isAckSubject(subject)
}

// ackPattern matches the subjects of ackSubject. Those of an ordinary stream that is named like the domain
// have the same prefix, but fewer tokens.
const ackPattern = protocol.AckPrefix + "*.*.*.*.*.*.*.*.*"

func isAckSubject(subject string) bool {
	return strings.HasPrefix(subject, protocol.AckPrefix) && strings.Count(subject, ".") == strings.Count(ackPattern, ".")
}

// parseAck parses the payload of a JetStream acknowledgement. next is the pull request that accompanies
// +NXT, and otherwise nil.
func parseAck(body []byte) (s queuetable.Settle, next []byte, ok bool) {
	verb, rest, _ := bytes.Cut(bytes.TrimSpace(body), []byte(" "))
	switch string(verb) {
	case "", "+ACK", "+OK":
		s.Action = queuetable.Ack
	case "+NXT":
		s.Action = queuetable.Ack
		next = append([]byte{}, rest...)
	case "+WPI":
		s.Action = queuetable.Extend
	case "+TERM":
		s.Action = queuetable.Reject
		s.Reason = string(rest[:min(len(rest), 256)])
	case "-NAK":
		var options server.ConsumerNakOptions
		if json.Unmarshal(rest, &options) != nil {
			options.Delay, _ = time.ParseDuration(string(rest)) // JetStream ignores a malformed delay too
		}
		s.Action = queuetable.Retry
		s.Delay = uint64(max(options.Delay.Milliseconds(), 0))
	default:
		return s, nil, false
	}
	return s, next, true
}

// settler applies the acknowledgements of clients to their queues.
type settler struct {
	ctx     context.Context
	api     *jsapi.API
	streams *streams.Store
	pulls   *pullServer // for +NXT
	out     *responder
	held    *heldacks.Set
}

// settle applies acknowledgements, those of different consumers concurrently.
func (s *settler) settle(msgs []inbound) {
	byConsumer := map[consumerID][]inbound{}
	for _, m := range msgs {
		_, id, _ := parseAckSubject(m.Subject)
		byConsumer[id] = append(byConsumer[id], m)
	}

	var wg sync.WaitGroup
	for id, msgs := range byConsumer {
		wg.Go(func() { s.settleConsumer(id, msgs) })
	}
	wg.Wait()
}

// settleConsumer applies a consumer's acknowledgements in order, and responds to the clients that wait for
// confirmation. A failure gets the status "no responders": client libraries report that as an error
// immediately, but treat any other response as success.
func (s *settler) settleConsumer(id consumerID, msgs []inbound) {
	c, _ := s.api.ConfirmConsumer(s.ctx, id.stream, id.consumer) // nil after an error

	var settles []queuetable.Settle
	receipts := make([]queuetable.Receipt, len(msgs)) // zero for those that need no command
	for i, m := range msgs {
		settle, _, ok := parseAck(m.Data)
		text, _, _ := parseAckSubject(m.Subject)
		receipt, err := s.streams.ParseReceipt(text)
		if c != nil && ok && strings.HasPrefix(text, streams.DirectReceiptPrefix) {
			s.confirmAck(id, m)
			continue
		}
		if c == nil || !ok || err != nil || receipt.Group != c.Number { // the client's permission covers only this consumer
			s.out.replyNoResponders(m)
			continue
		}

		if n := len(settles) - 1; n < 0 || settles[n].Action != settle.Action || settles[n].Delay != settle.Delay || settles[n].Reason != settle.Reason {
			settles = append(settles, settle)
		}
		run := &settles[len(settles)-1]
		run.Receipts = append(run.Receipts, receipt)
		receipts[i] = receipt
	}

	if len(settles) == 0 || s.hold(c.Number, settles, msgs) {
		return
	}

	s.held.Flush(c.Number) // they came first
	err := acknowledge(s.ctx, s.streams, settles)
	for i, m := range msgs {
		switch {
		case m.Reply == "" || receipts[i] == queuetable.Receipt{}:
		case err != nil:
			s.out.replyNoResponders(m)
		default:
			s.confirmAck(id, m)
		}
	}
}

// hold lets plain acknowledgements wait on the leader for the next publish, and reports whether it has. They must not
// delay a client or a message.
func (s *settler) hold(group uint64, settles []queuetable.Settle, msgs []inbound) bool {
	isAwaited := slices.ContainsFunc(msgs, func(m inbound) bool { return m.Reply != "" })
	if isAwaited || len(settles) > 1 || settles[0].Action != queuetable.Ack || !s.streams.IsCaughtUp(s.ctx, group) {
		return false
	}

	ticket := heldacks.NewTicket()
	return s.held.Go(group, ticket, func() {
		_ = acknowledge(piggyback.NewContext(s.ctx, ticket), s.streams, settles) // after a failure, the messages time out
	})
}

// acknowledge submits settlements, if there are any, and again after a change of the leader.
func acknowledge(ctx context.Context, store *streams.Store, settles []queuetable.Settle) error {
	if len(settles) == 0 {
		return nil
	}

	submit := func(ctx context.Context, settles []queuetable.Settle) (struct{}, error) {
		return struct{}{}, store.Acknowledge(ctx, settles)
	}
	_, err := retryOverload(ctx, submit, settles)
	if errs.Has(err, errs.OutcomeUnknown) { // at worst, a repeated nak causes one more delivery
		return store.Acknowledge(ctx, settles)
	}
	return err
}

func (s *settler) confirmAck(id consumerID, m inbound) {
	if _, next, _ := parseAck(m.Data); next != nil && m.Reply != "" {
		s.pulls.queuePull(id, m, next)
	} else if m.Reply != "" {
		s.out.reply(m, nil)
	}
}
