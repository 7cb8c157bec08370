// Package eventlog stores the topics of the kind "log" as JetStream streams, in the embedded server or in an
// external NATS cluster. Logs is safe for concurrent use once DialExternal has returned.
package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// Logs stores event logs, which are JetStream streams with the name of their topic.
type Logs struct {
	ctx      context.Context // canceled when the broker drains
	deps     Deps
	pulls    *pullBudget
	external *externalCluster // nil if the embedded server stores the event logs
	warned   sync.Map         // the topics for which warnOfIgnoredFields has warned
}

// Deps holds the dependencies of the event logs.
type Deps struct {
	NodeID     string
	MaxPayload int64
	MaxPending int64      // the bytes that the embedded server buffers for a connection
	Replicas   func() int // of a new stream
	// AdmitUpdate is called before the update of an embedded stream, which a full disk must not reject.
	AdmitUpdate func()

	Running embedded.Locator
	Service *mq.Service
	Encoder *protocol.TopicEncoder
	Holds   *replicas.Holds
	Clock   clock.Clock // the cluster's time
	Log     *slog.Logger
}

// New returns the event logs of a node. Their background work ends with ctx.
func New(ctx context.Context, deps Deps) *Logs {
	return &Logs{ctx: ctx, deps: deps, pulls: newPullBudget(deps.MaxPending)}
}

// jetStream returns the JetStream client for an event log, which is connected to the external cluster or
// the embedded server.
func (l *Logs) jetStream(topic string) (jetstream.JetStream, error) {
	if l.external != nil {
		return l.external.jetStream()
	}
	current := l.deps.Running.CurrentInstance()
	if current == nil {
		return nil, embedded.ErrNotStarted
	}
	return current.JetStream, embedded.CheckMoved(l.deps.Running, topic)
}

// Set creates or updates the stream of a topic.
func (l *Logs) Set(ctx context.Context, topic *api.Topic) error {
	js, err := l.jetStream(topic.Name)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()

	config := l.configOf(topic)
	l.takeOverAge(&config)
	if config.FirstSeq, err = l.firstPosition(ctx); err != nil {
		return err
	}
	err = l.setStream(ctx, js, config)
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) { // another node has just created it
		err = l.setStream(ctx, js, config)
	}

	// JetStream reports an invalid configuration and a lack of storage with the status 500.
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.Code == 500 {
		return embedded.ErrRejected(e)
	}
	return embedded.StreamError(err)
}

func (l *Logs) configOf(topic *api.Topic) jetstream.StreamConfig {
	config := definedConfig(topic)
	config.Replicas = l.deps.Replicas()
	if topic.MaxMessageBytes >= l.deps.MaxPayload && l.external == nil {
		config.MaxMsgSize = -1 // the server's max_payload applies
	}

	if l.external != nil {
		config.Replicas = 3
		config.AllowDirect = true // on the embedded server few clients may use direct gets (package grant)
	}
	return config
}

// definedConfig returns the part of a stream's configuration that depends only on its topic.
func definedConfig(topic *api.Topic) jetstream.StreamConfig {
	config := jetstream.StreamConfig{
		Name: topic.Name, Description: topic.Description, Subjects: protocol.SubjectsOf(topic.Name), Storage: jetstream.FileStorage,
		MaxMsgs: topic.KeepMessages, MaxBytes: topic.KeepBytes, MaxAge: time.Duration(topic.KeepAge), MaxMsgSize: int32(topic.MaxMessageBytes),
		Duplicates: max(time.Duration(topic.DedupeWindow), 0),
	}
	if config.MaxAge > 0 {
		config.Duplicates = min(config.Duplicates, config.MaxAge) // required by JetStream
	}
	return config
}

// setStream creates or updates a stream. An existing one keeps its replica count, which only the supervisor
// changes safely, and its other metadata. It also keeps its first sequence, since the server would purge the
// messages before a higher one.
func (l *Logs) setStream(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	stream, err := js.Stream(ctx, config.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return createStream(ctx, js, config)
	} else if err != nil {
		return err
	}

	existing := stream.CachedInfo().Config
	metadata := maps.Collect(maps.All(existing.Metadata))
	delete(metadata, keepAgeKey)
	maps.Copy(metadata, config.Metadata)
	config.Metadata = metadata
	config.Replicas = existing.Replicas
	config.FirstSeq = existing.FirstSeq
	if l.external == nil {
		l.deps.AdmitUpdate()
	}
	_, err = js.CreateOrUpdateStream(ctx, config)
	return err
}

// createStream gives the stream a single replica if there are too few nodes for more.
func createStream(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	_, err := js.CreateStream(ctx, config)
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && (e.ErrorCode == codeReplicasUnsupported || e.ErrorCode == codeTooFewNodes) {
		config.Replicas = 1
		_, err = js.CreateStream(ctx, config)
	}
	return err
}

// JetStream's error codes for a stream with more replicas than there are nodes.
const (
	codeReplicasUnsupported = 10074
	codeTooFewNodes         = 10005
)

// Remove deletes the stream of a topic, if it has one.
func (l *Logs) Remove(ctx context.Context, topic string) error {
	js, err := l.jetStream(topic)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()
	l.warned.Delete(topic)
	if err := js.DeleteStream(ctx, topic); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return embedded.StreamError(err)
	}
	return nil
}

// Purge deletes all messages of an event log, and returns their number.
func (l *Logs) Purge(ctx context.Context, topic string) (uint64, error) {
	js, err := l.jetStream(topic)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()

	stream, err := js.Stream(ctx, topic)
	if err != nil {
		return 0, embedded.StreamError(err)
	}

	// The client does not return the number, so the purge ends with the last message that was counted.
	counted := stream.CachedInfo().State
	if counted.Msgs == 0 {
		return 0, nil
	}
	err = stream.Purge(ctx, jetstream.WithPurgeSequence(counted.LastSeq+1))
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.Code == 500 { // such as for deny_purge
		return 0, embedded.ErrRejected(e)
	} else if err != nil {
		return 0, embedded.StreamError(err)
	}
	return counted.Msgs, nil
}

// Publish appends messages to an event log.
func (l *Logs) Publish(ctx context.Context, topic string, messages []api.NewMessage) (*api.Published, error) {
	js, err := l.jetStream(topic)
	if err != nil {
		return nil, err
	}
	encoded, err := l.encodeBatch(topic, messages)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()
	futures := make([]jetstream.PubAckFuture, len(messages))
	for i, m := range encoded {
		l.deps.Holds.Wait(ctx.Done(), []byte(m.Subject))
		if futures[i], err = js.PublishMsgAsync(m); err != nil && i > 0 {
			return nil, appendError(0, err)
		} else if err != nil {
			return nil, embedded.StreamError(err)
		}
	}

	out := &api.Published{IDs: make([]string, len(messages))}
	for i, future := range futures {
		select {
		case ack := <-future.Ok():
			out.IDs[i] = strconv.FormatUint(ack.Sequence, 10)
			if ack.Duplicate {
				out.Duplicates = out.Duplicates + 1
				out.DuplicatesAt = append(out.DuplicatesAt, i)
			}
		case err := <-future.Err():
			if rejection := rejectionOf(err); i == 0 && rejection != nil && allRejected(ctx, futures[1:]) {
				return nil, rejection
			}
			return nil, appendError(i, err)
		case <-ctx.Done():
			return nil, appendError(i, ctx.Err())
		}
	}
	return out, nil
}

// encodeBatch converts a batch into NATS messages. It rejects the whole batch if the stream would reject
// one message after storing the others. A message can be larger in NATS than in the request.
func (l *Logs) encodeBatch(topic string, messages []api.NewMessage) ([]*nats.Msg, error) {
	limit := l.deps.Service.MaxMessageBytes(topic)
	encoded := make([]*nats.Msg, len(messages))
	for i := range messages {
		m := l.deps.Encoder.Encode(topic, &messages[i])
		if err := checkHeaders(m, i+1); err != nil {
			return nil, err
		}
		if size := m.Size() - len(m.Subject) - len(m.Reply); size > limit {
			return nil, errs.New(errs.TooLarge,
				"messages: message %d has %d bytes including its NATS headers, but topic %q accepts at most %d", i+1, size, topic, limit)
		}
		if m.Reply != "" {
			return nil, errs.New(errs.InvalidArgument,
				"reply_to: message %d has one, but topic %q is an event log; use a header instead", i+1, topic)
		}
		if messages[i].TTL != 0 || messages[i].Priority != 0 {
			l.warnOfIgnoredFields(topic)
		}
		encoded[i] = m
	}
	return encoded, nil
}

// warnOfIgnoredFields warns once per log. A rejection would break the programs that have always set these fields.
func (l *Logs) warnOfIgnoredFields(topic string) {
	if _, hasWarned := l.warned.LoadOrStore(topic, true); !hasWarned {
		l.deps.Log.Warn("mq: an event log ignores the ttl and the priority of a message; set keep_age on the topic to expire its messages", "topic", topic)
	}
}

// rejectionOf returns the error for a publish that has certainly stored nothing, or nil if that is unknown.
func rejectionOf(err error) error {
	e, ok := errors.AsType[*jetstream.APIError](err)
	switch {
	case !ok:
		return nil
	case embedded.IsOutOfSpace(err):
		return embedded.StreamError(err)
	case e.Code == 400, e.ErrorCode == codeRollupRejected: // such as for the header Nats-TTL
		return embedded.ErrRejected(e)
	default:
		return nil
	}
}

// codeRollupRejected is JetStream's error code for the header Nats-Rollup, which comes with the status 500.
const codeRollupRejected = 10111

// allRejected reports whether every publish was rejected, so that none was stored.
func allRejected(ctx context.Context, futures []jetstream.PubAckFuture) bool {
	return !slices.ContainsFunc(futures, func(future jetstream.PubAckFuture) bool {
		select {
		case err := <-future.Err():
			return rejectionOf(err) == nil
		case <-future.Ok():
		case <-ctx.Done():
		}
		return true
	})
}

// appendError returns the error for a batch of which only the first appended messages are known to be stored.
func appendError(appended int, err error) error {
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		err = fmt.Errorf("%w (if that lasts, `nekoq cluster attention` says why)", err)
	}
	return errs.New(errs.OutcomeUnknown,
		"%d messages were appended to the event log, and the outcome of the rest is unknown: %v; publish them again with IDs, so that duplicates are ignored",
		appended, err).Wrap(err)
}

const (
	defaultReadLimit = 100
	maxReadAttempts  = 16
)

// Read returns a page of an event log.
func (l *Logs) Read(ctx context.Context, req *api.LogRequest) (*api.LogPage, error) {
	if req.Key != "" && !server.IsValidSubject(req.Key) {
		return nil, errs.Invalid("key", req.Key, "dot-separated words without spaces, with * for one word and > for all remaining words")
	}
	js, err := l.jetStream(req.Topic)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.Wait)+embedded.StreamTimeout)
	defer cancel()

	req = awaitStart(ctx, *req)

	// JetStream puts each consumer on a random replica.
	for attempt := range maxReadAttempts {
		page, err := l.readReplica(ctx, js, req)
		if err == nil {
			page.Messages = startingAt(req.Since, page.Messages)
			return page, nil
		}
		if !errors.Is(err, errReplicaBehind) && !errors.Is(err, errLostDelivery) {
			return nil, err
		}
		sleep.For(ctx, backoff.Delay(time.Millisecond, 200*time.Millisecond, attempt))
	}
	return nil, errs.New(errs.Unavailable, "the replicas of event log %q that were asked lack its newest messages; try again", req.Topic)
}

// awaitStart spends the wait of a request until its start time has come, and returns the request that remains.
// JetStream compares that time in Unix nanoseconds, so it must be within their range.
func awaitStart(ctx context.Context, req api.LogRequest) *api.LogRequest {
	if req.Since.IsZero() {
		return &req
	}

	req.Since = time.Unix(0, record.UnixNano(req.Since))
	if pause := min(time.Until(req.Since), time.Duration(req.Wait)); pause > 0 {
		sleep.For(ctx, pause)
		req.Wait -= operation.Duration(pause)
	}
	return &req
}

// startingAt drops the messages before the first one that was published at or after since. A consumer whose start
// time is still in the future delivers them. Later messages stay, even if a leader with a slower clock stamped them.
func startingAt(since time.Time, messages []api.Message) []api.Message {
	for len(messages) > 0 && messages[0].Published.Before(since) {
		messages = messages[1:]
	}
	return messages
}

// readReplica reads through a temporary consumer. It fails with errReplicaBehind instead of returning a wrong empty page.
func (l *Logs) readReplica(ctx context.Context, js jetstream.JetStream, req *api.LogRequest) (*api.LogPage, error) {
	config := jetstream.ConsumerConfig{
		AckPolicy:         jetstream.AckNonePolicy,
		MemoryStorage:     true,
		Replicas:          1,
		InactiveThreshold: time.Duration(req.Wait) + embedded.StreamTimeout,
	}
	if req.Key != "" {
		config.FilterSubject = req.Topic + "." + req.Key
	}
	switch {
	case req.From > 0:
		config.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
		config.OptStartSeq = req.From
	case !req.Since.IsZero():
		config.DeliverPolicy = jetstream.DeliverByStartTimePolicy
		config.OptStartTime = &req.Since
	}
	consumer, err := js.CreateConsumer(ctx, req.Topic, config)
	if err != nil {
		return nil, embedded.StreamError(err)
	}
	// On failure, the consumer expires soon.
	defer func() { _ = js.DeleteConsumer(context.WithoutCancel(ctx), req.Topic, consumer.CachedInfo().Name) }()

	maxMessages := cmp.Or(req.Max, defaultReadLimit)
	page := &api.LogPage{Messages: []api.Message{}, Next: max(req.From, 1)}
	source := l.newPuller(js, consumer)
	if err := source.fillPage(ctx, maxMessages, page); err != nil || len(page.Messages) > 0 {
		return page, err
	}
	if err := checkPosition(ctx, js, req.Topic, req.From); err != nil {
		return nil, err
	}
	if err := checkReplica(ctx, js, consumer.CachedInfo()); err != nil {
		return nil, err
	}
	if !req.Since.IsZero() {
		if page.Next, err = positionSince(ctx, js, consumer.CachedInfo(), req.Since); err != nil {
			return nil, err
		}
	}
	if req.Wait == 0 {
		return page, nil
	}

	isAvailable, err := source.awaitMessage(ctx, time.Duration(req.Wait))
	if err != nil {
		return nil, err
	}
	if !isAvailable {
		return page, checkReplica(ctx, js, consumer.CachedInfo())
	}

	// A consumer can report a new message before it counts it, and then gives nothing to a pull that does not wait.
	if err := source.fillPage(ctx, maxMessages, page); err != nil || len(page.Messages) > 0 {
		return page, err
	}
	return nil, errReplicaBehind
}
