package broker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// ackSubject returns the subject on which a client acknowledges a message. It has the format from which
// JetStream clients parse metadata, with the receipt in place of the account hash. If the consumer does
// not number its deliveries, the stream sequence is used as the consumer sequence.
func ackSubject(p *pull, m *api.Message, delivery, pending uint64) string {
	sequence := streams.ParseSequence(m.ID)
	b := append(make([]byte, 0, 256), ackPrefix...)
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
	receipt, rest, _ := strings.Cut(strings.TrimPrefix(subject, ackPrefix), ".")
	id.stream, rest, _ = strings.Cut(rest, ".")
	id.consumer, _, _ = strings.Cut(rest, ".")
	return receipt, id, isAckSubject(subject)
}

// ackPattern matches the subjects of ackSubject. Those of an ordinary stream that is named like the domain
// have the same prefix, but fewer tokens.
const ackPattern = ackPrefix + "*.*.*.*.*.*.*.*.*"

func isAckSubject(subject string) bool {
	return strings.HasPrefix(subject, ackPrefix) && strings.Count(subject, ".") == strings.Count(ackPattern, ".")
}

// ackRequest is a parsed acknowledgement.
type ackRequest struct {
	action string
	delay  time.Duration
	reason string
	next   []byte // the pull request that accompanies +NXT; otherwise nil
}

// parseAck parses the payload of a JetStream acknowledgement.
func parseAck(body []byte) (s ackRequest, ok bool) {
	verb, rest, _ := bytes.Cut(bytes.TrimSpace(body), []byte(" "))
	switch string(verb) {
	case "", "+ACK":
		s.action = api.Ack
	case "+NXT":
		s.action, s.next = api.Ack, append([]byte{}, rest...)
	case "+WPI":
		s.action = api.Extend
	case "+TERM":
		s.action, s.reason = api.Reject, string(rest[:min(len(rest), 256)])
	case "-NAK":
		s.action = api.Retry
		var options struct {
			Delay time.Duration `json:"delay"`
		}
		if delay, err := time.ParseDuration(string(rest)); err == nil {
			options.Delay = delay
		} else if len(rest) > 0 && json.Unmarshal(rest, &options) != nil {
			return s, false
		}
		s.delay = max(options.Delay, 0)
	default:
		return s, false
	}
	return s, true
}

// settle applies acknowledgements, those of different consumers concurrently.
func (b *bridge) settle(msgs []inbound) {
	byConsumer := map[consumerID][]inbound{}
	for _, m := range msgs {
		_, id, _ := parseAckSubject(m.Subject)
		byConsumer[id] = append(byConsumer[id], m)
	}

	var wg sync.WaitGroup
	for id, msgs := range byConsumer {
		wg.Go(func() { b.settleConsumer(id, msgs) })
	}
	wg.Wait()
}

// settleConsumer batches the acknowledgements that have the same action, reason and delay.
func (b *bridge) settleConsumer(id consumerID, msgs []inbound) {
	type batchKey struct {
		action, reason string
		delay          time.Duration
	}
	c, _ := b.api.ConfirmConsumer(b.ctx, id.stream, id.consumer) // nil after an error

	var order []batchKey
	batches := map[batchKey][]inbound{}
	for _, m := range msgs {
		s, ok := parseAck(m.Data)
		if c == nil || !ok {
			b.replyNoResponders(m)
			continue
		}
		k := batchKey{s.action, s.reason, s.delay}
		if batches[k] == nil {
			order = append(order, k)
		}
		batches[k] = append(batches[k], m)
	}

	for _, k := range order {
		req := &api.SettleRequest{Queue: c.Queue, Action: k.action, Reason: k.reason, Delay: operation.Duration(k.delay)}
		req.Receipts = make([]string, len(batches[k]))
		for i, m := range batches[k] {
			req.Receipts[i], _, _ = parseAckSubject(m.Subject)
		}
		b.settleBatch(req, batches[k])
	}
}

// settleBatch settles messages and responds to the clients that wait for confirmation. A rejected receipt
// gets the status "no responders": client libraries report that as an error immediately, but treat any
// other response as success.
func (b *bridge) settleBatch(req *api.SettleRequest, msgs []inbound) {
	settled, err := retryOverload(b.ctx, b.service.Settle, req)
	if errs.Has(err, errs.OutcomeUnknown) { // the leader has changed; a receipt settles only its own delivery
		settled, err = b.service.Settle(b.ctx, req)
	}
	if err != nil && len(msgs) > 1 && errs.Has(err, errs.InvalidArgument) { // a receipt is malformed, so retry each separately
		for i, m := range msgs {
			single := *req
			single.Receipts = req.Receipts[i : i+1]
			b.settleBatch(&single, []inbound{m})
		}
		return
	}

	rejected := map[string]bool{}
	if err == nil {
		for _, rejection := range settled.Refused {
			rejected[rejection.Receipt] = true
		}
	}
	for i, m := range msgs {
		if err != nil || rejected[req.Receipts[i]] {
			b.replyNoResponders(m)
			continue
		}
		if s, _ := parseAck(m.Data); s.next != nil && m.Reply != "" {
			_, id, _ := parseAckSubject(m.Subject)
			b.queuePull(id, m, s.next)
		} else if m.Reply != "" {
			b.reply(m, nil)
		}
	}
}

// replyNoResponders sends the status 503 to the reply subject of m, if there is one.
func (b *bridge) replyNoResponders(m inbound) {
	if m.Reply != "" && b.leaf != nil {
		b.sendStatus(m.from, m.Reply, statusNoResponders)
	}
}
