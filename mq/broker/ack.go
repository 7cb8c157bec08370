package broker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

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
	return receipt, id, strings.Count(subject, ".") == ackTokens-1
}

const ackTokens = 12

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

// settle applies acknowledgements. It batches those that have the same consumer, action, reason and delay.
func (b *bridge) settle(msgs []*nats.Msg) {
	type batchKey struct {
		consumerID
		action, reason string
		delay          time.Duration
	}
	var order []batchKey
	batches := map[batchKey][]*nats.Msg{}
	for _, m := range msgs {
		_, id, isAck := parseAckSubject(m.Subject)
		s, ok := parseAck(m.Data)
		if !isAck || !ok {
			b.replyNoResponders(m)
			continue
		}
		k := batchKey{id, s.action, s.reason, s.delay}
		if batches[k] == nil {
			order = append(order, k)
		}
		batches[k] = append(batches[k], m)
	}

	for _, k := range order {
		c := b.api.FindConsumer(k.stream, k.consumer)
		if c == nil {
			for _, m := range batches[k] {
				b.replyNoResponders(m)
			}
			continue
		}

		req := &api.SettleRequest{Queue: c.Queue, Action: k.action, Reason: k.reason, Delay: operation.Duration(k.delay)}
		for _, m := range batches[k] {
			receipt, _, _ := parseAckSubject(m.Subject)
			req.Receipts = append(req.Receipts, receipt)
		}
		b.settleBatch(req, batches[k])
	}
}

// settleBatch settles messages and responds to the clients that wait for confirmation. A rejected receipt
// gets the status "no responders": client libraries report that as an error immediately, but treat any
// other response as success.
func (b *bridge) settleBatch(req *api.SettleRequest, msgs []*nats.Msg) {
	settled, err := b.service.Settle(b.ctx, req)
	if err != nil && len(msgs) > 1 && errs.Has(err, errs.InvalidArgument) { // a receipt is malformed, so retry each separately
		for i, m := range msgs {
			single := *req
			single.Receipts = req.Receipts[i : i+1]
			b.settleBatch(&single, []*nats.Msg{m})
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
			b.queuePull(id.stream, id.consumer, m.Reply, s.next)
		} else if m.Reply != "" {
			_ = b.conn.Publish(m.Reply, nil) // fails only if the connection is closed
		}
	}
}

// replyNoResponders sends the status 503 to the reply subject of m, if there is one.
func (b *bridge) replyNoResponders(m *nats.Msg) {
	if m.Reply != "" && b.leaf != nil {
		b.sendStatus(m.Reply, statusNoResponders)
	}
}
