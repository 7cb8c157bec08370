package numgen

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync/atomic"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// handle is the in-memory state with which this node issues a generator's IDs. A sequence has neither a
// stream nor a segment, because each request is a command.
type handle struct {
	element    uint32
	kind       idgen.Kind
	underlying idgen.Kind // supplies the numbers; differs from kind only for Format
	layout     idgen.Layout
	template   *idgen.Template
	gen        atomic.Pointer[api.Generator]

	worker  *idgen.Worker // worker and stream are set for time-based kinds
	stream  *idgen.Stream
	segment *idgen.SegmentSource
}

func (h *handle) update(g api.Generator) {
	h.gen.Store(&g)
	if h.segment != nil {
		h.segment.SetSteps(uint64(g.Options.MinStep), uint64(g.Options.MaxStep))
	}
}

// skipTo drops the leased numbers below floor, if the generator is a segment.
func (h *handle) skipTo(floor uint64) {
	if h.segment != nil {
		h.segment.SkipTo(floor)
	}
}

// discard stops the handle of a deleted generator.
func (h *handle) discard() {
	if h.stream != nil {
		h.worker.Retire(h.stream)
	}
	if h.segment != nil {
		h.segment.Discard()
	}
}

// findOrCreate returns the handle of a generator. It creates a missing generator if auto_create is on and
// the request is not a step of a transaction. created is true only for the request that created it. All
// protocols report that, because the name may be a typo.
func (s *Service) findOrCreate(ctx context.Context, name string) (h *handle, created bool, err error) {
	h, err = s.findHandle(ctx, name)
	if !errs.Has(err, errs.NotFound) || !s.cfg.Load().AutoCreate || replica.IsStep(ctx) {
		return h, false, err
	}

	g, created, err := s.Create(replica.Continued(ctx), api.CreateRequest{Name: name})
	if err != nil && !errs.Has(err, errs.AlreadyExists) {
		return nil, false, err
	}
	if created {
		s.log.Info("generator created on first use", "generator", name, "kind", g.Kind)
	}
	h, err = s.findHandle(ctx, name)
	return h, created, err
}

// cachedHandle returns an open handle, or nil. It does not read the state.
func (s *Service) cachedHandle(name string) *handle {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.handles[name]
}

// findHandle returns the handle of an existing generator. It tries the cache, then this node's state, and
// then the state again after catching up with the leader.
func (s *Service) findHandle(ctx context.Context, name string) (*handle, error) {
	if h := s.cachedHandle(name); h != nil {
		return h, nil
	}
	if err := api.CheckName("name", name); err != nil {
		return nil, err
	}
	h, err := s.openHandle(ctx, name)
	if !errs.Has(err, errs.NotFound) {
		return h, err
	}
	v, _, err := s.replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	v.Release() // needed only to catch up with the leader
	return s.openHandle(ctx, name)
}

// openHandle creates and caches a handle from this node's state. It holds s.mu from reading the state
// until the handle is cached, so the event of a deletion that the view missed finds the handle.
func (s *Service) openHandle(ctx context.Context, name string) (*handle, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.handles[name]; h != nil {
		return h, nil
	}
	if s.stopped {
		return nil, errs.New(errs.ShuttingDown, "the ID service is stopping")
	}

	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	g, err := table.GetExisting(v, name)
	if err != nil {
		return nil, err
	}

	h, err := s.newHandle(toAPIGenerator(g))
	if err != nil {
		return nil, err
	}
	s.handles[name] = h
	return h, nil
}

// parseGenerator returns a handle with the layout and the template of g, but no source of numbers.
func parseGenerator(g api.Generator) (*handle, error) {
	kind, _ := idgen.ParseKind(g.Kind)
	h := &handle{element: g.Element, kind: kind, underlying: g.Behind()}
	h.gen.Store(&g)

	var err error
	if h.layout, err = g.Options.Layout(h.underlying, g.Element); err != nil {
		return nil, err
	}
	if kind == idgen.Format {
		if h.template, err = idgen.ParseTemplate(g.Options.Template, g.Options.TimeZone, idgen.Reset(g.Options.Reset)); err != nil {
			return nil, err
		}
	}
	return h, nil
}

func (s *Service) newHandle(g api.Generator) (*handle, error) {
	h, err := parseGenerator(g)
	if err != nil {
		return nil, err
	}

	switch {
	case h.underlying.Timed():
		h.worker = s.workerFor(h.layout.WorkerWidth())
		h.stream = h.worker.Stream(h.layout)
	case h.underlying == idgen.Segment:
		h.segment = idgen.NewSegment(idgen.SegmentConfig{
			MinStep: uint64(g.Options.MinStep), MaxStep: uint64(g.Options.MaxStep), Refill: s.cfg.Load().SegmentRefill,
			Timeout: s.cfg.Load().LeaseTimeout, Clock: s.clock, Logger: s.log.With("generator", g.Name), OnRefill: s.metrics.recordRefill,
		}, &blockLeaser{replica: s.replica, withActor: asNode, element: g.Element, holder: s.holder()}, rand.Uint64()>>1|1)
	}
	return h, nil
}

// holder returns this node's name in leases.
func (s *Service) holder() string { return "node:" + s.replica.NodeID() }

// workerFor returns the Worker that all layouts with width worker bits share, creating it if necessary.
// The caller must hold s.mu.
func (s *Service) workerFor(width uint) *idgen.Worker {
	if w := s.workers[width]; w != nil {
		return w
	}
	from, to := idgen.WorkerRange(width)
	holder := s.holder() + "/" + strconv.Itoa(int(width))
	w := idgen.NewWorker(idgen.WorkerConfig{
		Holder: holder, Min: from, Max: to, MaxNumbers: min(s.cfg.Load().SnowflakeWorkers, to-from),
		Limits:  idgen.Limits{MaxDrift: s.cfg.Load().MaxClockDrift, MaxAhead: s.cfg.Load().MaxAhead},
		Reserve: s.cfg.Load().WorkerReserve, TTL: s.cfg.Load().WorkerTTL, Idle: s.cfg.Load().WorkerIdle, Timeout: s.cfg.Load().LeaseTimeout,
		Clock: s.clock, Logger: s.log, OnLost: s.metrics.leasesLost.Inc,
	}, workerLeaser{s.replica, asNode})
	s.workers[width] = w
	return w
}
