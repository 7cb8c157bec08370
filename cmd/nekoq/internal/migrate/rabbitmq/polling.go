package rabbitmq

import (
	"context"
	"fmt"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
)

// A worker that polls with basic.get is no consumer to RabbitMQ. Only a queue's statistics show it, and they count
// the mover's reads as well.

const (
	// pollWindow is how long a read makes a queue count as polled.
	pollWindow = 30 * time.Second
	// statisticsInterval is how often RabbitMQ samples its counters by default.
	statisticsInterval = 5 * time.Second
	// takenType tracks the queues from which this or an earlier command has taken messages with basic.get.
	takenType = "taken queue"
)

// reads counts the results of basic.get on a queue.
type reads struct {
	WithAck    int64 `json:"get"`
	WithoutAck int64 `json:"get_no_ack"`
	Empty      int64 `json:"get_empty"`
}

// readHistory has the earlier values of the counters in reads.
type readHistory struct {
	WithAck    samples `json:"get_details"`
	WithoutAck samples `json:"get_no_ack_details"`
	Empty      samples `json:"get_empty_details"`
}

// samples go from the newest to the oldest.
type samples struct {
	Samples []struct{ Sample int64 }
}

func (s samples) oldest() int64 {
	if len(s.Samples) == 0 {
		return 0
	}
	return s.Samples[len(s.Samples)-1].Sample
}

// since returns the reads that have followed the start of a history.
func (r reads) since(h readHistory) reads {
	return reads{WithAck: r.WithAck - h.WithAck.oldest(), WithoutAck: r.WithoutAck - h.WithoutAck.oldest(), Empty: r.Empty - h.Empty.oldest()}
}

// emptyReads are the mover's own reads that found no message, because it had expired or gone to a client.
type emptyReads struct {
	count int64
	last  time.Time
}

// recent returns how many of them the statistics of the last pollWindow can include.
func (e emptyReads) recent() int64 {
	if time.Since(e.last) > pollWindow+3*statisticsInterval {
		return 0
	}
	return e.count
}

func (e emptyReads) add(count int) emptyReads {
	if count <= 0 {
		return e
	}
	return emptyReads{count: e.recent() + int64(count), last: time.Now()}
}

// showWorker reports whether a client other than the migration has read. The mover always acknowledges, so once it
// has taken messages, such reads prove nothing. A worker then shows when it finds the queue empty.
func (r reads) showWorker(hasTaken bool, own emptyReads) bool {
	if r.WithoutAck > 0 || r.Empty > own.recent() {
		return true
	}
	return !hasTaken && r.WithAck > 0
}

// recentReads returns the reads of a queue within the last pollWindow.
func (b *broker) recentReads(ctx context.Context, q *queue) (reads, error) {
	// A response with samples has older totals, so those need a request of their own.
	var present struct {
		Reads reads `json:"message_stats"`
	}
	path := pathOf("queues", q.VHost, q.Name)
	if err := b.get(ctx, path, &present); err != nil || present.Reads == (reads{}) {
		return reads{}, migrate.IgnoreNotFound(err)
	}

	var past struct {
		History readHistory `json:"message_stats"`
	}
	query := fmt.Sprintf("?msg_rates_age=%.0f&msg_rates_incr=%.0f", pollWindow.Seconds(), statisticsInterval.Seconds())
	if err := b.get(ctx, path+query, &past); err != nil {
		return reads{}, migrate.IgnoreNotFound(err)
	}
	return present.Reads.since(past.History), nil
}

// isPolled reports whether a worker has read a queue within the last pollWindow.
func (m *mover) isPolled(ctx context.Context, q *queue, hasTaken bool) (bool, error) {
	recent, err := m.broker.recentReads(ctx, q)
	return recent.showWorker(hasTaken, m.emptyReads[q.stored]), err
}

// trackTake must precede a take, since a killed command can record nothing.
func (m *mover) trackTake(ctx context.Context, run *migrate.Run, q *queue) error {
	if q.Type == quorum || m.taken[q.stored] { // a quorum queue is read with a consumer
		return nil
	}
	err := run.Track(ctx, migrate.Object{Type: takenType, Name: q.stored})
	m.taken[q.stored] = err == nil
	return err
}
