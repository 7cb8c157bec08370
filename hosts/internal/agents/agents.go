// Package agents serves the agents that are connected to this node: it authenticates them, streams
// their assignments from the node's own state, and turns their heartbeats into online and offline.
//
// A Registry is safe for concurrent use. Only the packages of hosts import it.
package agents

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// Config holds the intervals of agents.
type Config struct {
	HeartbeatInterval, OfflineAfter, MetricsInterval time.Duration
}

// Feed adds to the next assignment what has changed for a host since its last call. The stream calls
// it again until it adds nothing. The assignment is sent after the view is released.
type Feed func(ctx context.Context, view *state.View, host *table.Host, next *api.Assignment) error

// Registry is the agents of one node.
type Registry struct {
	platform.Deps
	cfg      Config
	feeds    []func() Feed
	onSample func(host string, s api.Sample)
	liveness liveness

	mu     sync.Mutex
	byHost map[string][]*stream // newest last; an old one remains until its connection times out
}

// New returns a registry that passes metrics samples to onSample. Run must be running for streams and heartbeats to work.
func New(d platform.Deps, cfg Config, onSample func(host string, s api.Sample)) *Registry {
	r := &Registry{Deps: d, cfg: cfg, byHost: map[string][]*stream{}, onSample: onSample}
	r.liveness.init(d.Clock, cfg.OfflineAfter)
	r.AddFeed(lineageFeed)
	d.Replica.OnLeader("hosts.liveness", r.detectFailures)
	return r
}

// AddFeed adds a source of assignments; open is called for each stream. Call it before serving.
func (r *Registry) AddFeed(open func() Feed) { r.feeds = append(r.feeds, open) }

// Operations returns the operations of this part.
func (r *Registry) Operations() []*operation.Operation {
	return []*operation.Operation{api.WatchAssignments.Open(r.watch), api.SendHeartbeat.Do(r.heartbeat), api.ExchangeHeartbeats.Do(r.exchange)}
}

// Run wakes streams and passes heartbeats on until ctx ends. It calls removed for each host that
// is removed, so that its connections and instances can be ended.
func (r *Registry) Run(ctx context.Context, removed func(host string)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.forwardHeartbeats(ctx) })
	wg.Go(func() { r.followRemovals(ctx, removed) })

	changes := watch.Follow(r.Events, watch.Filter{Topic: table.TopicAgents}, 2*api.MaxHosts)
	defer changes.Close()
	for r.Wake(""); ; {
		events, missed, err := changes.Next(ctx)
		if err != nil {
			return
		}
		if missed {
			r.Wake("")
		}
		for _, e := range events {
			r.Wake(string(e.Key))
		}
	}
}

func (r *Registry) followRemovals(ctx context.Context, removed func(host string)) {
	changes := watch.Follow(r.Events, watch.Filter{Topic: table.TopicHosts}, 2*api.MaxHosts)
	defer changes.Close()
	for {
		// A missed removal leaves an idle connection and instances that expire: every request checks the host again.
		events, _, err := changes.Next(ctx)
		if err != nil {
			return
		}
		for _, e := range events {
			_, err := platform.ReadHost(ctx, &r.Deps, replica.Stale, string(e.Key))
			if errs.Has(err, errs.NotFound) {
				removed(string(e.Key))
			}
		}
	}
}

// Wake makes the stream of a host, or of all hosts if it is empty, call its feeds.
func (r *Registry) Wake(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if host == "" {
		for _, streams := range r.byHost {
			for _, s := range streams {
				s.wake.Notify()
			}
		}
	}
	for _, s := range r.byHost[host] {
		s.wake.Notify()
	}
}

// Send queues a message for a host. It returns false if the host has no stream here, or does not read it.
func (r *Registry) Send(host string, a *api.Assignment) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	streams := r.byHost[host]
	if len(streams) == 0 {
		return false
	}
	select {
	case streams[len(streams)-1].direct <- a:
		return true
	default:
		return false
	}
}

// Connected returns the hosts that have a stream on this node.
func (r *Registry) Connected() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.byHost))
}

// maxStreamsPerHost bounds what one host can make a node hold. The oldest stream makes room.
const maxStreamsPerHost = 4

func (r *Registry) watch(ctx context.Context, hello *api.Hello) (operation.Source[api.Assignment], error) {
	// Without this stream, an agent keeps its apps as they are.
	if err := wire.RequireSupportedClient(ctx, "serve as an agent"); err != nil {
		return nil, err
	}

	// After a linearizable read this node is not behind what another node has sent the agent.
	host, err := r.caller(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	if facts := table.Facts(hello.Facts); facts != host.Facts {
		if err := r.Submit(platform.AsNode(ctx), table.KindFacts, &table.NewFacts{Host: host.Ref(), Facts: facts}); err != nil {
			return nil, err
		}
	}
	if err := r.noteAlive(ctx, host); err != nil {
		return nil, err
	}

	s := &stream{
		registry: r,
		opened:   ctx,
		host:     host.Name,
		wake:     leader.NewSignal(),
		direct:   make(chan *api.Assignment, 16),
		replaced: make(chan struct{}),
	}
	for _, open := range r.feeds {
		s.feeds = append(s.feeds, open())
	}
	s.wake.Notify()

	r.mu.Lock()
	defer r.mu.Unlock()
	if streams := r.byHost[s.host]; len(streams) == maxStreamsPerHost {
		close(streams[0].replaced)
		r.byHost[s.host] = streams[1:]
	}
	r.byHost[s.host] = append(r.byHost[s.host], s)
	return s, nil
}

// stream is the assignments of one connection.
type stream struct {
	registry *Registry
	opened   context.Context // has the host's principal
	host     string
	feeds    []Feed
	settings api.AgentSettings // as last sent
	wake     leader.Signal
	direct   chan *api.Assignment
	replaced chan struct{}
}

// Next waits until there is something to send.
func (s *stream) Next(ctx context.Context) (*api.Assignment, error) {
	for {
		select {
		case <-ctx.Done():
			return nil, errs.From(ctx.Err())
		case <-s.replaced:
			return nil, errs.New(errs.Conflict, "host %q has opened %d newer streams", s.host, maxStreamsPerHost)
		case next := <-s.direct:
			return next, nil
		case <-s.wake:
		}

		next, err := s.collect()
		if err != nil {
			return nil, err
		}
		if next.Settings != nil || len(next.Tasks) > 0 || next.Apps != nil || next.Lineage != nil {
			s.wake.Notify() // a feed may have more
			return next, nil
		}
	}
}

func (s *stream) collect() (*api.Assignment, error) {
	r, next := s.registry, &api.Assignment{}
	return next, ReadAsCaller(s.opened, &r.Deps, replica.Stale, func(view *state.View, host *table.Host) error {
		settings := api.AgentSettings{
			Area: host.Area, Maintenance: host.Maintenance,
			HeartbeatInterval: operation.Duration(r.cfg.HeartbeatInterval), MetricsInterval: operation.Duration(r.cfg.MetricsInterval),
		}
		if settings != s.settings {
			s.settings, next.Settings = settings, &settings
		}
		for _, feed := range s.feeds {
			if err := feed(s.opened, view, host, next); err != nil {
				return err
			}
		}
		return nil
	})
}

// Close unregisters the stream.
func (s *stream) Close() {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byHost[s.host] = slices.DeleteFunc(r.byHost[s.host], func(other *stream) bool { return other == s })
	if len(r.byHost[s.host]) == 0 {
		delete(r.byHost, s.host)
	}
}
