// Package naming is discovery: which instances a service has, where they are and how they are.
//
// Ephemeral instances stand in the memory of each node (internal/registry) and live by the
// heartbeats of their clients. Every node registers, answers and removes, whatever is alive.
// Definitions of services, operators' decisions and persistent instances are replicated through
// the log (internal/table). An answer is made of both, and kept until one of them changes.
//
// A Service is safe for concurrent use. What it answers is shared by all callers and must not be
// changed. The composition, the doors of discovery and other services' tests import it.
package naming

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/naming/api"
	"nekoq/naming/internal/mesh"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// Register declares the tables and commands of discovery.
func Register(reg *state.Registry) { table.Register(reg) }

// Deps are what a Service is wired to.
type Deps struct {
	NodeID  string
	Replica replica.Replica
	Events  watch.Source
	// Levels gives an area and those above it up to the root, as this node knows the tree; nil
	// for an unknown one. AreaTopic is the topic of its changes.
	Levels    func(area string) []string
	AreaTopic watch.Topic
	// Folder is where a file keeps the instances that nobody registers again.
	Folder string
	Disk   *disk.Account // nil has no limit
	// Peers are the other nodes of a cluster, and PeerCalls is what they may call here. Nil is a
	// LocalSwitch.
	Peers     Peers
	PeerCalls *wire.Mux
	Auth      auth.Authorizer       // nil allows everything
	Hosts     Hosts                 // nil if no caller has a host key
	Outgoing  *outgoing.Guard       // which addresses checks may ask; nil has the usual rules
	Clock     clock.Clock           // nil is the system's
	Logger    *slog.Logger          // nil discards
	Metrics   prometheus.Registerer // nil is none
}

// Peers are the other nodes of a cluster.
type Peers = mesh.Peers

// Service is discovery on one node.
type Service struct {
	deps     Deps
	clock    clock.Clock
	log      *slog.Logger
	cfg      atomic.Pointer[Config]
	registry *registry.Registry
	mesh     *mesh.Mesh // nil in a LocalSwitch

	changes     atomic.Uint64 // that queries can see
	kept        atomic.Int64  // bytes of answers
	watchers    atomic.Int64
	floor       atomic.Uint64 // the greatest index of answers that were let go
	notices     notices
	list        serviceList
	subscribers subscribers
	ttls        ttlTimers

	protected prometheus.Counter
	ends      ends

	held     map[string]*registry.Name // services with persistent instances; of the follower
	followed progress

	ctx  context.Context // ends the loops and those who wait
	end  context.CancelFunc
	wait sync.WaitGroup
}

// New makes the service. It is called before the replica starts.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}
	if d.Clock == nil {
		d.Clock = clock.System()
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}

	s := &Service{deps: d, clock: d.Clock, log: d.Logger.With("component", "naming"), held: map[string]*registry.Name{}}
	s.cfg.Store(&cfg)
	s.protected = prometheus.NewCounter(prometheus.CounterOpts{Name: "nekoq_naming_protected_total", Help: "Responses served from a service's last good list."})
	s.notices.init()
	s.list.init()
	s.subscribers.init()
	s.ttls.of, s.ttls.started = map[checkKey]*ttlTimer{}, d.Clock.Now()
	s.ctx, s.end = context.WithCancel(context.Background())
	s.registry = registry.New(registry.Options{
		Node: d.NodeID, Run: rand.Uint64(), Now: d.Clock.Now, Ring: cfg.ChangesKept, Past: cfg.History, EndsKept: cfg.EndsKept,
		Kept: func() any { return &answers{} }, Changed: s.changed,
	})
	if d.Peers != nil {
		s.mesh = mesh.New(mesh.Options{
			Registry: s.registry, Peers: d.Peers, Clock: d.Clock, Logger: s.log, ReadyAfter: cfg.ReadyAfter, LostAfter: cfg.LostAfter, EndsKept: cfg.EndsKept,
		})
		s.mesh.Serve(d.PeerCalls)
		d.PeerCalls.Unary(methodSubscribers, "naming.subscribers_here", s.serveSubscribers)
		d.PeerCalls.Unary(methodReportAges, "naming.report_ages", s.serveReportAges)
	}
	s.registerMetrics(d.Metrics)
	d.Replica.OnLeader("naming edits", s.sweepEdits)
	if d.Hosts != nil {
		d.Replica.OnLeader("naming orphans", s.sweepOrphans)
	}
	return s, nil
}

// SetConfig takes other settings over while the service runs. Only those with the tag live may
// differ from the present ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Start begins to follow the replicated state and to look who is late.
func (s *Service) Start(context.Context) error {
	fromDisk, known := s.readDisk()
	changes := watch.Follow(s.deps.Events, watch.Filter{Topic: table.Topic}, 0)
	areas := watch.Follow(s.deps.Events, watch.Filter{Topic: s.deps.AreaTopic}, 0)
	s.wait.Go(func() { s.followState(changes) })
	s.wait.Go(func() { s.followAreas(areas) })
	s.wait.Go(s.sweep)
	s.wait.Go(s.notify)
	s.wait.Go(s.runChecks)
	s.wait.Go(s.expireTTLs)
	s.wait.Go(func() { s.writeDisk(fromDisk != nil, known) })
	if s.mesh != nil {
		s.wait.Go(func() { s.mesh.Run(s.ctx, fromDisk) })
	}
	return nil
}

// Drain ends the loops and those who wait for changes.
func (s *Service) Drain(context.Context) error {
	s.end()
	s.wait.Wait()
	return nil
}

// Operations gives what discovery can do, for the doors.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Register.Do(s.Register), api.Heartbeat.Do(s.Heartbeat), api.Deregister.Do(s.Deregister), api.DeregisterClient.Do(s.DeregisterClient), api.Report.Do(s.Report),
		api.Query.Do(s.Query), api.Watch.Open(s.Watch), api.QueryMany.Do(s.QueryMany), api.List.Do(s.List), api.WatchList.Open(s.WatchList),
		api.GetTargets.Do(s.Targets), api.GetHistory.Do(s.History), api.ListSubscribers.Do(s.ListSubscribers),
		api.SetService.Do(s.SetService), api.DeleteService.Do(s.DeleteService), api.SetEdit.Do(s.SetEdit), api.DeleteEdit.Do(s.DeleteEdit),
	}
}

// Ready tells whether this node answers queries. It needs no leader.
func (s *Service) Ready(context.Context) error {
	if s.mesh == nil {
		return nil
	}
	return s.mesh.Ready()
}

// directory is the replicated state as this node has it.
func (s *Service) directory() *table.Directory {
	return s.deps.Replica.Current(table.IndexName).(*table.Directory)
}

// levels gives the areas that answer for one, the nearest first. An area that was deleted
// answers for itself.
func (s *Service) levels(area string, exact bool) []string {
	if area == rootArea || exact {
		return []string{area}
	}
	if levels := s.deps.Levels(area); levels != nil {
		return levels
	}
	return []string{area}
}

const rootArea = "default"

// followState says to readers that the replicated state has changed.
func (s *Service) followState(changes *watch.Follower) {
	defer changes.Close()
	s.holdPersistent()

	for {
		events, missed, err := changes.Next(s.ctx)
		if err != nil {
			return
		}

		if missed {
			revision := s.deps.Events.Dispatched()
			s.holdPersistent()
			s.registry.TouchAll()
			s.followed.advance(revision)
			continue
		}

		s.holdPersistent()
		for i := range events {
			area, lower, _ := strings.Cut(string(events[i].Key), "\x00")
			if moved, ok := events[i].Data.(table.Moved); ok {
				s.registry.Remember(area, lower, moved.ID, moved.Status, "by "+moved.Actor)
			}
			s.registry.Touch(lower)
		}
		s.followed.advance(events[len(events)-1].Revision)
	}
}

// holdPersistent keeps services in the registry that only have persistent instances, so that
// their answers are kept and followed like those of others.
func (s *Service) holdPersistent() {
	wanted := map[string]bool{}
	s.directory().AllInstances(func(_, lower string, _ *table.Instance) { wanted[lower] = true })
	for lower := range wanted {
		if s.held[lower] == nil {
			s.held[lower] = s.registry.Hold(lower)
		}
	}
	for lower, name := range s.held {
		if !wanted[lower] {
			s.registry.Release(name)
			delete(s.held, lower)
		}
	}
}

// followAreas lets all answers be made anew when the tree of areas has changed.
func (s *Service) followAreas(changes *watch.Follower) {
	defer changes.Close()
	for {
		if _, _, err := changes.Next(s.ctx); err != nil {
			return
		}
		s.registry.TouchAll()
	}
}

// sweep does once a second what time brings.
func (s *Service) sweep() {
	ticker := s.clock.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C():
		}
		s.registry.Sweep(s.others())
		for _, lower := range s.ends.take(s.clock.Now()) {
			s.registry.Touch(lower)
		}
		s.trimAnswers()
		s.subscribers.sweep(s.clock.Now())
	}
}

// others is what the registry asks about what it does not know itself.
func (s *Service) others() registry.Others {
	o := registry.Others{
		Silent: func(string) time.Duration { return 0 }, LostAfter: s.cfg.Load().LostAfter, Takes: func(uint64) bool { return true },
	}
	if s.mesh != nil {
		o = s.mesh.Others()
	}
	o.Logged = func(area, lower, id string) bool { return s.directory().Instance(area, lower, id) != nil }
	return o
}

// tooMany refuses what would go over a setting.
func tooMany(code errs.Code, what, setting string, limit int) error {
	return errs.New(code, "too many %s: the limit is %s = %d", what, setting, limit).With(errs.Detail{Field: setting, Limit: itoa(limit)})
}
