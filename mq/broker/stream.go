package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// Event logs are JetStream streams with the name of their topic.

// streams gives the JetStream client of who keeps them: an outside cluster, or the server inside.
func (d *Door) streams() (jetstream.JetStream, error) {
	if d.external != nil {
		return d.external.streams()
	}
	b := d.currentBridge()
	if b == nil {
		return nil, errNotStarted
	}
	return b.js, nil
}

// maxUnconfirmed is how many messages may wait for their confirmations, over all requests.
const maxUnconfirmed = 1 << 18

// newStreams makes the JetStream client of a connection. There is one for all requests: each
// would have a subscription that stays.
func newStreams(conn *nats.Conn) (jetstream.JetStream, error) {
	return jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(maxUnconfirmed), jetstream.WithPublishAsyncTimeout(2*streamTimeout))
}

// streamTimeout bounds requests about streams whose callers set no deadline.
const streamTimeout = 10 * time.Second

// SetLog implements mq.Network.
func (d *Door) SetLog(ctx context.Context, topic *api.Topic) error {
	js, err := d.streams()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()

	config := jetstream.StreamConfig{
		Name: topic.Name, Description: topic.Description, Subjects: subjectsOf(topic.Name), Storage: jetstream.FileStorage, Replicas: d.replicas(),
		MaxMsgs: topic.KeepMessages, MaxBytes: topic.KeepBytes, MaxAge: time.Duration(topic.KeepAge), MaxMsgSize: int32(topic.MaxMessageBytes),
		AllowDirect: d.external != nil, // here clients would choose a way to read that few of them may use (addTopic)
		Duplicates:  max(time.Duration(topic.DedupeWindow), 0),
	}
	if config.MaxAge > 0 {
		config.Duplicates = min(config.Duplicates, config.MaxAge) // JetStream wants it so
	}

	if d.external != nil {
		err = setOutside(ctx, js, config)
	} else {
		_, err = js.CreateOrUpdateStream(ctx, config)
	}

	// JetStream gives an invalid configuration and a lack of storage the status 500.
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.Code == 500 {
		return errRejected(e)
	}
	return streamError(err)
}

// setOutside makes or changes a stream of an outside cluster. One that is there keeps its
// replicas; a new one has three, or one where the cluster has fewer nodes.
func setOutside(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	config.Replicas = 3
	there, err := js.Stream(ctx, config.Name)
	if err == nil {
		config.Replicas = there.CachedInfo().Config.Replicas
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	_, err = js.CreateOrUpdateStream(ctx, config)
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && there == nil && (e.ErrorCode == noReplicas || e.ErrorCode == tooFewNodes) {
		config.Replicas = 1
		_, err = js.CreateOrUpdateStream(ctx, config)
	}
	return err
}

// The errors of JetStream for more replicas than there are nodes.
const (
	noReplicas  = 10074
	tooFewNodes = 10005
)

// replicas is how many nodes keep an event log.
func (d *Door) replicas() int {
	if d.deps.Cluster == nil || len(d.deps.Cluster.Members()) < 3 {
		return 1
	}
	return 3
}

// DeleteLog implements mq.Network.
func (d *Door) DeleteLog(ctx context.Context, topic string) error {
	js, err := d.streams()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	if err := js.DeleteStream(ctx, topic); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return streamError(err)
	}
	return nil
}

func streamError(err error) error {
	if err == nil {
		return nil
	}
	if isOutOfSpace(err) {
		return errs.New(errs.StorageFull, "JetStream has reached mq.nats.stream_bytes or the disk reserve (cluster.disk_reserve_bytes); purge a stream, or free some disk space").Wrap(err)
	}
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.Code < 500 {
		return errRejected(e)
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	return errs.New(errs.Unavailable, "JetStream is unavailable: %v; try again", err).Wrap(err)
}

func errRejected(e *jetstream.APIError) error {
	return errs.New(errs.FailedPrecond, "JetStream rejected the request: %s", e.Description).Wrap(e)
}

// Append implements mq.Network.
func (d *Door) Append(ctx context.Context, topic string, messages []api.NewMessage) (*api.Published, error) {
	js, err := d.streams()
	if err != nil {
		return nil, err
	}
	encoded, err := d.encodeForLog(topic, messages)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	waiting := make([]jetstream.PubAckFuture, len(messages))
	for i, m := range encoded {
		if waiting[i], err = js.PublishMsgAsync(m); err != nil && i > 0 {
			return nil, appendError(0, err)
		} else if err != nil {
			return nil, streamError(err)
		}
	}

	out := &api.Published{IDs: make([]string, len(messages))}
	for i, w := range waiting {
		select {
		case ack := <-w.Ok():
			out.IDs[i] = strconv.FormatUint(ack.Sequence, 10)
			if ack.Duplicate {
				out.Duplicates, out.DuplicatesAt = out.Duplicates+1, append(out.DuplicatesAt, i)
			}
		case err := <-w.Err():
			if i == 0 && isOutOfSpace(err) && allOutOfSpace(ctx, waiting[1:]) {
				return nil, streamError(err)
			}
			return nil, appendError(i, err)
		case <-ctx.Done():
			return nil, appendError(i, ctx.Err())
		}
	}
	return out, nil
}

// encodeForLog rejects a batch with a message that the stream would reject after it has stored the
// others. A message can be larger in NATS than in the request.
func (d *Door) encodeForLog(topic string, messages []api.NewMessage) ([]*nats.Msg, error) {
	limit := d.deps.Service.MaxMessageBytes(topic)
	encoded := make([]*nats.Msg, len(messages))
	for i := range messages {
		m := d.encodeForTopic(topic, &messages[i])
		if size := m.Size() - len(m.Subject) - len(m.Reply); size > limit {
			return nil, errs.New(errs.TooLarge, "messages: message %d has %d bytes including its NATS headers, but topic %q accepts at most %d", i+1, size, topic, limit)
		}
		if m.Reply != "" {
			return nil, errs.New(errs.InvalidArgument, "reply_to: message %d has one, but topic %q is an event log; use a header instead", i+1, topic)
		}
		encoded[i] = m
	}
	return encoded, nil
}

// allOutOfSpace reports whether every publish was rejected for lack of space, so that none was stored.
func allOutOfSpace(ctx context.Context, waiting []jetstream.PubAckFuture) bool {
	return !slices.ContainsFunc(waiting, func(w jetstream.PubAckFuture) bool {
		select {
		case err := <-w.Err():
			return !isOutOfSpace(err)
		case <-w.Ok():
		case <-ctx.Done():
		}
		return true
	})
}

// appendError says how far an append came. It may have come further.
func appendError(done int, err error) error {
	return errs.New(errs.OutcomeUnknown, "%d messages were appended to the event log, and the outcome of the rest is unknown: %v; publish them again with IDs, so that duplicates are ignored", done, err).Wrap(err)
}

const defaultRead = 100

// ReadLog implements mq.Network.
func (d *Door) ReadLog(ctx context.Context, r *api.LogRequest) (*api.LogPage, error) {
	js, err := d.streams()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.Wait)+streamTimeout)
	defer cancel()

	// A consumer of its own, which ends with the request.
	config := jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1, InactiveThreshold: time.Duration(r.Wait) + streamTimeout}
	if r.Key != "" {
		config.FilterSubject = r.Topic + "." + r.Key
	}
	switch {
	case r.From > 0:
		config.DeliverPolicy, config.OptStartSeq = jetstream.DeliverByStartSequencePolicy, r.From
	case !r.Since.IsZero():
		config.DeliverPolicy, config.OptStartTime = jetstream.DeliverByStartTimePolicy, &r.Since
	}
	consumer, err := js.CreateConsumer(ctx, r.Topic, config)
	if err != nil {
		return nil, streamError(err)
	}
	defer func() { _ = js.DeleteConsumer(context.WithoutCancel(ctx), r.Topic, consumer.CachedInfo().Name) }() // else it ends by itself soon

	most := cmp.Or(r.Max, defaultRead)
	page := &api.LogPage{Messages: []api.Message{}, Next: max(r.From, 1)}
	if err := d.fillPage(ctx, consumer, most, page); err != nil || len(page.Messages) > 0 || r.Wait == 0 {
		return page, err
	}

	batch, err := consumer.Fetch(1, jetstream.FetchMaxWait(time.Duration(r.Wait)))
	if err != nil {
		return nil, streamError(err)
	}
	return page, addToPage(ctx, page, batch)
}

// fetchBytes is the most that one fetch can bring. A fetch that does not wait has no limit in bytes.
const fetchBytes = 2 * operation.MaxPageBytes

// fillPage adds messages until the page is full or the consumer has no more.
func (d *Door) fillPage(ctx context.Context, consumer jetstream.Consumer, most int, page *api.LogPage) error {
	limit := operation.Page{Limit: most}
	for !operation.IsPageFull(&limit, page.Messages) {
		had := len(page.Messages)
		n := min(most-had, max(int(fetchBytes/max(d.deps.MaxPayload, 1)), 1))
		if err := fetchPresent(ctx, consumer, n, page); err != nil || len(page.Messages) < had+n {
			return err
		}
	}
	return nil
}

// fetchPresent adds what a new consumer has now. The answer that it was made may come before this
// node knows the way to it.
func fetchPresent(ctx context.Context, consumer jetstream.Consumer, most int, page *api.LogPage) error {
	const maxRetries = 10 // about a second in all
	for retries := 0; ; retries++ {
		batch, err := consumer.FetchNoWait(most)
		if err == nil {
			err = addToPage(ctx, page, batch)
		}
		if !errors.Is(err, nats.ErrNoResponders) || retries == maxRetries {
			return err
		}
		sleep.For(ctx, backoff.Delay(time.Millisecond, 500*time.Millisecond, retries))
	}
}

func addToPage(ctx context.Context, page *api.LogPage, batch jetstream.MessageBatch) error {
	for {
		var m jetstream.Msg
		select {
		case m = <-batch.Messages():
		case <-ctx.Done():
			return errs.From(ctx.Err())
		}
		if m == nil {
			return streamError(batch.Error())
		}

		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		if err := memory.Reserve(ctx, len(m.Data())); err != nil {
			return err
		}

		topic, key := cutTopic(m.Subject())
		headers, content := decodeFromTopic(m.Headers(), m.Data())
		page.Messages = append(page.Messages, api.Message{
			ID: strconv.FormatUint(meta.Sequence.Stream, 10), Topic: topic, Key: key, UniqueID: m.Headers().Get(headerID),
			Headers: headers, Published: meta.Timestamp.UTC(), Content: content,
		})
		page.Next = meta.Sequence.Stream + 1
	}
}
