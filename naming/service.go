// Package naming implements service discovery: the instances of each service, their addresses and their health.
//
// Ephemeral instances are stored in the memory of every node (internal/registry), and are kept alive by
// their clients' heartbeats. Any node can register, query and remove them without a quorum. Service
// definitions, operators' overrides ("edits") and persistent instances are replicated through the log
// (internal/table). A query response combines both sources, and is cached until either changes.
//
// Service names are case-insensitive; a variable named lower holds one in lower case.
package naming

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/clustertime"
	"nekoq/internal/leader"
	"nekoq/internal/share"
	"nekoq/naming/api"
	"nekoq/naming/internal/check"
	"nekoq/naming/internal/mesh"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// Register declares the tables and commands of discovery.
func Register(reg *state.Registry) { table.Register(reg) }

// Deps are the dependencies of a Service.
type Deps struct {
	NodeID  string
	Replica replica.Replica
	Events  watch.Source
	// Levels returns an area and its ancestors up to the root, or nil if this node does not know the
	// area. AreaTopic is the topic of changes to the area tree.
	Levels    func(area string) []string
	AreaTopic watch.Topic
	// Folder is the directory in which the instances without heartbeats are saved.
	Folder string
	Disk   *disk.Account // nil has no limit
	// Peers is the transport to the other nodes, and PeerCalls receives their calls. Both are nil in
	// LocalSwitch mode.
	Peers     Peers
	PeerCalls *wire.Mux
	// WasRemoved reports whether a node was removed from the cluster. It may be nil.
	WasRemoved func(node string) bool
	// IsReadReplica reports whether a node is a read replica. It may be nil.
	IsReadReplica func(node string) bool
	// IsNewCluster reports that no client can have registered before this start. It may be nil.
	IsNewCluster func() bool
	Auth         auth.Authorizer       // nil allows everything
	Keys         *seal.Keyring         // encrypts the secrets of checks; nil has no key
	Hosts        Hosts                 // nil if no caller has a host key
	Outgoing     *outgoing.Guard       // restricts the targets of checks; nil applies the default rules
	Clock        clock.Clock           // nil selects the system clock
	Logger       *slog.Logger          // nil discards
	Metrics      prometheus.Registerer // nil disables metrics
}

// Peers is the transport to the other nodes of a cluster.
type Peers = mesh.Peers

// Service runs discovery on one node. It is safe for concurrent use. Its responses are shared between
// callers and must not be modified.
type Service struct {
	deps     Deps
	clock    clock.Clock
	log      *slog.Logger
	cfg      atomic.Pointer[Config]
	registry *registry.Registry
	mesh     *mesh.Mesh  // nil in LocalSwitch mode
	leaving  atomic.Bool // HandOver has begun

	catalog *catalog
	cache   *queryCache
	list    *serviceList
	sealer  *checkSealer
	ttls    *ttlTimers
	checks  *checkScheduler
	saver   *instanceSaver

	instanceLimit *instanceLimit
	clients       *clientMemory

	changes     atomic.Uint64 // counts the changes that queries can see
	watchers    share.Counter // open watches, by user
	notifyQueue notifyQueue
	subscribers subscribers
	followers   instanceFollowers

	pinned   map[string]*registry.Name // services with persistent instances; used only by followState
	followed progress

	ctx    context.Context // canceled by Drain
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns the service and registers its leader loops. It must be called before the replica starts,
// because a loop that is added during a term does not run until the next one.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	d.Clock = cmp.Or(d.Clock, clock.System())
	d.Keys = cmp.Or(d.Keys, seal.NewKeyring())
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	if d.WasRemoved == nil {
		d.WasRemoved = func(string) bool { return false }
	}

	s := &Service{deps: d, clock: d.Clock, log: d.Logger.With("component", "naming"), pinned: map[string]*registry.Name{}}
	s.cfg.Store(&cfg)
	s.notifyQueue.added = leader.NewSignal()
	s.subscribers.byKey = map[subscriberKey]*subscriber{}
	s.ctx, s.cancel = context.WithCancel(context.Background())

	s.initStores()
	s.initQueries()
	s.initChecks()

	if s.mesh != nil {
		s.mesh.Serve(d.PeerCalls)
		d.PeerCalls.Unary(methodSubscribers, "naming.subscribers_here", s.serveSubscribers)
		d.PeerCalls.Unary(methodReportAges, "naming.report_ages", s.ttls.serveReportAges)
	}
	s.registerMetrics(d.Metrics)
	d.Replica.OnLeader("naming edits", s.sweepOverrides)
	if d.Hosts != nil {
		d.Replica.OnLeader("naming orphans", s.sweepOrphans)
	}
	return s, nil
}

// maxTombstoneBytes holds about 12,000 removed services, or 80,000 removed instances.
const maxTombstoneBytes = 8 << 20

// initStores creates the registry, the parts that save and replicate it, and the catalog.
func (s *Service) initStores() {
	cfg := s.cfg.Load()
	s.registry = registry.New(registry.Options{
		Node:               s.deps.NodeID,
		Run:                rand.Uint64(),
		Now:                s.clock.Now,
		ChangeLogSize:      cfg.ChangesKept,
		HistorySize:        cfg.History,
		TombstoneRetention: cfg.EndsKept,
		MaxTombstoneBytes:  maxTombstoneBytes,
		NewCache:           func() any { return &responseCache{} },
		Changed:            s.onRegistryChange,
		InstanceChanged:    s.followers.notify,
	})
	s.saver = &instanceSaver{
		node:               s.deps.NodeID,
		clustered:          s.deps.Peers != nil,
		tombstoneRetention: cfg.EndsKept,
		registry:           s.registry,
		dir:                s.deps.Folder,
		disk:               s.deps.Disk,
		clock:              s.clock,
		log:                s.log,
	}

	if s.deps.Peers != nil {
		hasUnsavedAgain := s.saver.loadUnsavedSum()
		isRestored := func() bool {
			knowsMembers := len(s.deps.Peers.Others()) > 0 || s.deps.Replica.IsLeader()
			return knowsMembers && hasUnsavedAgain()
		}
		s.mesh = mesh.New(mesh.Options{
			Registry:           s.registry,
			Peers:              s.deps.Peers,
			Clock:              clustertime.Machine(s.clock),
			Logger:             s.log,
			ReadyAfter:         cfg.ReadyAfter,
			IsNewCluster:       s.deps.IsNewCluster,
			IsRestored:         isRestored,
			IsReadReplica:      s.deps.IsReadReplica,
			LostAfter:          cfg.LostAfter,
			TombstoneRetention: cfg.EndsKept,
		})
	}

	s.catalog = &catalog{registry: s.registry, mesh: s.mesh, replica: s.deps.Replica}
	s.clients = &clientMemory{registry: s.registry}
	s.instanceLimit = &instanceLimit{catalog: s.catalog, config: s.cfg.Load, topArea: s.topArea, reserved: map[string]int64{}}
}

// initQueries creates the parts that serve reads from the catalog.
func (s *Service) initQueries() {
	indexes := &indexGenerator{}
	s.list = newServiceList(s.catalog, indexes, &s.changes)
	s.cache = &queryCache{
		catalog:   s.catalog,
		indexes:   indexes,
		levels:    s.deps.Levels,
		config:    s.cfg.Load,
		clock:     s.clock,
		log:       s.log,
		protected: newProtectedCounter(),
	}
}

// initChecks creates the parts that run health checks and store their results in the catalog.
func (s *Service) initChecks() {
	s.sealer = &checkSealer{keys: s.deps.Keys, auth: s.deps.Auth, version: s.clusterVersion}

	s.ttls = &ttlTimers{
		node:       s.deps.NodeID,
		catalog:    s.catalog,
		peers:      s.deps.Peers,
		wasRemoved: s.deps.WasRemoved,
		clock:      s.clock,
		started:    s.clock.Now(),
		byCheck:    map[checkKey]*ttlTimer{},
	}

	s.checks = &checkScheduler{
		node:        s.deps.NodeID,
		clustered:   s.mesh != nil,
		clusterView: s.clusterView,
		catalog:     s.catalog,
		sealer:      s.sealer,
		ttls:        s.ttls,
		runner:      check.New(s.deps.Outgoing),
		clock:       s.clock,
		topArea:     s.topArea,
		maxWorkers:  int64(s.cfg.Load().CheckWorkers),
		workerFreed: leader.NewSignal(),
		tasks:       map[checkKey]*checkTask{},
	}
}

// SetConfig replaces the settings at run time. Only fields with the tag "live" may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Start loads the saved instances and starts the background loops.
func (s *Service) Start(context.Context) error {
	deferredMerge, lastComplete := s.saver.load()
	changes := watch.Follow(s.deps.Events, watch.Filter{Topic: table.Topic}, 0)
	areas := watch.Follow(s.deps.Events, watch.Filter{Topic: s.deps.AreaTopic}, 0)
	s.wg.Go(func() { s.followState(changes) })
	s.wg.Go(func() { s.followAreas(areas) })
	s.wg.Go(s.sweepLoop)
	s.wg.Go(func() { trimLoop(s.ctx, s.cache, &s.subscribers) })
	s.wg.Go(s.notifyLoop)
	s.wg.Go(func() { s.checks.run(s.ctx) })
	s.wg.Go(func() { s.ttls.run(s.ctx) })
	s.wg.Go(func() { s.saver.run(s.ctx, s.catalog.ready, deferredMerge != nil, lastComplete) })
	if s.mesh != nil {
		s.wg.Go(func() { s.mesh.Run(s.ctx, deferredMerge) })
	}
	return nil
}

// Drain stops the background loops and ends all watches.
func (s *Service) Drain(context.Context) error {
	s.cancel()
	s.wg.Wait()
	return nil
}

// Operations returns the operations for the listeners to serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Register.Do(s.Register), api.Heartbeat.Do(s.Heartbeat), api.Deregister.Do(s.Deregister),
		api.DeregisterClient.Do(s.DeregisterClient), api.Report.Do(s.Report),
		api.Query.Do(s.Query), api.Watch.Open(s.Watch), api.QueryMany.Do(s.QueryMany), api.List.Do(s.List), api.WatchList.Open(s.WatchList),
		api.GetTargets.Do(s.Targets), api.GetHistory.Do(s.History), api.ListSubscribers.Do(s.ListSubscribers),
		api.SetService.Do(s.SetService), api.DeleteService.Do(s.DeleteService), api.SetEdit.Do(s.SetEdit), api.DeleteEdit.Do(s.DeleteEdit),
	}
}

// Ready returns nil if this node serves queries. It needs no leader.
func (s *Service) Ready(context.Context) error { return s.catalog.ready() }

// HandOver is for a node that is being removed. It ends the confirmation of ephemeral instances, and returns
// once another node has acknowledged all earlier ones.
func (s *Service) HandOver(ctx context.Context) error {
	if s.mesh == nil {
		return nil
	}
	s.leaving.Store(true)
	return s.mesh.HandOver(ctx)
}

const rootArea = "default"

// followState invalidates cached responses and wakes watchers when the replicated state changes.
func (s *Service) followState(changes *watch.Follower) {
	defer changes.Close()
	s.pinPersistent()

	for {
		events, missed, err := changes.Next(s.ctx)
		if err != nil {
			return
		}

		if missed {
			revision := s.deps.Events.Dispatched()
			s.pinPersistent()
			s.registry.TouchAll()
			s.followers.notifyAll()
			s.followed.advance(revision)
			continue
		}

		for i := range events {
			area, lower, _ := strings.Cut(string(events[i].Key), "\x00")
			if moved, ok := events[i].Data.(table.InstanceEvent); ok {
				s.registry.AddHistoryEvent(area, lower, moved.ID, moved.Status, "by "+moved.Actor)
				s.followers.notify(area, lower, moved.ID)
			} else {
				s.followers.notifyAll() // a definition can give its check to every instance
			}
			s.pin(lower)
			s.registry.Touch(lower)
		}
		s.followed.advance(events[len(events)-1].Revision)
	}
}

// pinPersistent keeps the services with persistent instances in the registry, so that their responses are
// cached and can be watched even without ephemeral instances.
func (s *Service) pinPersistent() {
	for lower := range s.pinned {
		s.pin(lower)
	}
	for _, lower := range s.catalog.directory().Names() {
		s.pin(lower)
	}
}

// pin is pinPersistent for one service.
func (s *Service) pin(lower string) {
	rows, name := s.catalog.directory().Rows(lower), s.pinned[lower]
	switch wanted := rows != nil && rows.Instances > 0; {
	case wanted && name == nil:
		s.pinned[lower] = s.registry.Hold(lower)
	case !wanted && name != nil:
		s.registry.Release(name)
		delete(s.pinned, lower)
	}
}

// followAreas invalidates all cached responses when the area tree changes.
func (s *Service) followAreas(changes *watch.Follower) {
	defer changes.Close()
	for {
		if _, _, err := changes.Next(s.ctx); err != nil {
			return
		}
		s.registry.TouchAll()
	}
}

// sweepLoop applies timeouts and the cache's size limit once a second.
func (s *Service) sweepLoop() {
	leader.Every(s.ctx, s.clock, time.Second, func() {
		s.registry.Sweep(s.clusterView())
		s.cache.expireProtections()
		s.cache.evict()
	})
}

// clusterView returns the liveness of the peers and a lookup of persistent instances, as the registry needs them.
func (s *Service) clusterView() registry.ClusterView {
	o := registry.ClusterView{
		Silent: func(string) time.Duration { return 0 }, LostAfter: s.cfg.Load().LostAfter, Owns: func(uint64) bool { return true },
	}
	if s.mesh != nil {
		o = s.mesh.Others()
	}
	o.Removed = s.deps.WasRemoved
	o.IsPersistent = func(area, lower, id string) bool { return s.catalog.directory().Instance(area, lower, id) != nil }
	o.IsProtected = func(area, lower string) bool { return hasProtection(s.catalog.directory().Service(area, lower)) }
	return o
}
