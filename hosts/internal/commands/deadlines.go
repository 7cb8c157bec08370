package commands

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// reportGrace lets the report of an agent that killed a command at the deadline arrive. It is
	// below the second that each level of a tree takes off the deadline.
	reportGrace = 500 * time.Millisecond
	retryPause  = 500 * time.Millisecond
	// longestWait bounds the effect of a step of the clock.
	longestWait = time.Minute
	// manyOpen is the number of open results from which their scans are paced.
	manyOpen = 100
)

// enforceDeadlines runs on the leader. It ends overdue results and deletes old commands.
func (s *Service) enforceDeadlines(ctx context.Context, _ uint64) {
	ctx = platform.AsNode(ctx)
	elected := s.Clock.Now()

	loop := leader.Loop{Clock: s.Clock, Events: s.Events, Subscriptions: []leader.Subscription{{Topic: table.TopicDeadlines}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		due, err := s.findDue(ctx, elected)
		if err == nil {
			err = s.settle(ctx, due)
		}

		switch {
		case err != nil:
			return leader.Sleep(retryPause)
		case len(due.expired) > 0 || due.prune != 0:
			return leader.Again()
		case due.open >= manyOpen: // the hosts that start meanwhile share the next scan
			return leader.Sleep(min(due.next.Sub(s.Clock.Now()), reportGrace))
		case due.next.IsZero():
			return leader.Wait()
		default:
			return leader.WaitAtMost(min(due.next.Sub(s.Clock.Now()), longestWait))
		}
	})
}

// dueWork is what the leader has to do now, and when it has to look again.
type dueWork struct {
	expired []table.Deadline
	open    int // results with a deadline
	prune   uint64
	next    time.Time // zero if nothing is stored
}

func (s *Service) findDue(ctx context.Context, elected time.Time) (*dueWork, error) {
	now, due := s.Clock.Now(), &dueWork{}
	isDue := func(at time.Time) bool {
		if at.After(now) && (due.next.IsZero() || at.Before(due.next)) {
			due.next = at
		}
		return !at.After(now)
	}

	return due, s.Read(ctx, replica.Stale, func(view *state.View) error {
		err := table.ScanOpen(view, "", func(d *table.Deadline) {
			due.open++
			at := time.Unix(0, d.At).Add(reportGrace)
			if d.Running && at.Before(elected) { // its result may be waiting on the host's disk
				at = elected.Add(s.cfg.ReconnectTime)
			}
			if isDue(at) {
				due.expired = append(due.expired, *d)
			}
		})
		if err != nil {
			return err
		}

		held := time.Duration(now.UnixNano() - state.RetentionTime(view, now.UnixNano()))
		oldest, err := table.OldestFinished(view)
		if err != nil || oldest == nil {
			return err
		}
		if isDue(time.Unix(0, oldest.Finished).Add(api.KeepCommands + held)) {
			due.prune = oldest.ID
			return nil
		}

		if table.Load(view) <= api.MaxResults {
			return nil
		}
		evicted, err := table.NextToEvict(view)
		if evicted != nil {
			due.prune = evicted.ID
		}
		return err
	})
}

// settle proposes concurrently, so that the commands share log entries.
func (s *Service) settle(ctx context.Context, due *dueWork) error {
	var group errgroup.Group
	group.SetLimit(256)
	for _, d := range due.expired {
		group.Go(func() error {
			return s.Submit(ctx, table.KindExpire, &d)
		})
	}
	if due.prune != 0 {
		group.Go(func() error {
			return s.Submit(ctx, table.KindPrune, &table.CommandRef{ID: due.prune})
		})
	}
	return group.Wait()
}
