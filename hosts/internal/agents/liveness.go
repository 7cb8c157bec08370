package agents

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/heartbeat"
	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// liveness keeps heartbeats in memory. Only the changes between online and offline go into the log.
type liveness struct {
	tracker *heartbeat.Tracker[string] // used on the leader
	wake    leader.Signal              // pending is not empty

	mu      sync.Mutex
	pending map[string]struct{} // heard by this node, and not yet passed on
	failure error               // of the last attempt to pass them on
}

func (l *liveness) init(c clock.Clock, offlineAfter time.Duration) {
	l.tracker = heartbeat.NewTracker[string](c, offlineAfter, offlineAfter/2)
	l.wake, l.pending = leader.NewSignal(), map[string]struct{}{}
}

// period is how often nodes pass heartbeats on, and the leader checks them.
func (r *Registry) period() time.Duration { return heartbeat.CheckInterval(r.cfg.HeartbeatInterval) }

func (r *Registry) heartbeat(ctx context.Context, beat *api.Heartbeat) (*api.HeartbeatAck, error) {
	host, err := r.caller(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	if beat.Sample != nil {
		beat.Sample.Time = r.Clock.Now().UTC()
		r.onSample(host.Name, *beat.Sample)
	}
	if err := r.noteAlive(ctx, host); err != nil {
		return nil, err
	}

	r.liveness.mu.Lock()
	defer r.liveness.mu.Unlock()
	if r.liveness.failure != nil {
		return nil, errs.New(errs.NoLeader, "this node cannot pass heartbeats on to a leader: %v", r.liveness.failure)
	}
	return &api.HeartbeatAck{NextIn: operation.Duration(untilNextRound(r.Clock.Now(), r.cfg.HeartbeatInterval))}, nil
}

// untilNextRound returns the time until the multiple of the interval that is nearest to one interval
// from now. Waking an idle process costs more than handling a heartbeat, so all agents send together.
func untilNextRound(now time.Time, interval time.Duration) time.Duration {
	return now.Add(interval).Round(interval).Sub(now)
}

// noteAlive queues a heartbeat for the leader, and brings an offline host online at once.
func (r *Registry) noteAlive(ctx context.Context, host *table.Host) error {
	r.liveness.mu.Lock()
	r.liveness.pending[host.Name] = struct{}{}
	r.liveness.mu.Unlock()
	r.liveness.wake.Notify()

	if host.Online {
		return nil
	}
	return r.setPresence(ctx, host.Name, true)
}

func (r *Registry) setPresence(ctx context.Context, host string, online bool) error {
	return r.Submit(platform.AsNode(ctx), table.KindPresence, &table.Presence{Host: host, Online: online})
}

// forwardHeartbeats passes heartbeats on once in each period, and sleeps while there are none.
func (r *Registry) forwardHeartbeats(ctx context.Context) {
	l := &r.liveness
	for wake.Wait(ctx, l.wake) {
		l.mu.Lock()
		hosts := slices.Collect(maps.Keys(l.pending))
		clear(l.pending)
		l.mu.Unlock()

		_, err := r.askLeader(ctx, &api.Heartbeats{Hosts: hosts})
		l.mu.Lock()
		l.failure = err
		l.mu.Unlock()
		if err != nil {
			l.wake.Notify() // until the failure is cleared
		}
		if !r.Sleep(ctx, r.period()) {
			return
		}
	}
}

// LastHeartbeats returns the leader's last heartbeat of each host, or nil if no leader responds.
func (r *Registry) LastHeartbeats(ctx context.Context) map[string]time.Time {
	response, err := r.askLeader(ctx, &api.Heartbeats{Query: true})
	if err != nil {
		return nil
	}
	return response.Last
}

func (r *Registry) askLeader(ctx context.Context, q *api.Heartbeats) (*api.LastHeartbeats, error) {
	leader, _ := r.Replica.Leader()
	switch leader {
	case "":
		return nil, errs.New(errs.NoLeader, "no leader is known")
	case r.Replica.NodeID():
		return r.exchange(ctx, q)
	}

	ctx, cancel := context.WithTimeout(platform.AsNode(ctx), 2*time.Second)
	defer cancel()
	q.Node = leader
	return operation.CallNode(ctx, r.Nodes, leader, &api.ExchangeHeartbeats, q)
}

func (r *Registry) exchange(_ context.Context, q *api.Heartbeats) (*api.LastHeartbeats, error) {
	if !r.Replica.IsLeader() {
		return nil, errs.New(errs.NoLeader, "node %s is no longer the leader", r.Replica.NodeID())
	}

	r.liveness.tracker.Record(q.Hosts...)
	if !q.Query {
		return &api.LastHeartbeats{}, nil
	}
	return &api.LastHeartbeats{Last: r.liveness.tracker.Last()}, nil
}

// detectFailures runs on the leader, and marks silent hosts as offline.
func (r *Registry) detectFailures(ctx context.Context, _ uint64) {
	// A new leader has heard nothing yet, and agents may still be looking for a live node.
	r.liveness.tracker.Grace(2 * r.cfg.OfflineAfter)

	var online map[string]bool
	stale := true
	loop := leader.Loop{Clock: r.Clock, Events: r.Events, Subscriptions: []leader.Subscription{{Topic: table.TopicHosts}}}
	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		if stale || w.Event {
			loaded, err := r.loadOnline(ctx, online)
			if stale = err != nil; !stale {
				online = loaded
			}
		}
		r.markOffline(ctx, r.silent(online))

		if len(online) == 0 && !stale && !w.Event { // a series of enrolments shares one load in each period
			return leader.Wait()
		}
		return leader.Sleep(r.period())
	})
}

// loadOnline returns the online hosts, and starts the timeout of those that were not online before.
func (r *Registry) loadOnline(ctx context.Context, before map[string]bool) (map[string]bool, error) {
	online, enrolled := map[string]bool{}, map[string]bool{}
	err := r.Read(ctx, replica.Stale, func(view *state.View) error {
		return table.ScanHosts(view, "", func(h *table.Host) bool {
			enrolled[h.Name] = true
			if h.Online {
				online[h.Name] = true
			}
			return true
		})
	})
	if err != nil {
		return nil, err
	}

	r.liveness.tracker.Retain(func(host string) bool { return enrolled[host] })
	for host := range online {
		if !before[host] {
			r.liveness.tracker.Expect(host)
		}
	}
	return online, nil
}

// silent returns the online hosts whose heartbeats have stopped.
func (r *Registry) silent(online map[string]bool) []string {
	return slices.DeleteFunc(r.liveness.tracker.Expired(), func(host string) bool { return !online[host] })
}

// markOffline proposes concurrently, so that the commands share log entries. The next check repeats what fails.
func (r *Registry) markOffline(ctx context.Context, hosts []string) {
	var group errgroup.Group
	group.SetLimit(256)
	for _, host := range hosts {
		group.Go(func() error {
			if r.setPresence(ctx, host, false) == nil {
				r.Logger.Warn("host is offline", "host", host, "silent_for", r.cfg.OfflineAfter)
			}
			return nil
		})
	}
	_ = group.Wait()
}
