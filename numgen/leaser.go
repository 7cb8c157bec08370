package numgen

import (
	"context"
	"math"
	"strings"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// actorFunc returns the context for a lease command, and so selects on whose behalf the command is submitted.
type actorFunc func(ctx context.Context) context.Context

// asNode submits a command as the node, even if a caller's request triggered it. That leaves the request
// ID for the command that produces the caller's result.
func asNode(ctx context.Context) context.Context { return replica.AsNode(ctx, "numgen") }

// asCaller submits a command as the caller. It is for the leases of clients.
func asCaller(ctx context.Context) context.Context { return ctx }

// workerLeaser implements idgen.WorkerLeaser by submitting commands.
type workerLeaser struct {
	replica   replica.Proposer
	withActor actorFunc
}

func (l workerLeaser) Acquire(ctx context.Context, req idgen.AcquireRequest) (idgen.Grant, error) {
	g, _, err := replica.SubmitFor[table.Grant](l.withActor(ctx), l.replica, table.KindAcquireWorker, (*table.AcquireWorker)(&req))
	return idgen.Grant(g), err
}

func (l workerLeaser) Extend(ctx context.Context, req idgen.ExtendRequest) (idgen.Grant, error) {
	g, _, err := replica.SubmitFor[table.Grant](l.withActor(ctx), l.replica, table.KindExtendWorker, (*table.ExtendWorker)(&req))
	return idgen.Grant(g), err
}

func (l workerLeaser) Release(ctx context.Context, req idgen.ReleaseRequest) error {
	_, err := replica.Submit(l.withActor(ctx), l.replica, table.KindReleaseWorker, record.Encode((*table.ReleaseWorker)(&req)))
	return err
}

// blockLeaser implements idgen.BlockLeaser for one generator and one holder, the node or client that
// leases the blocks.
type blockLeaser struct {
	replica   replica.Proposer
	withActor actorFunc
	element   uint32
	holder    string
	ephemeral bool
}

func (l *blockLeaser) Lease(ctx context.Context, step, nonce, after uint64) (idgen.Block, error) {
	b, _, err := replica.SubmitFor[table.Block](l.withActor(ctx), l.replica, table.KindLeaseSegment, &table.LeaseSegment{
		Element: l.element, Holder: l.holder, Ephemeral: l.ephemeral, Step: step, Nonce: nonce, After: after,
	})
	return idgen.Block(b), err
}

func (l *blockLeaser) Return(ctx context.Context, unused []idgen.Block, nonce uint64) error {
	p := table.ReturnSegment{Element: l.element, Holder: l.holder, Ephemeral: l.ephemeral, Nonce: nonce}
	for _, b := range unused {
		p.Blocks = append(p.Blocks, table.Block(b))
	}
	_, err := replica.Submit(l.withActor(ctx), l.replica, table.KindReturnSegment, record.Encode(&p))
	return err
}

// clientHolderPrefix separates the holder names of clients from those of nodes.
const clientHolderPrefix = "client:"

// clientHolderName validates a client's holder name and returns it with its prefix and its owner. It
// fails if client leases are disabled.
func (s *Service) clientHolderName(ctx context.Context, holder string) (string, error) {
	if !s.cfg.Load().ClientLeases {
		return "", errs.New(errs.Forbidden, "client leases are disabled (numgen.client_leases = false)")
	}
	if err := api.CheckName("holder", holder); err != nil {
		return "", err
	}

	holder = clientHolderPrefix + strings.TrimPrefix(holder, clientHolderPrefix)
	if auth.AllowsAll(s.auth) {
		return holder, nil
	}
	return holder + table.OwnerSeparator + auth.FromContext(ctx).Name, nil
}

// Terms returns the generator and the settings that a client needs to generate IDs locally. Like Append,
// it may create the generator on first use.
func (s *Service) Terms(ctx context.Context, name string) (*api.LeaseTerms, error) {
	if !s.cfg.Load().ClientLeases {
		return nil, errs.New(errs.Forbidden, "client leases are disabled (numgen.client_leases = false)")
	}
	h, created, err := s.findOrCreate(ctx, name)
	if err != nil {
		return nil, err
	}
	return &api.LeaseTerms{
		Generator: *h.gen.Load(), Created: created, Reserve: s.cfg.Load().WorkerReserve,
		TTL: s.cfg.Load().WorkerTTL, MaxDrift: s.cfg.Load().MaxClockDrift,
		MaxAhead: s.cfg.Load().MaxAhead, Idle: s.cfg.Load().WorkerIdle,
		Refill: s.cfg.Load().SegmentRefill, Workers: s.cfg.Load().SnowflakeWorkers,
	}, nil
}

// AcquireWorker leases a worker number to a client. The server's settings override the requested TTL and
// drift, and cap the reserve.
func (s *Service) AcquireWorker(ctx context.Context, req idgen.AcquireRequest) (*idgen.Grant, error) {
	holder, err := s.clientHolderName(ctx, req.Holder)
	if err != nil {
		return nil, err
	}
	req.Holder, req.Ephemeral, req.TTL = holder, true, s.cfg.Load().WorkerTTL
	req.ReserveMS, req.DriftMS = min(req.ReserveMS,
		(s.cfg.Load().WorkerReserve+s.cfg.Load().MaxAhead).Milliseconds()), s.cfg.Load().MaxClockDrift.Milliseconds()
	g, err := workerLeaser{s.replica, asCaller}.Acquire(ctx, req)
	return &g, err
}

// ExtendWorker advances a client's high-water time.
func (s *Service) ExtendWorker(ctx context.Context, req idgen.ExtendRequest) (*idgen.Grant, error) {
	holder, err := s.clientHolderName(ctx, req.Holder)
	if err != nil {
		return nil, err
	}
	req.Holder, req.Ephemeral, req.TTL = holder, true, s.cfg.Load().WorkerTTL
	req.ReserveMS = min(req.ReserveMS, (s.cfg.Load().WorkerReserve + s.cfg.Load().MaxAhead).Milliseconds())
	req.Count = min(req.Count, s.cfg.Load().SnowflakeWorkers)
	g, err := workerLeaser{s.replica, asCaller}.Extend(ctx, req)
	return &g, err
}

// ReleaseWorker releases a client's worker numbers. They keep their high-water time, because the request
// does not prove that it comes from the process that generates the IDs.
func (s *Service) ReleaseWorker(ctx context.Context, req idgen.ReleaseRequest) error {
	v, _, err := s.replica.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	holder, err := table.ClientWithToken(v, req.Token)
	v.Release()
	if err != nil {
		return err
	}

	name, user, owned := strings.Cut(strings.TrimPrefix(holder, clientHolderPrefix), table.OwnerSeparator)
	if owned && user != auth.FromContext(ctx).Name {
		needs := api.AcquireWorker.Needs(&idgen.AcquireRequest{Holder: name})
		needs[0].Action = auth.Admin
		if err := auth.Require(ctx, s.auth, needs); err != nil {
			return err
		}
	}

	req.LastMS = math.MaxInt64
	return workerLeaser{s.replica, asCaller}.Release(ctx, req)
}

// LeaseSegment leases a block to a client.
func (s *Service) LeaseSegment(ctx context.Context, req api.LeaseSegmentRequest) (*idgen.Block, error) {
	l, h, err := s.clientBlockLeaser(ctx, req.Holder, req.Name, req.Element)
	if err != nil {
		return nil, err
	}
	o := h.gen.Load().Options
	if limit := uint64(max(o.MaxStep, int64(s.cfg.Load().MaxBatch))); req.Step < 1 || req.Step > limit {
		return nil, errs.Invalid("step", req.Step, "1 to "+utoa(limit)+" (the generator's max_step)")
	}
	b, err := l.Lease(ctx, req.Step, req.Nonce, req.After)
	return &b, err
}

// ReturnSegment releases a client's unused numbers.
func (s *Service) ReturnSegment(ctx context.Context, req api.ReturnSegmentRequest) error {
	l, _, err := s.clientBlockLeaser(ctx, req.Holder, req.Name, req.Element)
	if err != nil {
		return err
	}
	return l.Return(ctx, req.Blocks, req.Nonce)
}

// clientBlockLeaser returns a client's leaser for a segment generator, and the generator's handle. A non-zero
// element must match, which detects a generator that was deleted and recreated.
func (s *Service) clientBlockLeaser(ctx context.Context, holder, name string, element uint32) (*blockLeaser, *handle, error) {
	holder, err := s.clientHolderName(ctx, holder)
	if err != nil {
		return nil, nil, err
	}
	h, err := s.findHandle(ctx, name)
	if err != nil {
		return nil, nil, err
	}

	if h.kind != idgen.Segment {
		return nil, nil, errs.Invalid("name", name, "a generator of kind segment; this one is of kind "+h.kind.String())
	}
	if element != 0 && element != h.element {
		return nil, nil, errs.New(errs.NotFound, "generator %s with element %d has been deleted; a new generator has the same name", name, element)
	}
	return &blockLeaser{replica: s.replica, withActor: asCaller, element: h.element, holder: holder, ephemeral: true}, h, nil
}
