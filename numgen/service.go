// Package numgen is the ID service. It provides named generators of seven kinds, from 128-bit IDs
// generated in memory to gapless sequences. A generator is created by [Service.Create] or on first use.
//
// The service manages the generators and the leases of worker numbers and segments. Time-based IDs are
// unique because the node or client that holds a worker number never exceeds its committed high-water
// time, and the next holder starts after that time. The algorithms are in numgen/idgen, and the
// replicated state is in numgen/internal/table.
//
// A Service is safe for concurrent use. Leases are acquired on first use, renewed in the background while
// they are in use, and released by [Service.Stop]. The package imports no listener.
package numgen

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Replica is the part of the replicated state's API that numgen uses.
type Replica interface {
	replica.Proposer
	replica.Viewer
	NodeID() string
}

// Deps holds the dependencies of a Service. Logger and Metrics may be nil.
type Deps struct {
	Replica Replica
	Events  watch.Source
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer
	Auth    auth.Authorizer // nil gives the leases of clients no owner
	Peers   Peers           // may be nil for a single node

	// UploadsBackups says that the node has a backup URL, where later restores find its counters.
	UploadsBackups bool
}

// Register declares numgen's tables and commands. Every node calls it, even if it does not serve IDs.
func Register(reg *state.Registry) { table.Register(reg) }

// Service manages generators and issues their IDs.
type Service struct {
	cfg     atomic.Pointer[Config]
	replica Replica
	events  watch.Source
	auth    auth.Authorizer
	peers   Peers
	clock   clock.Clock
	log     *slog.Logger
	metrics *metrics

	uploadsBackups bool

	mu      sync.RWMutex
	handles map[string]*handle
	workers map[uint]*idgen.Worker // by width of the worker number in bits
	stopped bool

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Service. Call Start before using it.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, problems[0]
	}
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	s := &Service{
		replica: d.Replica, events: d.Events, auth: d.Auth, peers: d.Peers, clock: d.Clock, log: d.Logger, uploadsBackups: d.UploadsBackups,
		handles: make(map[string]*handle), workers: make(map[uint]*idgen.Worker),
	}
	s.cfg.Store(&cfg)
	m, err := newMetrics(d.Metrics, s)
	if err != nil {
		return nil, err
	}
	s.metrics = m
	return s, nil
}

// SetConfig replaces the settings of a running service. Only fields tagged live may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Start begins to watch for changes of generators.
func (s *Service) Start(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	changes := watch.Follow(s.events, watch.Filter{Topic: watch.TopicNumgen}, 0)
	s.wg.Go(func() { s.watchGenerators(ctx, changes) })
	return nil
}

// releaseTimeout limits Stop. It is shorter than the time that a node allows a service to drain.
const releaseTimeout = 10 * time.Second

// Stop ends ID generation and releases leases and unused numbers, so that a graceful shutdown leaves no
// gap. The replica must still be running.
//
// Without a quorum, as on the last node of a cluster to stop, it gives up after releaseTimeout. That is
// not an error: the leases expire, as they do after a crash.
func (s *Service) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()

	if s.cancel != nil {
		s.cancel()
	}
	s.wg.Wait()

	s.mu.Lock()
	s.stopped = true
	handles, workers := s.handles, s.workers
	s.handles, s.workers = map[string]*handle{}, map[uint]*idgen.Worker{}
	s.mu.Unlock()

	var firstErr error
	recordErr := func(what string, err error) {
		// There is nothing to release if the lease was superseded or the generator deleted.
		if err == nil || errs.Has(err, errs.StaleToken) || errs.Has(err, errs.NotFound) {
			return
		}
		s.log.Warn(what+" could not be released", "err", err)
		transient := errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown)
		if firstErr == nil && !transient {
			firstErr = err
		}
	}

	var closing sync.WaitGroup
	var errMu sync.Mutex
	for name, h := range handles {
		if h.segment == nil {
			continue
		}
		closing.Go(func() {
			err := h.segment.Close(ctx)
			errMu.Lock()
			defer errMu.Unlock()
			recordErr("the segment of "+name, err)
		})
	}
	closing.Wait()

	for _, w := range workers {
		recordErr("a worker lease", w.Close(ctx))
	}
	return firstErr
}

// watchGenerators keeps the handles in sync with the replicated generators.
func (s *Service) watchGenerators(ctx context.Context, changes *watch.Follower) {
	defer changes.Close()
	for {
		events, missed, err := changes.Next(ctx)
		if err != nil {
			return
		}

		if missed {
			if err := s.resync(ctx); err != nil {
				s.log.Warn("cannot synchronise the generators with the state", "err", err)
			}
		}
		for _, e := range events {
			if ev, ok := e.Data.(table.Event); ok {
				s.applyEvent(ev)
			}
		}
	}
}

// applyEvent updates or discards the handle of the generator that ev describes.
func (s *Service) applyEvent(ev table.Event) {
	s.mu.Lock()
	h := s.handles[ev.Generator.Name]
	// Discard a handle only once its element is deleted. A second handle for the same element would not
	// know which IDs were already generated.
	switch {
	case h == nil:
	case ev.Deleted && h.element == ev.Generator.Element, ev.Generator.Element > h.element:
		delete(s.handles, ev.Generator.Name)
		s.mu.Unlock()
		h.discard()
		return
	case ev.Generator.Element == h.element:
		h.update(toAPIGenerator(ev.Generator))
		h.skipTo(ev.Floor)
	}
	s.mu.Unlock()
}

// resync reconciles all handles with the state after events were missed.
func (s *Service) resync(ctx context.Context) error {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer v.Release()

	// Discard the handles of generators that were deleted or recreated.
	var obsolete []*handle
	var kept []string
	s.mu.Lock()
	for name, h := range s.handles {
		g, ok, err := table.Get(v, name)
		if err != nil {
			s.mu.Unlock()
			return err
		}
		if ok && g.Element == h.element {
			h.update(toAPIGenerator(g))
			kept = append(kept, name)
			continue
		}
		delete(s.handles, name)
		obsolete = append(obsolete, h)
	}
	s.mu.Unlock()
	for _, h := range obsolete {
		h.discard()
	}

	for _, name := range kept {
		if err := s.dropBlocks(v, name); err != nil {
			return err
		}
	}
	return nil
}
