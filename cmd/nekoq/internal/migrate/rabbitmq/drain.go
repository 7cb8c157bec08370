package rabbitmq

import (
	"context"
	"math"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

const (
	drainPause = 200 * time.Millisecond
	// quorumTick exceeds the interval at which a quorum queue reports its unacknowledged messages.
	quorumTick = 6 * time.Second
	// stallTimeout is how long a drain may make no progress.
	stallTimeout = 15 * time.Second
)

// drain empties the frozen broker. A dead letter can still enter a queue that was empty, and is in neither
// queue on its way, so all queues must be empty in two passes in a row.
func (s *source) drain(ctx context.Context, run *migrate.Run) error {
	frozenAt, lastProgress := time.Now(), time.Now()
	for emptyPasses, lowest := 0, math.MaxInt; ; {
		start, moved := time.Now(), s.mover.moved
		queues, err := s.pass(ctx, run)
		if err == nil {
			err = s.checkStillFrozen(ctx)
		}
		if err != nil {
			return err
		}

		remaining := s.mover.remaining(queues...)
		if s.mover.moved > moved || remaining < lowest {
			lastProgress, lowest = time.Now(), remaining
		}
		emptyPasses++
		if remaining > 0 {
			emptyPasses = 0
			run.Progress("draining; %d messages are still in RabbitMQ", remaining)
		}
		if remaining > 0 && time.Since(lastProgress) > consumerGrace {
			if err := s.evict(ctx, run, queues); err != nil {
				return err
			}
		}

		isCurrent := start.Sub(frozenAt) > quorumTick || !slices.ContainsFunc(s.synced.queues, func(q *queue) bool { return q.Type == quorum })
		switch {
		case emptyPasses >= 2 && isCurrent:
			return s.endLockout(ctx, run)
		case remaining > 0 && time.Since(lastProgress) > stallTimeout:
			return s.stalled(run.Report, queues)
		case !sleep.For(ctx, drainPause):
			return ctx.Err()
		}
	}
}

// remaining counts the messages that were still to move when the queues were read.
func (m *mover) remaining(queues ...*queue) (total int) {
	for _, q := range queues {
		h := m.held[q.stored]
		total += max(q.Messages-len(h.rejected), q.Ready+len(h.waiting))
	}
	return total
}

func (s *source) stalled(report *migrate.Report, queues []*queue) error {
	for _, q := range queues {
		switch n := s.mover.remaining(q); {
		case n == 0:
		case q.Ready+len(s.mover.held[q.stored].waiting) == 0:
			report.Differ("queue", q.stored, "%d messages stay unacknowledged in RabbitMQ; stop its consumers there", n)
		default:
			report.Differ("queue", q.stored, "%d messages are still in RabbitMQ, because the queue is full in NekoQ, "+
				"or has a single active consumer in RabbitMQ; move its consumers to NekoQ", n)
		}
	}
	return errs.New(errs.FailedPrecond, "RabbitMQ is not empty, and no message has left it for %s; the report names the queues", stallTimeout)
}
