package mq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/tracecontext"
)

const maxKeyBytes = 1024

// Publish stores messages for the queues that their topic routes them to: all or none.
func (s *Service) Publish(ctx context.Context, r *api.PublishRequest) (*api.Published, error) {
	return s.publish(ctx, table.KindPublish, r)
}

// send is Publish for the body of an HTTP request, which may be an empty batch of CloudEvents.
func (s *Service) send(ctx context.Context, r *api.PublishRequest) (*api.Published, error) {
	if len(r.Messages) > 0 {
		return s.Publish(ctx, r)
	}
	if _, err := s.GetTopic(ctx, &api.GetTopicRequest{Topic: r.Topic}); err != nil {
		return nil, err
	}
	return &api.Published{IDs: []string{}}, nil
}

// Prepare stores messages that nobody sees until Finish commits them.
func (s *Service) Prepare(ctx context.Context, r *api.PublishRequest) (*api.Published, error) {
	if r.Delay != 0 || !r.At.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "delay, at: a prepared message cannot be delayed; it is published when it is committed").With(errs.Detail{Field: "delay"})
	}
	return s.publish(ctx, table.KindPrepare, r)
}

func (s *Service) publish(ctx context.Context, kind command.Kind, r *api.PublishRequest) (*api.Published, error) {
	trace := tracecontext.FromContext(ctx)
	r = r.WithTrace(trace.Parent, trace.State)
	payload, err := s.encodePublish(r)
	if err != nil {
		return nil, err
	}

	t, known := s.topology().GetTopic(r.Topic)
	if known && kind == table.KindPublish {
		switch {
		case (t.Log || t.Level == table.AtMostOnce) && replica.IsStep(ctx):
			return nil, errs.New(errs.FailedPrecond, "topic: %q is an event log or at_most_once, so publishing to it cannot be part of a transaction", r.Topic).
				With(errs.Detail{Field: "topic", Value: r.Topic, Limit: "a topic of kind queue with level at_least_once or exactly_once"})
		case t.Log:
			return s.appendLog(ctx, r)
		case t.Level == table.AtMostOnce:
			return s.sendDirect(ctx, r)
		}
	}

	if t.OrderBy != "" { // the backlog of an ordering key is indexed in memory
		if err := memory.CheckHeap(); err != nil {
			return nil, err
		}
	}
	if err := expectIDs(ctx, len(r.Messages)); err != nil {
		return nil, err
	}
	if err := s.admit(ctx, len(r.Messages), len(payload)); err != nil {
		return nil, err
	}
	res, err := replica.Submit(ctx, s.replica, kind, payload)
	if err != nil {
		return nil, err
	}

	out, err := shownPublished(res.Data, len(r.Messages))
	if err == nil && kind == table.KindPublish {
		s.showEvents(ctx, r, out)
	}
	return out, err
}

// showEvents passes CloudEvents on to clients of MQTT, which can't take from queues. What came over
// NATS has reached them already, and what is delayed is not due.
func (s *Service) showEvents(ctx context.Context, r *api.PublishRequest, stored *api.Published) {
	for i := range r.Messages {
		if !cloudevents.IsEvent(r.Messages[i].Headers) || slices.Contains(stored.DuplicatesAt, i) {
			continue
		}

		network, err := s.natsNetwork()
		if err != nil || r.Delay > 0 || !r.At.IsZero() || auth.FromContext(ctx).Door == "nats" {
			return
		}
		network.ShowEvent(r.Topic, &r.Messages[i])
	}
}

// admit keeps messages from taking the log for themselves: it waits until the rates of the settings
// allow them, and refuses them where that takes longer.
func (s *Service) admit(ctx context.Context, messages, bytes int) error {
	cfg := s.cfg.Load()
	for _, bound := range []struct {
		rate         *limits.Rate
		n, perSecond int64
		setting      string
	}{
		{&s.messages, int64(messages), cfg.PublishRate, "mq.publish_rate"},
		{&s.bytes, int64(bytes), cfg.PublishBytes, "mq.publish_bytes_rate"},
	} {
		if bound.perSecond == 0 {
			continue
		}

		wait, ok := bound.rate.Take(bound.n, bound.perSecond)
		if !ok {
			return errs.New(errs.TooManyRequests, "the publish rate exceeds %s = %d; try again in %s", bound.setting, bound.perSecond, wait.Round(time.Millisecond)).
				With(errs.Detail{Field: bound.setting, Limit: text(bound.perSecond), Help: "try again in " + wait.Round(time.Millisecond).String()})
		}

		if wait > 0 {
			limits.Pause(ctx, wait)
		}
		if err := ctx.Err(); err != nil {
			return errs.From(err)
		}
	}
	return nil
}

// encodePublish checks a publish and gives the payload of its command.
func (s *Service) encodePublish(r *api.PublishRequest) ([]byte, error) {
	if len(r.Messages) == 0 || len(r.Messages) > table.MaxPublish {
		return nil, errs.Invalid("messages", len(r.Messages), "1 to "+text(table.MaxPublish)+" messages")
	}
	if r.Delay < 0 {
		return nil, errs.Invalid("delay", r.Delay, "0s or more")
	}
	if r.Delay > 0 && !r.At.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "delay, at: specify only one of them").With(errs.Detail{Field: "at"})
	}

	p := table.Publish{Topic: r.Topic, Producer: r.Producer, After: millis(time.Duration(r.Delay)), Messages: make([][]byte, len(r.Messages))}
	if !r.At.IsZero() {
		p.At = uint64(max(r.At.UnixMilli(), 1))
	}
	most, total := s.mostBytes(r.Topic), 0
	topic, _ := s.topology().GetTopic(r.Topic)
	for i := range r.Messages {
		message, err := encodeMessage(streams.Resolve(topic.Stream, &r.Messages[i]))
		if err != nil {
			return nil, inMessage(i, errs.From(err))
		}
		if len(message) > most {
			return nil, inMessage(i, errs.New(errs.TooLarge, "messages: message %d has %d bytes including its key and headers, but topic %q accepts at most %d", i+1, len(message), r.Topic, most).
				With(errs.Detail{Field: "messages", Value: text(len(message)), Limit: text(most)}))
		}
		total += len(message)
		p.Messages[i] = message
	}
	if limit := s.cfg.Load().MaxPublishBytes; int64(total) > limit {
		return nil, errs.New(errs.TooLarge, "messages: %d bytes in total exceeds mq.max_publish_bytes = %d; publish fewer per request", total, limit).
			With(errs.Detail{Field: "messages", Value: text(total), Limit: text(limit)})
	}
	return p.Encode(), nil
}

// inMessage adds the number of the message, from 1, that an error is about.
func inMessage(index int, err *errs.Error) error {
	return err.With(errs.Detail{Field: "message", Value: text(index + 1)})
}

// mostBytes is the size of the largest message of a topic, as this node knows it.
func (s *Service) mostBytes(topic string) int {
	most := s.cfg.Load().MaxMessageBytes
	if t, known := s.topology().GetTopic(topic); known {
		return int(min(uint64(most), t.MaxMessageBytes))
	}
	return int(most)
}

func encodeMessage(m *api.NewMessage) ([]byte, error) {
	if len(m.Key) > maxKeyBytes || strings.ContainsAny(m.Key, " \t\r\n*>") || m.Key != "" && strings.Contains("."+m.Key+".", "..") {
		return nil, errs.Invalid("key", m.Key, "dot-separated words without spaces, * or >, up to "+text(maxKeyBytes)+" bytes")
	}
	if m.Priority < 0 || m.Priority > table.MaxPriority {
		return nil, errs.Invalid("priority", m.Priority, "0 to "+text(table.MaxPriority))
	}
	if m.TTL < 0 {
		return nil, errs.Invalid("ttl", m.TTL, "0s or more")
	}
	if m.Text != nil && m.Data != nil {
		return nil, errs.New(errs.InvalidArgument, "text, data: specify only one of them").With(errs.Detail{Field: "data"})
	}

	headers := make([]table.Header, len(m.Headers))
	for i, h := range m.Headers {
		if h.Name == "" || strings.ContainsAny(h.Name, ":\r\n") || strings.ContainsAny(h.Value, "\r\n") {
			return nil, errs.Invalid("headers", h.Name, "names without colons, and no line breaks")
		}
		headers[i] = table.Header(h)
	}

	return table.EncodeMessage(&table.Message{
		Key: m.Key, UniqueID: m.ID, Reply: m.ReplyTo, Priority: uint8(m.Priority), TTL: millis(time.Duration(m.TTL)), Headers: headers, Data: m.Bytes(),
	}), nil
}

func shownPublished(data []byte, messages int) (*api.Published, error) {
	stored, err := record.Decode[table.Published](data)
	if err != nil {
		return nil, err
	}
	p := &api.Published{IDs: make([]string, messages), Unrouted: uint64(len(stored.Unrouted)), Duplicates: len(stored.Twice), Revision: stored.Revision}
	for i := range p.IDs {
		p.IDs[i] = formatID(table.ID{Revision: stored.Revision, Place: uint32(i)})
	}
	for _, repeat := range stored.Twice {
		p.IDs[repeat.Place] = formatID(repeat.As)
		p.DuplicatesAt = append(p.DuplicatesAt, int(repeat.Place))
	}
	for _, place := range stored.Unrouted {
		p.UnroutedAt = append(p.UnroutedAt, int(place))
	}
	return p, nil
}

// Cancel cancels a delayed message.
func (s *Service) Cancel(ctx context.Context, r *api.CancelRequest) (*api.Moved, error) {
	ids, err := parseIDs([]string{r.ID}, 1)
	if err != nil {
		return nil, err
	}
	moved, _, err := replica.SubmitFor[table.Moved](ctx, s.replica, table.KindCancel, &table.Cancel{Topic: r.Topic, IDs: ids})
	if err == nil && moved.Count == 0 {
		err = errs.New(errs.NotFound, "id: delayed message %s not found in topic %q; it was already delivered or cancelled", r.ID, r.Topic).With(errs.Detail{Field: "id", Value: r.ID})
	}
	return &api.Moved{Messages: moved.Count}, err
}

// An id is the store revision of the publish and the place in it, such as 1234-0.
func formatID(id table.ID) string {
	b := strconv.AppendUint(make([]byte, 0, 32), id.Revision, 10)
	return string(strconv.AppendUint(append(b, '-'), uint64(id.Place), 10))
}

func parseIDs(texts []string, most int) ([]table.ID, error) {
	if len(texts) > most {
		return nil, errs.Invalid("ids", len(texts), "up to "+text(most)+" ids")
	}
	ids := make([]table.ID, len(texts))
	for i, id := range texts {
		revision, place, _ := strings.Cut(id, "-")
		r, err := strconv.ParseUint(revision, 10, 64)
		p, err2 := strconv.ParseUint(place, 10, 32)
		if cmp.Or(err, err2) != nil {
			return nil, errs.Invalid("ids", id, "a message ID such as 1234-0")
		}
		ids[i] = table.ID{Revision: r, Place: uint32(p)}
	}
	return ids, nil
}

func text[N ~int | ~int64 | ~uint64](n N) string { return fmt.Sprint(n) }

func millis(d time.Duration) uint64    { return uint64((d + time.Millisecond - 1) / time.Millisecond) }
func duration(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
func moment(ms uint64) time.Time       { return time.UnixMilli(int64(ms)).UTC() }

// expectIDs declares the response of a step of a transaction that publishes n messages.
func expectIDs(ctx context.Context, n int) error {
	const idBytes = 16
	return operation.ExpectResponse(ctx, n*idBytes, n*idBytes)
}
