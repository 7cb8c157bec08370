package warehouse

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/replica"
	"nekoq/warehouse/api"
)

// A progress notification tells a client from which revision it can resume. Over HTTP it also shows that the
// connection is alive, so there each watch has a timer. The client port has pings for that. Its watches are
// notified only if the revision has changed, and have no timers, so they cost nothing while no key is written.

const (
	// clientPort is the listener of the Go client, as auth.Principal names it.
	clientPort = "native"

	// The watches are spread over progressGroups groups that take turns, so that they do not all wake at once.
	progressGroups = 20
	// watchesInARow consecutive watches join the same group. They tend to be on one connection, and share its writes.
	watchesInARow = 128
)

// progressSchedule tells the watches of the client port when to report their progress. It is safe for concurrent use.
type progressSchedule struct {
	s *Service

	mu     sync.Mutex
	joined int
	groups [progressGroups]progressGroup
}

type progressGroup struct {
	due wake.Broadcast
	// revision is the key revision when due was last notified. All events up to it were in the watches' buffers by then.
	revision atomic.Uint64

	// These fields are guarded by progressSchedule.mu.
	members   int
	isRunning bool // a check is scheduled
}

// join adds a watch to a group.
func (p *progressSchedule) join() *progressMember {
	p.mu.Lock()
	defer p.mu.Unlock()
	turn := p.joined / watchesInARow % progressGroups
	p.joined++

	group := &p.groups[turn]
	group.members++
	if !group.isRunning {
		group.isRunning = true
		interval := p.s.cfg.Load().WatchProgress
		p.checkAfter(group, interval-interval*time.Duration(turn)/progressGroups)
	}
	return &progressMember{group: group, due: group.due.Next(), hasEvents: leader.NewSignal()}
}

func (p *progressSchedule) leave(m *progressMember) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m.group.members--
}

func (p *progressSchedule) checkAfter(group *progressGroup, d time.Duration) {
	time.AfterFunc(clock.UntilTick(time.Now(), d), func() { p.check(group) })
}

// check wakes the watches of a group if the revision has changed. It repeats while the group has members.
func (p *progressSchedule) check(group *progressGroup) {
	ctx := context.Background()
	revision, isDispatched, err := p.s.localRevision(ctx)
	isBehind := replica.LagOf(ctx, p.s.replica).Behind // a notification would claim that nothing has changed

	p.mu.Lock()
	defer p.mu.Unlock()
	if group.members == 0 {
		group.isRunning = false
		return
	}

	next := p.s.cfg.Load().WatchProgress
	switch {
	case err != nil || isBehind || revision == group.revision.Load():
	case !isDispatched:
		next /= progressGroups // events are in flight, so try again soon
	default:
		group.revision.Store(revision)
		group.due.Notify()
	}
	p.checkAfter(group, next)
}

// progressMember is a watch's place in the schedule. Only the watch's reader uses it.
type progressMember struct {
	group     *progressGroup
	due       <-chan struct{} // closed when the watch should report its progress
	reached   uint64          // the group's revision as of then, until the watch has reported it
	hasEvents leader.Signal
}

// waitLiveOrScheduled is waitLive for a member of the schedule.
func (w *Watcher) waitLiveOrScheduled(ctx context.Context) (api.WatchBatch, error) {
	m := w.scheduled
	for {
		events, missed, err := w.live.Poll()
		switch {
		case missed:
			w.fallBehind()
			return api.WatchBatch{}, nil
		case err != nil:
			return api.WatchBatch{}, err
		case len(events) > 0:
			return w.liveBatch(ctx, events)
		}

		reached := m.reached
		m.reached = 0
		if reached >= w.next {
			return w.advanceTo(reached, true /* dispatched */), nil
		}

		select {
		case <-m.hasEvents:
		case <-m.due:
			m.due = m.group.due.Next()
			m.reached = m.group.revision.Load()
		case <-ctx.Done():
			return api.WatchBatch{}, ctx.Err()
		}
	}
}
