package mq

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/mq/internal/availability"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// timerLoop does the work that no client asks for. It handles delayed and expired messages, check-backs for
// prepared messages, timeouts of last deliveries, dead-letter exchanges, and the rows that deletions leave behind.
type timerLoop struct {
	node
	cfg *atomic.Pointer[Config]

	isLeader   atomic.Bool
	leadership wake.Broadcast // notified when isLeader changes
}

// lead runs while this node is the leader.
func (l *timerLoop) lead(ctx context.Context, _ uint64) {
	l.setLeader(true)
	defer l.setLeader(false)

	loop := leader.Loop{
		Clock:         l.clock,
		Interval:      l.cfg.Load().Tick,
		Events:        l.events,
		Subscriptions: []leader.Subscription{{Topic: queuetable.TopicDue}},
		First:         leader.WaitAtMost(l.cfg.Load().Tick),
	}
	available := availability.NewTracker(uint64(l.clock.Now().UnixMilli()))
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		switch more, next := l.leadOnce(ctx, available, loop.Interval); {
		case more:
			return leader.Again()
		case next > 0 && next <= l.cfg.Load().Tick: // The next tick could be too late.
			return leader.WaitAtMost(next)
		default:
			return leader.Wait()
		}
	})
}

func (l *timerLoop) setLeader(isLeader bool) {
	l.isLeader.Store(isLeader)
	l.leadership.Notify()
}

// Leads reports whether this node is the leader, and returns a channel that is closed when that changes.
func (s *Service) Leads() (isLeader bool, changed <-chan struct{}) { return s.timers.leads() }

func (l *timerLoop) leads() (isLeader bool, changed <-chan struct{}) {
	changed = l.leadership.Next()
	return l.isLeader.Load(), changed
}

// leadOnce proposes the next command, and reports whether more work may be ready. next is the time
// until the next known deadline, or 0 if there is none.
func (l *timerLoop) leadOnce(ctx context.Context, available *availability.Tracker, interval time.Duration) (more bool, next time.Duration) {
	view, err := l.view(ctx, true /* stale */)
	if err != nil {
		return false, 0
	}
	now := uint64(l.clock.Now().UnixMilli())
	kind, payload := nextLeaderCommand(view, now, available.Since(view, now, interval))
	var cleanupKind command.Kind
	var cleanup record.Fields
	if queuetable.IsForwarding(view) { // a steady flow of dead letters keeps a timer due, which must not starve the cleanup
		cleanupKind, cleanup = nextCleanupCommand(view, now)
	}
	due, hasDue := queuetable.NextDue(view)
	_, left, _ := queuetable.NextFinal(view, now)
	view.Release()
	if due > now && (left == 0 || due-now < left) {
		left = due - now
	}

	hasCleaned := cleanup != nil && l.succeeded(ctx, l.proposeAsNode(ctx, cleanupKind, cleanup))
	if payload == nil {
		return hasCleaned, record.Duration(left)
	}

	// Without room for messages, the timers fire and dead letters wait. Each tick tries to forward those again.
	err = l.proposeAsNode(ctx, kind, payload)
	if timers, ok := payload.(*queuetable.FireTimers); ok && errs.Has(err, errs.StorageFull) {
		if !hasDue || due > now {
			return hasCleaned, record.Duration(left)
		}
		timers.HoldsForwards = true
		err = l.proposeAsNode(ctx, kind, timers)
	}
	return l.succeeded(ctx, err), record.Duration(left)
}

// nextLeaderCommand returns the command that the leader should propose at now, in Unix milliseconds. The
// payload is nil if there is none. Every command must make progress, or the loop would spin. Cleanup
// therefore comes before sweeps, because a sweep of a deleted group does nothing.
func nextLeaderCommand(view *state.View, now, availableSince uint64) (command.Kind, record.Fields) {
	due, hasDue := queuetable.NextDue(view)
	if isDue := hasDue && due <= now; isDue || queuetable.IsForwarding(view) {
		return queuetable.KindCome, &queuetable.FireTimers{Now: now, AvailableSince: availableSince}
	}
	return nextCleanupCommand(view, now)
}

func nextCleanupCommand(view *state.View, now uint64) (command.Kind, record.Fields) {
	if queuetable.HasPendingCleanup(view) {
		return queuetable.KindTrim, &topology.Named{}
	}
	if group, left, final := queuetable.NextFinal(view, now); final && left == 0 {
		return queuetable.KindSweep, &queuetable.Sweep{Group: group}
	}
	return 0, nil
}

func (l *timerLoop) proposeAsNode(ctx context.Context, kind command.Kind, payload record.Fields) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := replica.Submit(replica.AsNode(ctx, "mq"), l.replica, kind, record.Encode(payload))
	return err
}

// succeeded reports whether err is nil, and logs it otherwise.
func (l *timerLoop) succeeded(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() == nil {
		l.log.Warn("mq: failed to process delayed and expired messages; will retry", "error", err)
	}
	return err == nil
}
