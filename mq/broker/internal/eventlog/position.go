package eventlog

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/resume"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// applyDelay is how long a leader may take to store a message that a follower has already delivered.
	applyDelay = time.Second
	// leaderLease is below the 4 s of silence after which JetStream's followers elect another leader.
	leaderLease = 3 * time.Second
)

// firstPosition returns the position of the first message of a new log, or 0 for the default.
//
// A restore may have lost a log of the same name, whose readers have kept their positions. So after one, a new log
// starts where a restored log would continue.
func (l *Logs) firstPosition(ctx context.Context) (uint64, error) {
	return replica.Read(ctx, l.deps.Service.Streams(), replica.Stale, func(view *state.View) uint64 {
		if state.LastSkipped(view) == 0 {
			return 0
		}
		last, _ := resume.Sequence(0, time.Unix(0, view.Time()), l.deps.Clock.Now()) // an unused stream has room
		return last + 1
	})
}

// positionSince returns the position at which to continue if a new consumer has found no message since a time.
// It asks the leader, because the consumer's replica may still lack some of the older messages.
func positionSince(ctx context.Context, js jetstream.JetStream, consumer *jetstream.ConsumerInfo, since time.Time) (uint64, error) {
	stream, err := js.Stream(ctx, consumer.Stream)
	if err != nil {
		return 0, embedded.StreamError(err)
	}
	if log := stream.CachedInfo().State; log.LastTime.Before(since) {
		return log.LastSeq + 1, nil
	}
	return consumer.Delivered.Stream + 1, nil
}

// checkPosition rejects a position beyond that of a log's next message. Its reader would silently miss all
// messages until the log has reached it.
func checkPosition(ctx context.Context, js jetstream.JetStream, topic string, from uint64) error {
	if from <= 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()

	stream, err := js.Stream(ctx, topic)
	if err != nil {
		return embedded.StreamError(err)
	}
	info := stream.CachedInfo()

	isReplicated := info.Config.Replicas > 1
	if from > info.State.LastSeq+1 && isReplicated {
		sleep.For(ctx, applyDelay)
		if info, err = stream.Info(ctx); err != nil {
			return embedded.StreamError(err)
		}
	}
	return judgePosition(info, from)
}

func judgePosition(info *jetstream.StreamInfo, from uint64) error {
	topic := info.Config.Name
	end := info.State.LastSeq + 1
	switch {
	case from <= end:
		return nil
	case !isFromLeader(info):
		return errs.New(errs.Unavailable, "event log %q has no leader that can confirm position %d; try again", topic, from)
	}

	return errs.New(errs.FailedPrecond,
		"from: position %d is beyond the end of event log %q, whose next message gets position %d; the log has probably lost messages in a restore, "+
			"or was deleted and created again; read from its start, or from a time with since", from, topic, end).
		With(errs.Detail{Field: "from", Value: strconv.FormatUint(from, 10), Limit: strconv.FormatUint(end, 10)})
}

var errReplicaBehind = errors.New("the replica lacks a message")

// checkReplica fails with errReplicaBehind if the log's leader has a message for a consumer that has delivered none.
func checkReplica(ctx context.Context, js jetstream.JetStream, consumer *jetstream.ConsumerInfo) error {
	if consumer.Cluster == nil {
		return nil
	}
	stream, err := js.Stream(ctx, consumer.Stream)
	if err != nil {
		return embedded.StreamError(err)
	}

	switch info := stream.CachedInfo(); {
	case info.Cluster == nil || len(info.Cluster.Replicas) == 0:
		return nil
	case info.Cluster.Leader == "":
		return errs.New(errs.Unavailable, "event log %q has no leader that can confirm its end; try again", consumer.Stream)
	case info.Cluster.Leader == consumer.Cluster.Leader, info.State.Msgs == 0, !selects(&consumer.Config, info.State.LastSeq, info.State.LastTime):
		return nil
	}

	last, err := stream.GetLastMsgForSubject(ctx, cmp.Or(consumer.Config.FilterSubject, ">"))
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		return nil
	case err != nil:
		return embedded.StreamError(err)
	case selects(&consumer.Config, last.Sequence, last.Time):
		return errReplicaBehind
	}
	return nil
}

// selects reports whether a message is at or after the start of a consumer.
func selects(c *jetstream.ConsumerConfig, sequence uint64, published time.Time) bool {
	if c.OptStartTime != nil {
		return !published.Before(*c.OptStartTime)
	}
	return sequence >= c.OptStartSeq
}

// isFromLeader reports whether info comes from a leader that cannot have been replaced without knowing it.
func isFromLeader(info *jetstream.StreamInfo) bool {
	if info.Config.Replicas <= 1 {
		return true
	}
	if info.Cluster == nil || info.Cluster.Leader == "" {
		return false
	}

	votes := 1
	for _, peer := range info.Cluster.Replicas {
		if peer.Active > 0 && peer.Active < leaderLease { // zero means never
			votes++
		}
	}
	return 2*votes > 1+len(info.Cluster.Replicas)
}
