package bridge

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/flood"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// publisher stores the messages that clients publish to topics, and acknowledges them as JetStream does.
type publisher struct {
	ctx        context.Context
	maxPayload int
	service    *mq.Service
	streams    *streams.Store
	logs       ExternalLogs
	out        *responder
	metrics    *Metrics
	log        *slog.Logger
	floods     flood.Limiter
}

// publish stores messages in a topic, in as few commands as maxCommandBytes and the consumers allow.
func (p *publisher) publish(topic string, msgs []inbound) {
	req := &api.PublishRequest{Topic: topic, Messages: make([]api.NewMessage, 0, len(msgs))}
	sources := make([]inbound, 0, len(msgs))
	size, share := 0, p.floods.Share(p.streams, len(msgs))
	for i, m := range msgs {
		message, err := p.newMessage(topic, m.Msg)
		if err != nil {
			p.ackPublish(topic, m, nil, 0, err)
			continue
		}

		if size += m.size(); (size > maxCommandBytes && len(sources) > 0) || len(sources) == share {
			p.publishBatch(req, sources)
			p.publish(topic, msgs[i:])
			return
		}
		req.Messages = append(req.Messages, *message)
		sources = append(sources, m)
	}

	if len(sources) > 0 {
		p.publishBatch(req, sources)
	}
}

// maxCommandBytes limits the total size of the messages that are batched into one command.
const maxCommandBytes = 1 << 20

// publishBatch submits req and responds to sources, the NATS messages that it was built from. If the
// batch is rejected, it retries each half, so that one bad message does not fail the others.
func (p *publisher) publishBatch(req *api.PublishRequest, sources []inbound) {
	published, err := p.submitPublish(req, sources)
	isFull := errs.Has(err, errs.QuotaExceeded) || errs.Has(err, errs.StorageFull)
	if len(sources) > 1 && (isFull || IsRejection(err)) {
		size := (len(sources) + 1) / 2
		if isFull { // a full queue would reject most halves too
			size = 1
		}
		for i := 0; i < len(sources); i += size {
			end := min(i+size, len(sources))
			p.publishBatch(&api.PublishRequest{Topic: req.Topic, Messages: req.Messages[i:end]}, sources[i:end])
		}
		return
	}
	if errs.Has(err, errs.NoBinding) && slices.ContainsFunc(sources, expectsAck) {
		p.rejectAwaited(req, sources, err)
		return
	}
	for i, m := range sources {
		p.ackPublish(req.Topic, m, published, i, err)
	}
}

func expectsAck(m inbound) bool { return m.Reply != "" }

// rejectAwaited responds with err to the senders that expect a response, and publishes the other messages again.
func (p *publisher) rejectAwaited(req *api.PublishRequest, sources []inbound, err error) {
	plain := &api.PublishRequest{Topic: req.Topic}
	var plainSources []inbound
	for i, m := range sources {
		if expectsAck(m) {
			p.ackPublish(req.Topic, m, nil, 0, err)
			continue
		}
		plain.Messages = append(plain.Messages, req.Messages[i])
		plainSources = append(plainSources, m)
	}

	if len(plainSources) > 0 {
		p.publishBatch(plain, plainSources)
	}
}

// submitPublish stores messages. It retries during an overload if a sender expects no response, and so
// cannot retry itself.
func (p *publisher) submitPublish(req *api.PublishRequest, sources []inbound) (*api.Published, error) {
	if !slices.ContainsFunc(sources, expectsAck) {
		return retryOverload(p.ctx, p.service.PublishUnconfirmed, req)
	}
	if slices.ContainsFunc(sources, func(m inbound) bool { return m.Reply == "" }) {
		return retryOverload(p.ctx, p.service.Publish, req)
	}
	return p.service.Publish(p.ctx, req)
}

const overloadTimeout = 10 * time.Second

// retryOverload repeats a call for up to overloadTimeout while it fails with too_many_requests.
func retryOverload[Req, Resp any](ctx context.Context, call func(context.Context, Req) (Resp, error), req Req) (Resp, error) {
	delay := backoff.Backoff{Min: 5 * time.Millisecond, Max: retryDelay}
	for start := time.Now(); ; {
		resp, err := call(ctx, req)
		if !errs.Has(err, errs.TooManyRequests) || time.Since(start) > overloadTimeout || !sleep.For(ctx, delay.Next()) {
			return resp, err
		}
	}
}

// IsRejection reports whether err means that a command was rejected for its size or content, and
// certainly had no effect.
func IsRejection(err error) bool {
	return errs.Has(err, errs.QuotaExceeded) || errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument)
}

// unsupportedHeaders request JetStream features that topics lack. A message with one is rejected, so that
// the header is not silently ignored.
var unsupportedHeaders = []string{
	"Nats-Expected-Last-Sequence", "Nats-Expected-Last-Subject-Sequence",
	"Nats-Expected-Last-Msg-Id", "Nats-Rollup", "Nats-Schedule", "Nats-Batch-Id", "Nats-Incr",
	"Nats-Expected-Last-Subject-Sequence-Subject",
}

// newMessage validates a NATS message and converts it for publishing to topic.
func (p *publisher) newMessage(topic string, m *nats.Msg) (*api.NewMessage, error) {
	for _, name := range unsupportedHeaders {
		if m.Header.Get(name) != "" {
			return nil, errs.New(errs.InvalidArgument, "header %s is not supported for topic %q; use a separate JetStream stream", name, topic)
		}
	}
	if want := m.Header.Get(protocol.HeaderStream); want != "" && want != topic {
		return nil, server.NewJSStreamNotMatchError()
	}
	ttl, err := parseTTL(m.Header.Get(protocol.HeaderTTL))
	if err != nil {
		return nil, err
	}
	if m.Header.Get(protocol.HeaderTTL) == "never" {
		if t, _ := p.streams.Topology().GetTopic(topic); t.Stream != nil && t.KeepAge > 0 {
			return nil, errs.New(errs.InvalidArgument,
				"%s: never is not supported in the domain %s: the max_age of %q applies to every message", protocol.HeaderTTL, jsapi.Domain, topic)
		}
	}

	headers, err := cloudevents.OfNATS(protocol.HeadersWithTypes(m.Header), m.Data)
	if err != nil {
		return nil, err
	}
	headers = protocol.WithoutStaleQoS(headers, m.Subject)

	message := &api.NewMessage{ID: m.Header.Get(protocol.HeaderID), TTL: operation.Duration(ttl), Headers: headers, Content: api.Content{Data: m.Data}}
	streams.Address(message, topology.RootOf(topic), m.Subject)
	return message, p.checkDeliverable(message)
}

// checkDeliverable rejects a message whose headers would grow beyond max_payload when they are encoded
// again. The server would close the leaf connection at its delivery.
func (p *publisher) checkDeliverable(m *api.NewMessage) error {
	size := len(m.Data)
	for _, h := range m.Headers {
		size += len(h.Name) + len(h.Value) + len(": \r\n")
	}
	if size < p.maxPayload/2 {
		return nil
	}

	const sizeHeaderBytes = 32 // replaces the data for a consumer with headers_only
	size = len(protocol.EncodeHeaders(&api.Message{Headers: m.Headers, Content: m.Content})) + max(len(m.Data), sizeHeaderBytes)
	if size > p.maxPayload {
		return errs.New(errs.TooLarge, "the message would be delivered with %d bytes, over the max_payload of %d", size, p.maxPayload)
	}
	return nil
}

// parseTTL parses a number of seconds or a duration. It returns 0, meaning no expiry, for "never" and "".
func parseTTL(text string) (time.Duration, error) {
	if text == "" || text == "never" {
		return 0, nil
	}
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second, nil
	}
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl < 0 {
		return 0, errs.Invalid(protocol.HeaderTTL, text, "seconds, a duration such as 1m30s, or never")
	}
	return ttl, nil
}

// pubAck is JetStream's response to a publish.
type pubAck struct {
	Stream    string           `json:"stream"`
	Sequence  uint64           `json:"seq"`
	Duplicate bool             `json:"duplicate,omitempty"`
	Domain    string           `json:"domain,omitempty"`
	Error     *server.ApiError `json:"error,omitempty"`
}

// ackPublish responds to m with err, or with the result at index in published. A failed message without a
// reply subject is counted as dropped.
func (p *publisher) ackPublish(topic string, m inbound, published *api.Published, index int, err error) {
	if m.Reply == "" {
		if err != nil {
			p.metrics.drop(droppedRejected, m.Subject, 1, err)
		}
		return
	}
	if errs.Has(err, errs.Canceled) {
		err = errs.New(errs.ShuttingDown, "the NATS listener is stopping, and has not stored the message; try another node")
	}

	ack := pubAck{Stream: topic, Domain: jsapi.Domain}
	if err != nil {
		ack.Error = jsapi.ErrorOf(err)
	} else {
		ack.Sequence = streams.ParseSequence(published.IDs[index])
		ack.Duplicate = slices.Contains(published.DuplicatesAt, index)
	}
	p.out.respond(m, ack)
}

// forwardToExternal forwards messages that clients publish to an event log to the external cluster, and
// relays its responses.
func (p *publisher) forwardToExternal(msgs []inbound) {
	js := p.logs.ExternalClient()
	err := p.logs.CheckExternal()
	acks := make([]jetstream.PubAckFuture, len(msgs))
	for i, m := range msgs {
		if err == nil {
			acks[i], err = js.PublishMsgAsync(&nats.Msg{Subject: m.Subject, Header: protocol.RelayedHeader(m.Header), Data: m.Data})
		}
	}

	timeout := time.After(embedded.StreamTimeout)
	for i, m := range msgs {
		resp := pubAck{}
		failure := err
		if acks[i] != nil {
			select {
			case ack := <-acks[i].Ok():
				resp = pubAck{Stream: ack.Stream, Sequence: ack.Sequence, Duplicate: ack.Duplicate, Domain: ack.Domain}
				failure = nil
			case failure = <-acks[i].Err():
			case <-timeout:
				failure = errs.New(errs.OutcomeUnknown, "the external NATS cluster that stores the event logs did not respond in time")
			case <-p.ctx.Done():
				return
			}
		}
		if failure != nil {
			resp.Stream, _ = protocol.CutTopic(m.Subject)
			resp.Error = externalError(failure)
			p.log.Warn("nats: failed to forward a message to an event log", "subject", m.Subject, "error", failure)
		}
		if m.Reply != "" {
			p.out.respond(m, resp)
		}
	}
}

// externalError keeps the codes of the external cluster, by which publishers tell a full log from an unavailable one.
func externalError(failure error) *server.ApiError {
	out := jsapi.ErrorOf(embedded.StreamError(failure))
	if e, ok := errors.AsType[*jetstream.APIError](failure); ok {
		out.Code = e.Code
		out.ErrCode = uint16(e.ErrorCode)
	}
	return out
}
