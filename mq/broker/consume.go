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
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// pull is a reader's request for messages, as JetStream clients send it.
type pull struct {
	Batch     int           `json:"batch"`
	Expires   time.Duration `json:"expires"`
	NoWait    bool          `json:"no_wait"`
	MaxBytes  int           `json:"max_bytes"`
	Heartbeat time.Duration `json:"idle_heartbeat"`

	topic, consumer, inbox string
	until                  time.Time
}

// parsePull reads a request; a number alone is that of the messages.
func parsePull(body []byte) (p *pull, err error) {
	p = &pull{}
	body = bytes.TrimSpace(body)
	if n, e := strconv.Atoi(string(body)); e == nil {
		p.Batch = n
	} else if len(body) > 0 {
		err = json.Unmarshal(body, p)
	}
	p.Batch = max(p.Batch, 1)
	return p, err
}

// What a pull ends with, as JetStream says it. Client libraries look for these words.
const (
	statusNoMessages = "404 No Messages"
	statusTimeout    = "408 Request Timeout"
	statusTooLarge   = "409 Message Size Exceeds MaxBytes"
	statusDeleted    = "409 Consumer Deleted"
	statusStopping   = "409 Server Shutdown"
	statusBad        = "400 Bad Request"
	statusTooMany    = "409 Exceeded MaxWaiting"
	statusHeartbeat  = "100 Idle Heartbeat"
	statusNobody     = "503"
)

// interestPoll is how often a waiting pull looks whether its reader is still there.
const interestPoll = 5 * time.Second

// maxPulls is how many requests of one reader may wait, as JetStream has it.
const maxPulls = 512

// queuePull has a reader's request served when its earlier ones are done. At the same time, each
// would get messages of its own, and they would arrive in another order than the queue's.
func (b *bridge) queuePull(topic, consumer, inbox string, body []byte) {
	p, err := parsePull(body)
	if err != nil {
		b.sendStatus(inbox, statusBad, p.Batch)
		return
	}
	p.topic, p.consumer, p.inbox, p.until = topic, consumer, inbox, time.Now().Add(p.Expires)

	b.mu.Lock()
	waiting, busy := b.pulls[inbox]
	full := len(waiting) == maxPulls
	if !full && !b.closed {
		b.pulls[inbox] = append(waiting, p)
		if !busy {
			b.wg.Go(func() { b.servePulls(inbox) })
		}
	}
	b.mu.Unlock()
	if full {
		b.sendStatus(inbox, statusTooMany, p.Batch)
	}
}

// servePulls serves the requests of one reader, one after the other.
func (b *bridge) servePulls(inbox string) {
	for first := true; ; first = false {
		b.mu.Lock()
		waiting := b.pulls[inbox]
		if len(waiting) == 0 {
			delete(b.pulls, inbox)
			b.mu.Unlock()
			return
		}
		b.pulls[inbox] = waiting[1:]
		b.mu.Unlock()
		if first || b.hasReader(inbox) {
			b.serve(waiting[0])
		}
	}
}

// serve gives a reader messages until it has as many as it wants or its time is over.
func (b *bridge) serve(p *pull) {
	inbox, until := p.inbox, p.until
	queue, group, _ := strings.Cut(p.consumer, ":")
	slice := interestPoll
	if p.Heartbeat > 0 {
		slice = min(slice, p.Heartbeat)
	}

	for left := p.Batch; left > 0; {
		wait := max(min(time.Until(until), slice), 0)
		if p.NoWait && left < p.Batch {
			wait = 0
		}
		taken, err := b.service.Take(b.ctx, &api.TakeRequest{Queue: queue, Group: group, Max: min(left, maxTake), Wait: operation.Duration(wait), Member: "nats"})
		if err != nil {
			b.sendStatus(inbox, b.statusOf(err), left)
			return
		}
		if !b.hasReader(inbox) {
			b.giveBack(queue, taken.Messages)
			return
		}

		got, full := b.deliver(p, queue, taken.Messages, b.service.CountWaiting(queue, group))
		switch left -= got; {
		case full:
			b.sendStatus(inbox, statusTooLarge, left)
			return
		case got > 0 || left == 0:
		case !time.Now().Before(until) && p.NoWait:
			b.sendStatus(inbox, statusNoMessages, left)
			return
		case !time.Now().Before(until):
			b.sendStatus(inbox, statusTimeout, left)
			return
		case p.Heartbeat > 0:
			b.sendStatus(inbox, statusHeartbeat, left)
		}
	}
}

// maxTake bounds one command; a pull may want more.
const maxTake = 500

// hasReader tells whether somebody listens at an inbox, on any node.
func (b *bridge) hasReader(inbox string) bool { return b.server.GlobalAccount().Interest(inbox) > 0 }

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
		b.door.log.Debug("nats: messages of a reader that had left come again when their time is over", "queue", queue, "messages", len(messages), "error", err)
	}
}

// deliver sends messages to a reader, each with the number of those that wait behind it. With
// max_bytes it returns those for which there is no room, and tells so.
func (b *bridge) deliver(p *pull, queue string, messages []api.Message, waiting uint64) (sent int, full bool) {
	out := make([]delivery, 0, len(messages))
	for i := range messages {
		m := &messages[i]
		behind := waiting + uint64(len(messages)-1-i)
		d := delivery{inbox: p.inbox, subject: subjectOf(m), headers: encodeHeaders(m), data: m.Bytes(), ack: ackSubject(p, m, behind)}
		if p.MaxBytes > 0 {
			size := len(d.subject) + len(d.ack) + len(d.headers) + len(d.data)
			if size > p.MaxBytes {
				b.giveBack(queue, messages[i:])
				full = true
				break
			}
			p.MaxBytes -= size
		}
		out = append(out, d)
	}

	if err := b.leaf.send(out...); err != nil {
		b.door.fail(errs.New(errs.Internal, "the NATS door has lost its connection to the embedded server: %v", err).Wrap(err))
	}
	return len(out), full
}

func subjectOf(m *api.Message) string {
	if m.Key == "" {
		return m.Topic
	}
	return m.Topic + "." + m.Key
}

// encodeHeaders gives the headers as they are on the wire. A message with an id of its
// producer's has it as JetStream clients look for it.
func encodeHeaders(m *api.Message) []byte {
	if len(m.Headers) == 0 && m.UniqueID == "" {
		return nil
	}
	b := []byte("NATS/1.0\r\n")
	line := func(name, value string) { b = append(append(append(append(b, name...), ": "...), value...), "\r\n"...) }
	for _, h := range m.Headers {
		line(h.Name, h.Value)
	}
	if m.UniqueID != "" && m.Headers.Get(headerID) == "" {
		line(headerID, m.UniqueID)
	}
	return append(b, "\r\n"...)
}

// ackSubject is where a reader says what became of a message. It has the form that JetStream
// clients read figures from, with the receipt in place of the hash of the account.
func ackSubject(p *pull, m *api.Message, behind uint64) string {
	sequence := strconv.FormatUint(sequenceOf(m.ID), 10)
	return ackPrefix + strings.Join([]string{
		m.Receipt, p.topic, p.consumer, strconv.FormatUint(m.Attempt, 10), sequence, sequence, strconv.FormatInt(m.Published.UnixNano(), 10), strconv.FormatUint(behind, 10), "q",
	}, ".")
}

const ackTokens = 12

// sendStatus tells a reader how its request goes on or ended.
func (b *bridge) sendStatus(inbox, status string, left int) {
	header := "NATS/1.0 " + status + "\r\n"
	if status != statusHeartbeat && status != statusNobody {
		header += "Nats-Pending-Messages: " + strconv.Itoa(left) + "\r\nNats-Pending-Bytes: 0\r\n"
	}
	if err := b.leaf.send(delivery{inbox: inbox, headers: []byte(header + "\r\n")}); err != nil && b.ctx.Err() == nil {
		b.door.fail(errs.New(errs.Internal, "the NATS door has lost its connection to the embedded server: %v", err).Wrap(err))
	}
}

func (b *bridge) statusOf(err error) string {
	switch {
	case b.ctx.Err() != nil || errs.Has(err, errs.ShuttingDown):
		return statusStopping
	case errs.Has(err, errs.NotFound):
		return statusDeleted
	}
	return "409 " + strings.NewReplacer("\r", " ", "\n", " ").Replace(errs.From(err).Message)
}

// settling is an acknowledgement that was read.
type settling struct {
	action string
	delay  time.Duration
	reason string
	next   []byte // asks for more messages in the same breath; nil does not
}

// parseSettling reads what a reader says of a message.
func parseSettling(body []byte) (s settling, ok bool) {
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
		var wish struct {
			Delay time.Duration `json:"delay"`
		}
		if len(rest) > 0 && json.Unmarshal(rest, &wish) != nil || wish.Delay < 0 {
			return s, false
		}
		s.delay = wish.Delay
	default:
		return s, false
	}
	return s, true
}

// settle carries out what readers say of messages, those that say the same of messages of one
// queue together.
func (b *bridge) settle(all []*nats.Msg) {
	type kind struct {
		queue, action, reason string
		delay                 time.Duration
	}
	var order []kind
	waiting := map[kind][]*nats.Msg{}
	for _, m := range all {
		tokens := strings.Split(m.Subject, ".")
		s, ok := parseSettling(m.Data)
		if len(tokens) != ackTokens || !ok {
			b.refuseSettling(m)
			continue
		}
		queue, _, _ := strings.Cut(tokens[5], ":")
		k := kind{queue, s.action, s.reason, s.delay}
		if waiting[k] == nil {
			order = append(order, k)
		}
		waiting[k] = append(waiting[k], m)
	}

	for _, k := range order {
		r := &api.SettleRequest{Queue: k.queue, Action: k.action, Reason: k.reason, Delay: operation.Duration(k.delay)}
		for _, m := range waiting[k] {
			r.Receipts = append(r.Receipts, strings.Split(m.Subject, ".")[3])
		}
		b.settleAlike(r, waiting[k])
	}
}

// settleAlike settles messages and answers those who wait for that. A receipt that does not
// count gets the answer that nobody is there: the client library gives an error at once, while
// any other answer would confirm it.
func (b *bridge) settleAlike(r *api.SettleRequest, all []*nats.Msg) {
	settled, err := b.service.Settle(b.ctx, r)
	if err != nil && len(all) > 1 && errs.Has(err, errs.InvalidArgument) { // one is no receipt at all
		for i, m := range all {
			alone := *r
			alone.Receipts = r.Receipts[i : i+1]
			b.settleAlike(&alone, []*nats.Msg{m})
		}
		return
	}

	refused := map[string]bool{}
	if err == nil {
		for _, no := range settled.Refused {
			refused[no.Receipt] = true
		}
	}
	for i, m := range all {
		if err != nil || refused[r.Receipts[i]] {
			b.refuseSettling(m)
			continue
		}
		if s, _ := parseSettling(m.Data); s.next != nil && m.Reply != "" {
			tokens := strings.Split(m.Subject, ".")
			b.queuePull(tokens[4], tokens[5], m.Reply, s.next)
		} else if m.Reply != "" {
			_ = b.conn.Publish(m.Reply, nil) // fails only where the connection is gone
		}
	}
}

func (b *bridge) refuseSettling(m *nats.Msg) {
	if m.Reply != "" && b.leaf != nil {
		b.sendStatus(m.Reply, statusNobody, 0)
	}
}

// errorOf gives an error the form of JetStream's.
func errorOf(err error) *apiError {
	e := errs.From(err)
	code, number := 503, 10008
	switch e.Code {
	case errs.NotFound:
		code, number = 404, 10059
	case errs.InvalidArgument, errs.FailedPrecond, errs.TooLarge, errs.AlreadyExists, errs.Conflict:
		code, number = 400, 10003
	case errs.QuotaExceeded:
		code, number = 503, 10077
	case errs.Forbidden, errs.Unauthenticated:
		code, number = 403, 10003
	}
	return &apiError{Code: code, Number: number, Text: cmp.Or(e.Message, string(e.Code))}
}

// apiError is an error as JetStream clients read it.
type apiError struct {
	Code   int    `json:"code"`
	Number int    `json:"err_code,omitempty"`
	Text   string `json:"description"`
}
