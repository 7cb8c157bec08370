package rabbitmq

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// RabbitMQ deletes auto-delete and exclusive queues with their messages when their clients leave. The command does
// not hold them with a consumer of its own: that would lock out exclusive consumers, keep the queues of clients that
// have gone for good, and still delete the queue when the command ends.

// temporaryBacklogs returns an obstacle for each queue whose messages would be deleted by closing the connections.
func (s *source) temporaryBacklogs(ctx context.Context) (map[string]string, error) {
	queues, err := s.listQueues(ctx, nil)
	if err != nil {
		return nil, err
	}
	queues = slices.DeleteFunc(queues, func(q *queue) bool { return q.Messages == 0 || !q.AutoDelete && !q.Exclusive })

	obstacles := map[string]string{}
	return obstacles, s.mover.connected(ctx, queues, func(context.Context) error {
		for _, q := range queues {
			if !q.Exclusive {
				switch status, err := s.mover.conns[q.VHost].Status(q.Name); {
				case err != nil:
					return err
				case status.Consumers == 0:
					continue
				}
			}
			obstacles[q.stored] = fmt.Sprintf("RabbitMQ would delete it with its %d messages when the cut-over closes its clients; let them empty it, or stop them", q.Messages)
		}
		return nil
	})
}

// checkNoTemporaryBacklog must directly precede the closing of the connections.
func (s *source) checkNoTemporaryBacklog(ctx context.Context, report *migrate.Report) error {
	obstacles, err := s.temporaryBacklogs(ctx)
	if err != nil || len(obstacles) == 0 {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(obstacles)) {
		report.Differ("queue", name, "%s", obstacles[name])
	}
	return errs.New(errs.FailedPrecond, "closing RabbitMQ's connections would delete messages; the report names the queues")
}

// reportVanished names the auto-delete queues that RabbitMQ has deleted since the last pass.
func (s *source) reportVanished(report *migrate.Report, p *plan) {
	backlogs := map[string]int{}
	for _, d := range p.obsolete() {
		if d.Kind == api.QueueDefinition && d.AutoDelete {
			backlogs[d.Name] = 0
		}
	}
	if s.synced != nil {
		for _, q := range s.synced.queues {
			if q.AutoDelete && !p.wants(keyOf(q.definition())) {
				backlogs[q.stored] = q.Messages - q.moved
				s.deleted[q.stored] = deletedQueue{q, s.synced.routesTo(q), time.Now()}
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(backlogs)) {
		s.vanished[name] = true
		report.Change("queue", name, "RabbitMQ has deleted this auto-delete queue, and drops what is published to it there until it has a consumer on either side")
		if backlogs[name] > 0 {
			report.Leave("backlog", name, "RabbitMQ has deleted this auto-delete queue; up to %d messages that it last had are lost", backlogs[name])
		}
	}
}

// lagUnit keeps a lag of 0 from suggesting that every message has arrived.
func (s *source) lagUnit() string {
	if len(s.vanished) == 0 {
		return "messages"
	}
	return fmt.Sprintf("messages, without those of the auto-delete queues that RabbitMQ has deleted (%d)", len(s.vanished))
}
