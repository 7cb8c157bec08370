package rabbitmq

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/mq/api"
)

// RabbitMQ deletes auto-delete and exclusive queues with their messages when their clients leave. The command does
// not hold them with a consumer of its own: that would lock out exclusive consumers, keep the queues of clients that
// have gone for good, and still delete the queue when the command ends.

// reportTemporary names and returns the queues that end with their present clients.
func (s *source) reportTemporary(ctx context.Context, run *migrate.Run, queues []*queue) (temporary []*queue, err error) {
	temporary, err = s.mover.withConsumers(ctx, slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return !q.AutoDelete || q.Exclusive }))
	for _, q := range temporary {
		run.Report.Risk("queue", q.stored, "RabbitMQ deletes this auto-delete queue when its last consumer leaves, and its messages are lost; "+
			"start a consumer in NekoQ, move its producers, and stop the old consumers once it is empty")
	}
	for _, q := range queues {
		if !q.Exclusive {
			continue
		}
		temporary = append(temporary, q)
		if isFrozen(run) && !run.AllowPartial { // it is too new to have been reported as left
			run.Report.Risk("queue", q.stored, "a message that enters this exclusive queue while the cut-over closes its client is lost; move or stop that client first")
		}
	}
	return temporary, err
}

// readTemporary also returns an obstacle for each of those queues that has messages.
func (s *source) readTemporary(ctx context.Context, run *migrate.Run) (temporary []*queue, obstacles map[string]string, _ error) {
	queues, err := s.listQueues(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	temporary, err = s.reportTemporary(ctx, run, queues)

	obstacles = map[string]string{}
	for _, q := range temporary {
		if q.Messages > 0 {
			obstacles[q.stored] = fmt.Sprintf("RabbitMQ would delete it with its %d messages when the cut-over closes its clients; let them empty it, or stop them", q.Messages)
		}
	}
	return temporary, obstacles, err
}

// awaitEmptyTemporary must directly precede the closing of connections. It returns the temporary queues.
func (s *source) awaitEmptyTemporary(ctx context.Context, run *migrate.Run) (temporary []*queue, err error) {
	defer s.mover.close()
	err = awaitNoObstacles(ctx, run.Report, consumerGrace, "closing RabbitMQ's connections would delete messages", func() (obstacles map[string]string, err error) {
		temporary, obstacles, err = s.readTemporary(ctx, run)
		if err != nil {
			return nil, err
		}
		return obstacles, run.CheckRisks()
	})
	return temporary, err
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
