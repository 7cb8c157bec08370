package mq

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/tracecontext"
)

const maxKeyBytes = 1024

// Publish sends messages to a topic. Unless the topic is at_most_once or an event log, it stores them
// atomically in the queues to which they are routed.
func (s *Service) Publish(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	return s.publish(ctx, queuetable.KindPublish, req)
}

// PublishUnconfirmed is Publish for messages that the NATS server has given to its subscribers, and whose senders wait
// for no response. Nobody could learn of a rejection, so a topic accepts them before its first binding.
func (s *Service) PublishUnconfirmed(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	topo := s.topology()
	if topic := topo.SharedTopic(req.Topic); topic != nil && topo.AwaitsBinding(topic) {
		return s.publish(ctx, queuetable.KindPublishLive, req)
	}
	return s.Publish(ctx, req)
}

// send is Publish for the body of an HTTP request, which may be an empty batch of CloudEvents.
func (s *Service) send(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	if len(req.Messages) > 0 {
		return s.Publish(ctx, req)
	}
	if _, err := s.GetTopic(ctx, &api.GetTopicRequest{Topic: req.Topic}); err != nil {
		return nil, err
	}
	return &api.Published{IDs: []string{}}, nil
}

// Prepare stores messages that stay invisible to consumers until Finish commits them.
func (s *Service) Prepare(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	if req.Delay != 0 || !req.At.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "delay, at: a prepared message cannot be delayed; it is published when it is committed").
			With(errs.Detail{Field: "delay"})
	}
	return s.publish(ctx, queuetable.KindPrepare, req)
}

func (s *Service) publish(ctx context.Context, kind command.Kind, req *api.PublishRequest) (*api.Published, error) {
	if topology.IsDefaultExchange(req.Topic) { // the default exchange needs a permission on the queue, which Enqueue has
		return nil, topology.NotFound("topic", req.Topic)
	}
	if err := s.catchUpUnless(ctx, s.IsTopic(req.Topic)); err != nil { // the topic's kind decides the message's way
		return nil, err
	}
	return s.submitPublish(ctx, kind, req, nil /* originals */)
}

// submitPublish takes the original of each message, or no originals.
func (s *Service) submitPublish(
	ctx context.Context, kind command.Kind, req *api.PublishRequest, originals []*stored.Original,
) (*api.Published, error) {
	req, err := withoutElapsedDelay(req, s.clock.Now())
	if err != nil {
		return nil, err
	}
	trace := tracecontext.FromContext(ctx)
	req = req.WithTrace(trace.Parent, trace.State)
	payload, err := s.encodePublish(req, originals, s.limiter.allowance(ctx, req.Topic))
	if err != nil {
		return nil, err
	}

	t, known := s.topology().GetTopic(req.Topic)
	if known && kind == queuetable.KindPublish {
		switch {
		case (t.Log || t.Level == topology.AtMostOnce) && replica.IsStep(ctx):
			return nil, errs.New(errs.FailedPrecond,
				"topic: %q is an event log or at_most_once, so publishing to it cannot be part of a transaction", req.Topic).
				With(errs.Detail{Field: "topic", Value: req.Topic, Limit: "a topic of kind queue with level at_least_once or exactly_once"})
		case t.Log:
			return s.appendLog(ctx, req)
		case t.Level == topology.AtMostOnce:
			return s.sendDirect(ctx, req)
		}
	}

	if t.OrderBy != "" { // the backlog of an ordering key is indexed in memory
		if err := memory.CheckHeap(); err != nil {
			return nil, err
		}
	}
	if err := expectIDs(ctx, len(req.Messages)); err != nil {
		return nil, err
	}
	if err := s.limiter.throttle(ctx, len(req.Messages), len(payload)); err != nil {
		return nil, err
	}

	if kind == queuetable.KindPublish && s.topology().AwaitsBinding(&t) && s.reachesSubscribers(ctx, req) {
		kind = queuetable.KindPublishLive
	}
	res, err := replica.Submit(ctx, s.replica, kind, payload)
	if err != nil {
		return nil, err
	}

	resp, err := decodePublishResult(res.Data, len(req.Messages))
	if err == nil && (kind == queuetable.KindPublish || kind == queuetable.KindPublishLive) {
		s.forwardCloudEvents(ctx, req, resp)
	}
	return resp, err
}

// withoutElapsedDelay turns a publish with a negative delay or a past time into an ordinary one. A program that
// computes them cannot know on which side of the present they will arrive.
func withoutElapsedDelay(req *api.PublishRequest, now time.Time) (*api.PublishRequest, error) {
	hasTime := !req.At.IsZero()
	if hasTime && req.Delay != 0 {
		return nil, errs.New(errs.InvalidArgument, "delay, at: specify only one of them").With(errs.Detail{Field: "at"})
	}

	isPast := hasTime && !req.At.After(now)
	if !isPast && req.Delay >= 0 {
		return req, nil
	}

	immediate := *req
	immediate.Delay = 0
	immediate.At = time.Time{}
	return &immediate, nil
}

// forwardCloudEvents passes published CloudEvents on to MQTT clients, which cannot receive from queues.
// It skips duplicates.
func (s *Service) forwardCloudEvents(ctx context.Context, req *api.PublishRequest, stored *api.Published) {
	for i := range req.Messages {
		m := &req.Messages[i]
		if !s.isForSubscribers(ctx, req, m) || slices.Contains(stored.DuplicatesAt, i) {
			continue
		}

		network, err := s.nats.get()
		if err != nil {
			return
		}
		network.ShowEvent(req.Topic, m)
	}
}

// reachesSubscribers reports whether forwardCloudEvents would find a subscriber for every message.
func (s *Service) reachesSubscribers(ctx context.Context, req *api.PublishRequest) bool {
	network, err := s.nats.get()
	if err != nil {
		return false
	}

	for i := range req.Messages {
		m := &req.Messages[i]
		if !s.isForSubscribers(ctx, req, m) || !network.HasEventSubscribers(req.Topic, m) {
			return false
		}
	}
	return true
}

// isForSubscribers reports whether m is a CloudEvent that subscribers should get. That leaves out delayed messages,
// and messages that arrived over NATS and so have reached the subscribers already.
func (s *Service) isForSubscribers(ctx context.Context, req *api.PublishRequest, m *api.NewMessage) bool {
	if !cloudevents.IsEvent(m.Headers) || req.Delay > 0 || !req.At.IsZero() || auth.FromContext(ctx).Door == "nats" {
		return false
	}

	topic, _ := s.topology().GetTopic(req.Topic)
	hasDelay := slices.ContainsFunc(m.Headers, func(h api.Header) bool { return h.Name == "x-delay" })
	if hasDelay && topic.IsDelayed() {
		return false
	}
	return topic.HasSubjects(req.Topic) && streams.IsSubjectKey(m.Key)
}

// encodePublish validates a publish request and returns its command payload.
func (s *Service) encodePublish(req *api.PublishRequest, originals []*stored.Original, allowance int) ([]byte, error) {
	if len(req.Messages) == 0 || len(req.Messages) > queuetable.MaxPublish {
		return nil, errs.Invalid("messages", len(req.Messages), "1 to "+itoa(queuetable.MaxPublish)+" messages")
	}

	p := queuetable.Publish{
		Topic:    req.Topic,
		Producer: req.Producer,
		After:    record.Millis(time.Duration(req.Delay)),
		Messages: make([][]byte, len(req.Messages)),
	}
	if !req.At.IsZero() {
		p.At = uint64(max(req.At.UnixMilli(), 1))
	}
	maxBytes, total := s.MaxMessageBytes(req.Topic), 0
	topic, _ := s.topology().GetTopic(req.Topic)
	rules := topicRules
	if topology.IsDefaultExchange(req.Topic) || topic.Exchange != nil {
		rules = amqpRules
	}
	for i := range req.Messages {
		var original *stored.Original
		if originals != nil {
			original = originals[i]
		}
		message, size, err := encodeForPublish(req.Topic, streams.Resolve(topic.Stream, &req.Messages[i]), rules, original)
		if err != nil {
			return nil, withMessageNumber(i, errs.From(err))
		}
		if size > maxBytes+allowance {
			return nil, withMessageNumber(i, errs.New(errs.TooLarge,
				"messages: message %d has %d bytes including its key and headers, but %s accepts at most %d",
				i+1, size, describeDestination(req.Topic), maxBytes).
				With(errs.Detail{Field: "messages", Value: itoa(size), Limit: itoa(maxBytes)}))
		}
		total += size
		p.Messages[i] = message
	}
	if limit := s.cfg.Load().MaxPublishBytes; int64(total-allowance) > limit {
		return nil, errs.New(errs.TooLarge,
			"messages: %d bytes in total exceeds mq.max_publish_bytes = %d; publish fewer per request", total, limit).
			With(errs.Detail{Field: "messages", Value: itoa(total), Limit: itoa(limit)})
	}
	return p.Encode(), nil
}

func describeDestination(topic string) string {
	if topology.IsDefaultExchange(topic) {
		return "a queue"
	}
	return "topic " + strconv.Quote(topic)
}

// withMessageNumber adds the 1-based number of the offending message to err.
func withMessageNumber(index int, err *errs.Error) error {
	return err.With(errs.Detail{Field: "message", Value: itoa(index + 1)})
}

// MaxMessageBytes returns the lower of the node's and the topic's limit on the size of a message.
func (s *Service) MaxMessageBytes(topic string) int { return s.limiter.maxMessageBytes(topic) }

// messageRules selects the routing keys and priorities that a destination accepts.
type messageRules int

const (
	topicRules messageRules = iota
	amqpRules               // also whatever basic.publish can carry
)

// rulesOfQueue returns amqpRules for a queue that an AMQP client has declared.
func (s *Service) rulesOfQueue(name string) messageRules {
	if queue, _ := s.topology().GetQueue(name); queue.AMQP != nil {
		return amqpRules
	}
	return topicRules
}

func (r messageRules) check(m *api.NewMessage) error {
	maxPriority, anyKey := stored.MaxPriority, false
	if r == amqpRules {
		maxPriority, anyKey = math.MaxUint8, len(m.Key) <= content.MaxShortString
	}

	if !anyKey && (len(m.Key) > maxKeyBytes || !streams.IsSubjectKey(m.Key)) {
		return errs.Invalid("key", m.Key, "dot-separated words without spaces, none of which is * or >, up to "+itoa(maxKeyBytes)+" bytes")
	}
	if m.Priority < 0 || m.Priority > maxPriority {
		return errs.Invalid("priority", m.Priority, "0 to "+itoa(maxPriority))
	}
	return nil
}

// encodeMessage validates a message and returns its stored encoding.
func encodeMessage(m *api.NewMessage, rules messageRules) ([]byte, error) {
	message, err := toStoredMessage(m, rules)
	if err != nil {
		return nil, err
	}
	return stored.EncodeMessage(&message), nil
}

// toStoredMessage validates a message and converts it.
func toStoredMessage(m *api.NewMessage, rules messageRules) (stored.Message, error) {
	if err := rules.check(m); err != nil {
		return stored.Message{}, err
	}
	if m.TTL < 0 {
		return stored.Message{}, errs.Invalid("ttl", m.TTL, "0s or more")
	}
	if m.Text != nil && m.Data != nil {
		return stored.Message{}, errs.New(errs.InvalidArgument, "text, data: specify only one of them").With(errs.Detail{Field: "data"})
	}
	for _, h := range m.Headers {
		if h.Name == "" || strings.ContainsAny(h.Name, ":\r\n") || strings.ContainsAny(h.Value, "\r\n") {
			return stored.Message{}, errs.Invalid("headers", h.Name, "names without colons, and no line breaks")
		}
	}

	return stored.Message{
		Key: m.Key, UniqueID: m.ID, Reply: m.ReplyTo, Priority: uint8(m.Priority),
		TTL: record.Millis(time.Duration(m.TTL)), Headers: storedHeaders(m.Headers), Data: m.Bytes(),
	}, nil
}

func decodePublishResult(data []byte, messages int) (*api.Published, error) {
	result, err := record.Decode[queuetable.Published](data)
	if err != nil {
		return nil, err
	}
	p := &api.Published{
		IDs:        make([]string, messages),
		Unrouted:   uint64(len(result.Unrouted)),
		Duplicates: len(result.Duplicates),
		Revision:   result.Revision,
	}
	for i := range p.IDs {
		p.IDs[i] = formatID(stored.ID{Revision: result.Revision, Place: uint32(i)})
	}
	for _, duplicate := range result.Duplicates {
		p.IDs[duplicate.Index] = formatID(duplicate.Original)
		p.DuplicatesAt = append(p.DuplicatesAt, int(duplicate.Index))
	}
	for _, index := range result.Unrouted {
		p.UnroutedAt = append(p.UnroutedAt, int(index))
	}
	return p, nil
}

// Cancel cancels a delayed message.
func (s *Service) Cancel(ctx context.Context, req *api.CancelRequest) (*api.Moved, error) {
	notFound := errs.New(errs.NotFound, "id: delayed message %s not found in topic %q; it was already delivered or cancelled", req.ID, req.Topic)
	return s.cancel(ctx, &queuetable.Cancel{Topic: req.Topic}, req.ID, notFound)
}

// cancel submits p for one ID, and returns notFound if there is no such delayed message.
func (s *Service) cancel(ctx context.Context, p *queuetable.Cancel, id string, notFound *errs.Error) (_ *api.Moved, err error) {
	if p.IDs, err = parseIDs([]string{id}, 1); err != nil {
		return nil, err
	}

	moved, _, err := replica.SubmitFor[queuetable.BatchResult](ctx, s.replica, queuetable.KindCancel, p)
	if err == nil && moved.Count == 0 {
		err = notFound.With(errs.Detail{Field: "id", Value: id})
	}
	return &api.Moved{Messages: moved.Count}, err
}

// formatID formats a message ID as the store revision of its publish and its index in that publish, such as 1234-0.
func formatID(id stored.ID) string {
	b := strconv.AppendUint(make([]byte, 0, 32), id.Revision, 10)
	return string(strconv.AppendUint(append(b, '-'), uint64(id.Place), 10))
}

func parseIDs(texts []string, maxIDs int) ([]stored.ID, error) {
	if len(texts) > maxIDs {
		return nil, errs.Invalid("ids", len(texts), "up to "+itoa(maxIDs)+" ids")
	}
	ids := make([]stored.ID, len(texts))
	for i, id := range texts {
		revision, index, _ := strings.Cut(id, "-")
		rev, err := strconv.ParseUint(revision, 10, 64)
		p, err2 := strconv.ParseUint(index, 10, 32)
		if cmp.Or(err, err2) != nil {
			return nil, errs.Invalid("ids", id, "a message ID such as 1234-0")
		}
		ids[i] = stored.ID{Revision: rev, Place: uint32(p)}
	}
	return ids, nil
}

func itoa[N ~int | ~int64 | ~uint64](n N) string { return fmt.Sprint(n) }

// maxUnixMillis is the end of the year 9999, after which a time has no RFC 3339 form.
const maxUnixMillis = 253_402_300_799_999

func fromUnixMillis(ms uint64) time.Time { return time.UnixMilli(int64(min(ms, maxUnixMillis))).UTC() }

// expectIDs declares the response size of a transaction step that returns n message IDs.
func expectIDs(ctx context.Context, n int) error {
	const idBytes = 16
	return operation.ExpectResponse(ctx, n*idBytes, n*idBytes)
}
