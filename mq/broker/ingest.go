package broker

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/streams"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// lane hands messages on in their order, as many at a time as have come. Its goroutine runs
// while there are any.
type lane struct {
	b      *bridge
	handle func([]*nats.Msg)
	// release lets the lane of a deleted topic be collected before the bridge closes.
	release func() bool

	mu      sync.Mutex
	room    *sync.Cond
	waiting []*nats.Msg
	bytes   int // of waiting
	running bool
}

// maxLane and maxLaneBytes bound what waits and what is handled at once.
const (
	maxLane      = 1000
	maxLaneBytes = 8 << 20
)

func newLane(b *bridge, handle func([]*nats.Msg)) *lane {
	l := &lane{b: b, handle: handle}
	l.room = sync.NewCond(&l.mu)
	l.release = context.AfterFunc(b.ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.room.Broadcast()
	})
	return l
}

// add puts a message behind the others. Without room it waits, or says false.
func (l *lane) add(m *nats.Msg, wait bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for (len(l.waiting) >= maxLane || l.bytes >= maxLaneBytes) && l.b.ctx.Err() == nil {
		if !wait {
			return false
		}
		l.b.watchBacklog(m.Sub)
		l.room.Wait()
	}
	l.waiting, l.bytes = append(l.waiting, m), l.bytes+m.Size()
	if !l.running {
		l.running = true
		l.b.start(l.run)
	}
	return true
}

func (l *lane) run() {
	for {
		l.mu.Lock()
		all := l.waiting
		l.waiting, l.bytes = nil, 0
		l.running = len(all) > 0
		l.room.Broadcast()
		l.mu.Unlock()
		if len(all) == 0 {
			return
		}
		l.handle(all)
	}
}

// publish stores messages in one command. If that is refused each goes alone, so that one that
// is too large keeps none of the others out.
func (b *bridge) publish(topic string, all []*nats.Msg) {
	r := &api.PublishRequest{Topic: topic}
	var sent []*nats.Msg
	size := 0
	for i, m := range all {
		message, err := b.newMessage(topic, m)
		if err != nil {
			b.answerPublish(topic, m, nil, 0, err)
			continue
		}

		if size += m.Size(); size > maxIngest && len(sent) > 0 {
			b.publishAll(r, sent)
			b.publish(topic, all[i:])
			return
		}
		r.Messages, sent = append(r.Messages, *message), append(sent, m)
	}

	if len(sent) > 0 {
		b.publishAll(r, sent)
	}
}

// maxIngest bounds the bytes of one command.
const maxIngest = 1 << 20

func (b *bridge) publishAll(r *api.PublishRequest, sent []*nats.Msg) {
	published, err := b.service.Publish(b.ctx, r)
	if err != nil && len(sent) > 1 && isRefusal(err) {
		for i, m := range sent {
			alone := &api.PublishRequest{Topic: r.Topic, Messages: r.Messages[i : i+1]}
			published, err := b.service.Publish(b.ctx, alone)
			b.answerPublish(r.Topic, m, published, 0, err)
		}
		return
	}
	for i, m := range sent {
		b.answerPublish(r.Topic, m, published, i, err)
	}
}

// isRefusal tells whether a command certainly had no effect.
func isRefusal(err error) bool {
	return errs.Has(err, errs.QuotaExceeded) || errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument)
}

// Headers that JetStream gives a meaning. They arrive at the readers as they were sent.
const (
	headerID     = "Nats-Msg-Id"
	headerTTL    = "Nats-TTL"
	headerStream = "Nats-Expected-Stream"
)

// Conditions and orders to JetStream that topics don't have: better refused than passed over.
var unknownHeaders = []string{
	"Nats-Expected-Last-Sequence", "Nats-Expected-Last-Subject-Sequence", "Nats-Expected-Last-Msg-Id", "Nats-Rollup", "Nats-Schedule", "Nats-Batch-Id", "Nats-Incr",
	"Nats-Expected-Last-Subject-Sequence-Subject",
}

func (b *bridge) newMessage(topic string, m *nats.Msg) (*api.NewMessage, error) {
	for _, name := range unknownHeaders {
		if m.Header.Get(name) != "" {
			return nil, errs.New(errs.InvalidArgument, "header %s is not supported for topic %q; use a separate JetStream stream", name, topic)
		}
	}
	if want := m.Header.Get(headerStream); want != "" && want != topic {
		return nil, server.NewJSStreamNotMatchError()
	}
	ttl, err := parseTTL(m.Header.Get(headerTTL))
	if err != nil {
		return nil, err
	}
	if m.Header.Get(headerTTL) == "never" {
		if t, _ := b.streams.Topology().GetTopic(topic); t.Stream != nil && t.KeepAge > 0 {
			return nil, errs.New(errs.InvalidArgument, "%s: never is not supported in the domain %s: the max_age of %q applies to every message", headerTTL, Domain, topic)
		}
	}

	headers, err := cloudevents.OfNATS(headersWithTypes(m.Header), m.Data)
	if err != nil {
		return nil, err
	}

	message := &api.NewMessage{ID: m.Header.Get(headerID), TTL: operation.Duration(ttl), Headers: headers, Content: api.Content{Data: m.Data}}
	streams.Address(message, topic, m.Subject)
	return message, nil
}

// headersOf gives the headers in the order of their names.
func headersOf(headers nats.Header) (out api.Headers) {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if isServersHeader(name) {
			continue
		}
		for _, value := range headers[name] {
			out = append(out, api.Header{Name: name, Value: value})
		}
	}
	return out
}

// parseTTL reads a number of seconds or a duration; "never" and nothing are no end.
func parseTTL(text string) (time.Duration, error) {
	if text == "" || text == "never" {
		return 0, nil
	}
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second, nil
	}
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl < 0 {
		return 0, errs.Invalid(headerTTL, text, "seconds, a duration such as 1m30s, or never")
	}
	return ttl, nil
}

// pubAck is what JetStream clients get for a message.
type pubAck struct {
	Stream    string           `json:"stream"`
	Sequence  uint64           `json:"seq"`
	Duplicate bool             `json:"duplicate,omitempty"`
	Domain    string           `json:"domain,omitempty"`
	Error     *server.ApiError `json:"error,omitempty"`
}

func (b *bridge) answerPublish(topic string, m *nats.Msg, published *api.Published, place int, err error) {
	if m.Reply == "" {
		if err != nil {
			b.broker.metrics.drop(droppedRejected, m.Subject, 1, err)
		}
		return
	}
	ack := pubAck{Stream: topic, Domain: Domain}
	if err != nil {
		ack.Error = jsapi.ErrorOf(err)
	} else {
		ack.Sequence = streams.ParseSequence(published.IDs[place])
		ack.Duplicate = slices.Contains(published.DuplicatesAt, place)
	}
	b.respond(m, ack)
}

func (b *bridge) respond(m *nats.Msg, answer any) { b.respondOn(b.conn, m, answer) }

func (b *bridge) respondOn(conn *nats.Conn, m *nats.Msg, answer any) {
	body, err := json.Marshal(answer)
	if err == nil {
		err = conn.Publish(m.Reply, body)
	}
	if err != nil && b.ctx.Err() == nil {
		b.broker.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

// isServersHeader tells the headers that a reader could take for the word of a server, such as who
// the sender is. A client's are removed.
func isServersHeader(name string) bool {
	maker, _, hasMaker := strings.Cut(name, "-")
	return hasMaker && strings.EqualFold(maker, "Nekoq") || strings.EqualFold(name, "Nats-Request-Info")
}
