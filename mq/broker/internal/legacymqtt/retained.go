package legacymqtt

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
)

// nats-server finds the retained messages of a new subscription in an index in memory, which a push
// consumer fills from a stream. It neither waits for that consumer after a start, nor notices when the
// consumer loses messages or its node. The bridge therefore replaces the consumer with one that it can
// observe, and a SUBSCRIBE waits until the index has reached the end of the stream.
const (
	retainedStream = "$MQTT_rmsgs"
	// The server's internal client that subscribes to retainedDeletions has one subscription below
	// mqttDeliveries, which fills the index.
	retainedDeletions = "$MQTT.JSA.*.RD"
	mqttDeliveries    = "$MQTT.sub."
)

const (
	retainedTimeout = time.Minute     // for a SUBSCRIBE; it includes an election and the first load
	retainedStall   = 3 * time.Second // without a delivery or response, after which the consumer is replaced
	retainedPoll    = 10 * time.Millisecond
)

// retainedIndex follows the server's index of retained messages.
type retainedIndex struct {
	feed   atomic.Pointer[retainedFeed]
	checks atomic.Uint64 // how many have begun

	mu        sync.Mutex // held during a check
	subject   string     // on which the index receives
	created   time.Time  // of the stream
	passed    uint64     // the last check that succeeded
	streamEnd uint64     // the stream's last sequence at that check
}

// retainedFeed is one consumer, and what the index has received from it without a gap.
type retainedFeed struct {
	name                  string
	deliveries, streamSeq atomic.Uint64
}

// awaitRetained returns once the server knows every message that was retained before the call. An error
// disconnects the client, which is better than a subscription that lacks messages.
func (h *Hooks) awaitRetained() error {
	b := h.Current()
	if b == nil {
		return errNotStarted
	}
	ctx, cancel := context.WithTimeout(b.Ctx, retainedTimeout)
	defer cancel()

	index := &b.retained
	begun := index.checks.Load()
	index.mu.Lock()
	defer index.mu.Unlock()

	for index.passed <= begun { // one check serves all who waited for it
		check := index.checks.Add(1)
		if err := b.catchUpRetained(ctx); err == nil {
			index.passed = check
		} else if !sleep.For(ctx, pollInterval) {
			return err
		}
	}
	return nil
}

// catchUpRetained waits until the index has reached the present end of the stream.
func (b *Server) catchUpRetained(ctx context.Context) error {
	requestCtx, cancel := context.WithTimeout(ctx, retainedStall)
	defer cancel()
	stream, err := b.JetStream.Stream(requestCtx, retainedStream)
	if err != nil {
		return err
	}

	if created := stream.CachedInfo().Created; !created.Equal(b.retained.created) { // a new stream has new sequences
		b.retained.created, b.retained.streamEnd = created, 0
		b.retained.feed.Store(nil)
	}

	end := stream.CachedInfo().State.LastSeq
	for end != b.retained.streamEnd {
		if feed := b.retained.feed.Load(); feed != nil && feed.reaches(ctx, stream, end) {
			b.retained.streamEnd = end
		} else if err := b.replaceRetainedFeed(ctx, stream); err != nil {
			return err
		}
	}
	return nil
}

// reaches waits until the feed has delivered the stream up to a sequence. It returns false if the feed stalls.
func (f *retainedFeed) reaches(ctx context.Context, stream jetstream.Stream, end uint64) bool {
	for progressed := time.Now(); f.streamSeq.Load() < end; {
		before := f.deliveries.Load()
		if !sleep.For(ctx, retainedPoll) {
			return false
		}
		if f.deliveries.Load() > before {
			progressed = time.Now()
			continue
		}

		// The last messages may have been deleted.
		requestCtx, cancel := context.WithDeadline(ctx, progressed.Add(retainedStall))
		consumer, err := stream.PushConsumer(requestCtx, f.name)
		if err == nil && consumer.CachedInfo().NumPending == 0 && consumer.CachedInfo().Delivered.Consumer == before {
			_, err = stream.GetMsg(requestCtx, f.streamSeq.Load()+1, jetstream.WithGetMsgSubject(">")) // its replica may lag
		}
		cancel()
		if err != nil {
			return errors.Is(err, jetstream.ErrMsgNotFound)
		}
	}
	return true
}

// replaceRetainedFeed creates a consumer that continues where the last one stopped.
func (b *Server) replaceRetainedFeed(ctx context.Context, stream jetstream.Stream) error {
	if err := b.observeRetained(); err != nil {
		return err
	}
	b.deleteRetainedFeeds(ctx, stream)

	feed := &retainedFeed{name: "nekoq-" + rand.Text()}
	if old := b.retained.feed.Load(); old != nil {
		feed.streamSeq.Store(old.streamSeq.Load())
	}
	b.retained.feed.Store(feed)

	ctx, cancel := context.WithTimeout(ctx, retainedStall)
	defer cancel()
	_, err := stream.CreatePushConsumer(ctx, jetstream.ConsumerConfig{
		Name: feed.name, DeliverSubject: b.retained.subject, AckPolicy: jetstream.AckNonePolicy,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: feed.streamSeq.Load() + 1,
		FlowControl: true, IdleHeartbeat: time.Minute, InactiveThreshold: 5 * time.Minute, MemoryStorage: true, Replicas: 1,
	})
	return err
}

// deleteRetainedFeeds deletes the consumers that fill this node's index. One that is missed only repeats deliveries.
func (b *Server) deleteRetainedFeeds(ctx context.Context, stream jetstream.Stream) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	for info := range stream.ListConsumers(ctx).Info() {
		if info.Config.DeliverSubject == b.retained.subject {
			_ = stream.DeleteConsumer(ctx, info.Name)
		}
	}
}

// observeRetained subscribes beside the index, unless the bridge already does.
func (b *Server) observeRetained() error {
	if b.retained.subject != "" {
		return nil
	}
	subject, err := retainedSubject(b.Server)
	if err != nil {
		return err
	}

	if _, err := b.Conn.Subscribe(subject, b.retained.observe); err != nil {
		return err
	}
	b.retained.subject = subject
	return nil
}

func (x *retainedIndex) observe(m *nats.Msg) {
	meta, err := m.Metadata()
	if err != nil {
		_ = m.Respond(nil) // flow control, or else a heartbeat
		return
	}

	if feed := x.feed.Load(); feed != nil && meta.Consumer == feed.name && meta.Sequence.Consumer == feed.deliveries.Load()+1 {
		feed.streamSeq.Store(meta.Sequence.Stream)
		feed.deliveries.Add(1)
	}
}

// retainedSubject returns the subject on which the server's index receives.
func retainedSubject(srv *server.Server) (string, error) {
	all, err := srv.Subsz(&server.SubszOptions{Subscriptions: true, Account: server.DEFAULT_GLOBAL_ACCOUNT, Limit: 1 << 30})
	if err != nil {
		return "", err
	}

	deliveries := map[uint64]string{} // by client
	for _, sub := range all.Subs {
		if strings.HasPrefix(sub.Subject, mqttDeliveries) {
			deliveries[sub.Cid] = sub.Subject
		}
	}
	for _, sub := range all.Subs {
		if sub.Subject == retainedDeletions && deliveries[sub.Cid] != "" && srv.GetClient(sub.Cid) == nil { // no user's client
			return deliveries[sub.Cid], nil
		}
	}
	return "", errors.New("the embedded server has no index of retained messages yet")
}

// clientWithoutRetained reports whether, according to a log line, the server could not read a retained
// message for a client. The server goes on without it.
func clientWithoutRetained(line natsserver.LogLine) bool {
	failed := isMQTTFailure(line, "error loading retained messages: %v") || isMQTTFailure(line, "failed to load retained message for subject %q: %v")
	return failed && !server.IsNatsErr(line.Cause(), server.JSNoMessageFoundErr) // deleted meanwhile
}
