package mq

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/mq/internal/table"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// lead runs on the leader. It handles delayed and expired messages, status checks with producers,
// failed last deliveries, and the rows that deletions leave behind.
func (s *Service) lead(ctx context.Context, _ uint64) {
	s.tellLeading(true)
	defer s.tellLeading(false)

	loop := leader.Loop{
		Clock:         s.clock,
		Interval:      s.cfg.Load().Tick,
		Events:        s.events,
		Subscriptions: []leader.Subscription{{Topic: table.TopicDue}},
		First:         leader.WaitAtMost(s.cfg.Load().Tick),
	}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		switch more, next := s.leadOnce(ctx); {
		case more:
			return leader.Again()
		case next > 0 && next <= s.cfg.Load().Tick: // The next tick could be too late.
			return leader.WaitAtMost(next)
		default:
			return leader.Wait()
		}
	})
}

func (s *Service) tellLeading(leads bool) {
	s.leads.Store(leads)
	s.leadership.tell()
}

// Leads tells whether this node leads, and gives a channel that is closed when that changes.
func (s *Service) Leads() (leads bool, changed <-chan struct{}) {
	changed = s.leadership.next()
	return s.leads.Load(), changed
}

// leadOnce proposes one command if there is something to do, and tells whether there may be
// more. next is the time until a later duty, 0 if none is known.
func (s *Service) leadOnce(ctx context.Context) (more bool, next time.Duration) {
	view, err := s.view(ctx, true)
	if err != nil {
		return false, 0
	}
	now := uint64(s.clock.Now().UnixMilli())
	kind, payload := nextDuty(view, now)
	due, any := table.NextDue(view)
	_, left, _ := table.NextFinal(view, now)
	view.Release()
	if due > now && (left == 0 || due-now < left) {
		left = due - now
	}

	if payload == nil && any && due <= now && s.postponed.Swap(due) != due {
		s.log.Warn("mq: delayed and expired messages wait until all nodes are upgraded: they are too large for one command of cluster version 1", "due", moment(due))
	}
	return payload != nil && s.proposeOwn(ctx, kind, payload), duration(left)
}

// nextDuty gives the command that the leader owes at a moment in Unix milliseconds, nil for
// none. Each makes progress, so the duties come to an end. Rows of what was deleted go before
// last deliveries are ended: a deleted group has none to end.
func nextDuty(view *state.View, now uint64) (command.Kind, record.Fields) {
	if due, any := table.NextDue(view); any && due <= now {
		if kind, payload := table.NextDueCommand(view, now); payload != nil {
			return kind, payload
		}
	}
	if table.HasPendingCleanup(view) {
		return table.KindTrim, &table.Named{}
	}
	if group, left, final := table.NextFinal(view, now); final && left == 0 && table.CanSweep(view, group, now) {
		return table.KindSweep, &table.Sweep{Group: group}
	}
	return 0, nil
}

func (s *Service) proposeOwn(ctx context.Context, kind command.Kind, payload record.Fields) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, _, err := replica.SubmitFor[table.Moved](replica.AsNode(ctx, "mq"), s.replica, kind, payload)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("mq: failed to process delayed and expired messages; will retry", "error", err)
	}
	return err == nil
}
