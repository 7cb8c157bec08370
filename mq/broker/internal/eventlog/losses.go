package eventlog

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
)

// Count returns the number of messages in a topic's stream, or 0 if it has none.
func (l *Logs) Count(ctx context.Context, topic string) (uint64, error) {
	stream, err := l.storedStream(ctx, topic)
	if stream == nil {
		return 0, err
	}
	return stream.CachedInfo().State.Msgs, nil
}

// Losses returns what Set would delete from a topic's stream, each as a clause for a warning.
func (l *Logs) Losses(ctx context.Context, topic *api.Topic) (losses []string, _ error) {
	stream, err := l.storedStream(ctx, topic.Name)
	if stream == nil {
		return nil, err
	}
	info := stream.CachedInfo()

	if limit := uint64(topic.KeepMessages); limit > 0 && info.State.Msgs > limit {
		losses = append(losses, fmt.Sprintf("its new limit drops messages (%d)", info.State.Msgs-limit))
	}
	if limit := uint64(topic.KeepBytes); limit > 0 && info.State.Bytes > limit {
		losses = append(losses, fmt.Sprintf("its new size limit drops messages (%d bytes)", info.State.Bytes-limit))
	}

	age := time.Duration(topic.KeepAge)
	oldAge := l.maxAgeOf(&info.Config)
	if age > 0 && (oldAge == 0 || age < oldAge) {
		if old := countUntil(ctx, stream, l.deps.Clock.Now().Add(-age)); old > 0 {
			losses = append(losses, fmt.Sprintf("its new retention period drops messages (%d)", old))
		}
	}
	return losses, nil
}

// countUntil returns how many messages of a stream were published up to a time. It searches by bisection, and
// counts what it cannot read as old.
func countUntil(ctx context.Context, stream jetstream.Stream, cutoff time.Time) uint64 {
	stored := stream.CachedInfo().State
	if stored.Msgs == 0 || stored.FirstTime.After(cutoff) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()

	lastOld, firstYoung := stored.FirstSeq, stored.LastSeq+1
	for firstYoung-lastOld > 1 {
		middle := lastOld + (firstYoung-lastOld)/2
		message, err := stream.GetMsg(ctx, middle)
		if err == nil && message.Time.After(cutoff) {
			firstYoung = middle
		} else {
			lastOld = middle
		}
	}
	return min(firstYoung-stored.FirstSeq, stored.Msgs)
}
