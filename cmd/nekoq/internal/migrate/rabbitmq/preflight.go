package rabbitmq

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

const delayedExchange = "x-delayed-message"

// preflight catches up, and fails if the drain would stall. It waits for RabbitMQ's counts to be current, and for
// consumers in NekoQ to make room.
func (s *source) preflight(ctx context.Context, run *migrate.Run) error {
	return awaitNoObstacles(ctx, run.Report, quorumTick, "the cut-over could not empty RabbitMQ, and has not frozen it", func() (map[string]string, error) {
		queues, err := s.pass(ctx, run)
		if err != nil {
			return nil, err
		}
		return s.findObstacles(ctx, run, queues)
	})
}

// awaitNoObstacles repeats a search, and reports the queues that it still finds after the timeout.
func awaitNoObstacles(ctx context.Context, report *migrate.Report, timeout time.Duration, failure string, find func() (map[string]string, error)) error {
	var deadline time.Time // counted from the end of the first search
	for {
		obstacles, err := find()
		switch {
		case err != nil:
			return err
		case len(obstacles) == 0:
			return nil
		case deadline.IsZero():
			deadline = time.Now().Add(timeout)
		case time.Now().After(deadline):
			for _, name := range slices.Sorted(maps.Keys(obstacles)) {
				report.Differ("queue", name, "%s", obstacles[name])
			}
			return errs.New(errs.FailedPrecond, "%s; the report names the queues", failure)
		}
		if !sleep.For(ctx, idlePause) {
			return ctx.Err()
		}
	}
}

// findObstacles returns why queues cannot be emptied, by their names.
func (s *source) findObstacles(ctx context.Context, run *migrate.Run, queues []*queue) (map[string]string, error) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return s.mover.remaining(q) == 0 })
	c, err := compareQueues(ctx, run, queues)
	if err != nil {
		return nil, err
	}
	sizes, err := s.backlogBytes(ctx)
	if err != nil {
		return nil, err
	}
	_, obstacles, err := s.readTemporary(ctx, run)
	if err != nil {
		return nil, err
	}

	for i, q := range queues {
		if obstacle := s.obstacleOf(q, sizes[q.stored], c.Results[i]); obstacle != "" {
			obstacles[q.stored] = obstacle
		}
	}
	return obstacles, nil
}

// obstacleOf returns why a queue cannot be emptied into its target in NekoQ, or "" if it can.
func (s *source) obstacleOf(q *queue, backlogBytes int64, target api.DefinitionStatus) string {
	if deadLetters := q.Messages - q.Ready - q.Unacknowledged; deadLetters > 0 {
		return fmt.Sprintf("RabbitMQ holds %d of its dead letters until a queue takes them; give them a route there, or delete the queue", deadLetters)
	}
	if target.State != api.DefinitionEqual {
		return ""
	}

	isFull := target.FreeMessages == 0 || len(s.mover.held[q.stored].waiting) > 0
	hasStalled := isFull && q.moved == 0

	backlog := s.mover.remaining(q)
	fits := uint64(backlog) <= target.FreeMessages && uint64(backlogBytes) <= target.FreeBytes
	willStall := !fits && target.Consumers == 0

	if hasStalled || willStall {
		return fmt.Sprintf("it is too full in NekoQ for the %d messages in RabbitMQ; consume or purge some, or raise its length limit", backlog)
	}
	return ""
}

// reportDelayed names the exchanges in which messages wait. No client can read those.
func (s *source) reportDelayed(ctx context.Context, report *migrate.Report, exchanges []resource) error {
	var nodes []struct{}
	for _, e := range exchanges {
		if e.Type != delayedExchange || !s.includes(e.VHost) {
			continue
		}
		if nodes == nil {
			if err := s.get(ctx, "/nodes?columns=name", &nodes); err != nil {
				return err
			}
		}
		if err := s.reportDelayedIn(ctx, report, e, len(nodes)); err != nil {
			return err
		}
	}
	return nil
}

// reportDelayedIn reports one delayed exchange of a cluster with the given number of nodes.
func (s *source) reportDelayedIn(ctx context.Context, report *migrate.Report, e resource, nodes int) error {
	var details struct {
		Waiting *int `json:"messages_delayed"`
	}
	err := s.get(ctx, pathOf("exchanges", e.VHost, e.Name)+withoutStatistics, &details)
	if errs.Has(err, errs.NotFound) {
		return nil // it was deleted after the listing
	}
	if err != nil {
		return err
	}

	name := s.stored(e.VHost, e.Name)
	switch {
	case details.Waiting == nil:
		report.Leave("exchange", name, "RabbitMQ does not show whether delayed messages wait in it")
	case *details.Waiting > 0:
		report.Leave("exchange", name, "delayed messages wait in it; move its producers, and keep --follow running until all are due")
	case nodes != 1:
		report.Risk("exchange", name, "no delayed message waits on this node, but each of the %d nodes counts only its own; "+
			"move its producers, and accept this once --dry-run says the same for every node", nodes)
	}
	return nil
}
