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

	WithAckHistory    history `json:"get_details"`
	WithoutAckHistory history `json:"get_no_ack_details"`
	EmptyHistory      history `json:"get_empty_details"`
}

// history has the earlier values of a counter, from the newest to the oldest.
type history struct {
	Samples []struct{ Sample int64 }
}

// increaseTo returns how much the counter has grown to its present value, which the samples lack for some seconds.
func (h history) increaseTo(present int64) int64 {
	if len(h.Samples) == 0 {
		return 0
	}
	return present - h.Samples[len(h.Samples)-1].Sample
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
func (r *reads) showWorker(hasTaken bool, own emptyReads) bool {
	if r.WithoutAckHistory.increaseTo(r.WithoutAck) > 0 || r.EmptyHistory.increaseTo(r.Empty) > own.recent() {
		return true
	}
	return !hasTaken && r.WithAckHistory.increaseTo(r.WithAck) > 0
}

// isPolled reports whether a worker has read a queue within the last pollWindow.
func (m *mover) isPolled(ctx context.Context, q *queue, hasTaken bool) (bool, error) {
	var details struct {
		Reads reads `json:"message_stats"`
	}
	query := fmt.Sprintf("?msg_rates_age=%.0f&msg_rates_incr=%.0f", pollWindow.Seconds(), statisticsInterval.Seconds())
	if err := m.broker.get(ctx, pathOf("queues", q.VHost, q.Name)+query, &details); err != nil {
		return false, migrate.IgnoreNotFound(err)
	}
	return details.Reads.showWorker(hasTaken, m.emptyReads[q.stored]), nil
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
