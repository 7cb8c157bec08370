package rabbitmq

import (
	"context"

	"nekoq/cmd/nekoq/internal/migrate"
)

// Until the freeze, the messages of an application that still runs on RabbitMQ stay there. Those are the messages of
// a queue that its workers read, and of the retry and delay queues whose dead letters lead to such a queue.

// usage finds out where queues are read. It asks about each queue once, so it serves one pass.
type usage struct {
	mover   *mover
	routes  *routes
	moved   map[*queue]bool   // those that a client reads in NekoQ
	taken   map[string][]byte // see takenType
	workers map[*queue]bool   // whether a client reads it in RabbitMQ
}

// splitByUse separates the queues that --follow empties from those whose application still runs on RabbitMQ.
func (m *mover) splitByUse(ctx context.Context, run *migrate.Run, snap *snapshot, queues []*queue) (idle, used []*queue, _ error) {
	if len(queues) == 0 {
		return nil, nil, nil
	}
	moved, err := consumedInNekoQ(ctx, run, snap.queues)
	if err != nil {
		return nil, nil, err
	}
	u := &usage{mover: m, routes: snap.routes, moved: moved, taken: run.Tracked(takenType), workers: map[*queue]bool{}}

	err = m.connected(ctx, queues, func(ctx context.Context) error {
		for _, q := range queues {
			switch isUsed, err := u.leadsToWorker(ctx, q); {
			case err != nil:
				return err
			case isUsed:
				used = append(used, q)
			default:
				idle = append(idle, q)
			}
		}
		return nil
	})
	return idle, used, err
}

func consumedInNekoQ(ctx context.Context, run *migrate.Run, queues []*queue) (map[*queue]bool, error) {
	c, err := compareQueues(ctx, run, queues)
	if err != nil {
		return nil, err
	}

	consumed := map[*queue]bool{}
	for i, q := range queues {
		consumed[q] = c.Results[i].Consumed
	}
	return consumed, nil
}

// leadsToWorker reports whether a queue's messages can reach a worker in RabbitMQ. The route ends at a queue whose
// workers have moved, even if those of its dead letters have not.
func (u *usage) leadsToWorker(ctx context.Context, start *queue) (bool, error) {
	visited := map[*queue]bool{}
	for pending := []*queue{start}; len(pending) > 0; pending = pending[1:] {
		q := pending[0]
		if visited[q] {
			continue
		}
		visited[q] = true

		if hasWorker, err := u.hasWorker(ctx, q); hasWorker || err != nil {
			return hasWorker, err
		}
		if !u.moved[q] {
			pending = append(pending, u.routes.deadLetterTargets(q)...)
		}
	}
	return false, nil
}

func (u *usage) hasWorker(ctx context.Context, q *queue) (bool, error) {
	if q.Exclusive { // no other connection may ask
		return true, nil
	}
	if hasWorker, isKnown := u.workers[q]; isKnown {
		return hasWorker, nil
	}

	status, err := u.mover.status(q)
	isBusy := q.Type == classic && q.Unacknowledged > u.mover.held[q.stored].count() // a quorum queue's count lags
	hasWorker := status.Consumers > 0 || isBusy

	// The statistics still show a worker that has just moved, whose messages must not wait for that to pass.
	if err == nil && !hasWorker && !u.moved[q] {
		_, hasTaken := u.taken[q.stored]
		hasWorker, err = u.mover.isPolled(ctx, q, hasTaken)
	}
	u.workers[q] = hasWorker
	return hasWorker, err
}

// reportEmptied names the queues whose messages --follow would take now.
func (m *mover) reportEmptied(ctx context.Context, run *migrate.Run, snap *snapshot, queues []*queue) error {
	idle, _, err := m.splitByUse(ctx, run, snap, queues)
	for _, q := range idle {
		run.Report.Change("queue", q.stored, "--follow will empty it in RabbitMQ, where no worker gets its messages (%d now)", q.Messages)
	}
	return err
}
