package eventlog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// keepAgeKey is the metadata key that replaces an event log's max_age, which follows each machine's clock.
const keepAgeKey = "nekoq-keep-age"

// takeOverAge moves max_age into the metadata, and reports whether it did. It does not if a client has
// configured a stream that cannot be scanned or purged.
func (l *Logs) takeOverAge(c *jetstream.StreamConfig) bool {
	if c.MaxAge == 0 || l.external != nil || c.DenyPurge || c.Retention != jetstream.LimitsPolicy {
		return false
	}

	c.Metadata = maps.Collect(maps.All(c.Metadata)) // never nil
	c.Metadata[keepAgeKey] = c.MaxAge.String()
	c.MaxAge, c.Duplicates = 0, cmp.Or(c.Duplicates, min(c.MaxAge, server.StreamDefaultDuplicatesWindow))
	return true
}

// ExpireOnLeader checks each log ten times per keep_age, at intervals of a second to a minute, while this node leads.
func (l *Logs) ExpireOnLeader(names func() []string) {
	for second := uint64(0); sleep.UntilTick(l.ctx, l.deps.Clock, time.Second); second++ {
		for _, name := range names() {
			topic, _ := l.deps.Service.Streams().Topology().GetTopic(name)
			interval := cmp.Or(min((topic.KeepAge+9_999)/10_000, 60), 60) // also without keep_age, as a client may set max_age
			if leads, _ := l.deps.Service.Leads(); !leads || second%interval != 0 {
				continue
			}
			if err := l.Expire(l.ctx, name); err != nil && l.ctx.Err() == nil {
				l.deps.Log.Debug("nats: cannot delete the old messages of an event log; will retry", "topic", name, "error", err)
			}
		}
	}
}

// Expire purges the old messages at the start of a log. JetStream's client bounds each request.
func (l *Logs) Expire(ctx context.Context, name string) error {
	current := l.deps.Running.CurrentInstance()
	if current == nil || embedded.IsAnnounced(current.Server, embedded.MovingStreams) {
		return nil
	}
	stream, err := current.JetStream.Stream(ctx, name)
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	if l.takeOverAge(&info.Config) {
		_, err = current.JetStream.UpdateStream(ctx, info.Config)
		return err
	}

	// The stream's leader stamps the messages. If its clock is behind, new ones only look old.
	now := slices.MinFunc([]time.Time{l.deps.Clock.Now(), info.TimeStamp}, time.Time.Compare)
	age, _ := time.ParseDuration(info.Config.Metadata[keepAgeKey])
	cutoff := replica.RetentionTime(ctx, l.deps.Service.Streams(), now).Add(-age)
	future := now.Add(state.BackStep)
	isYoung := func(stamp time.Time) bool { return stamp.After(cutoff) && stamp.Before(future) }
	if age <= 0 || info.Config.MaxAge > 0 || info.State.Msgs == 0 || isYoung(info.State.FirstTime) {
		return nil
	}

	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, HeadersOnly: true, MemoryStorage: true, Replicas: 1})
	if err != nil {
		return err
	}
	defer func() { _ = stream.DeleteConsumer(ctx, consumer.CachedInfo().Name) }() // on failure, it expires soon

	// Wrong clocks leave stamps out of order, so a search by time could skip young messages. A message
	// from the future is at least as old as those after it, and is purged with them.
	var lastOld uint64
	source := l.newPuller(current.JetStream, consumer)
	for more := true; more; {
		var page api.LogPage
		if err := source.fetchAvailable(ctx, defaultReadLimit, &page); err != nil {
			return err
		}
		more = len(page.Messages) == defaultReadLimit && page.Next <= info.State.LastSeq
		for i := range page.Messages {
			if m := &page.Messages[i]; !m.Published.After(cutoff) {
				lastOld, _ = strconv.ParseUint(m.ID, 10, 64) // decodeMessage has formatted it
			} else if isYoung(m.Published) {
				more = false
				break
			}
		}
	}
	return stream.Purge(ctx, jetstream.WithPurgeSequence(lastOld+1)) // 1 purges nothing
}
