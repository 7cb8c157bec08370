package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"log/slog"
	"math/big"
	"sync"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// LocalOptions configure ID generation in this process. Zero values select the defaults.
type LocalOptions struct {
	Clock  clock.Clock  // default: the system clock
	Logger *slog.Logger // default: the client's logger
}

// WorkerLease generates time-based IDs (id128, snowflake, uuidv7, ulid) in this process, with worker
// numbers leased from the cluster.
//
// While IDs are generated, the lease and its durable high-water time are extended in the background. No
// ID has a timestamp past that time, so a crash, a paused process or a clock jump cannot cause
// duplicates. Without a server, generation continues for a few seconds, until the high-water time, and
// then fails with the code no_leader.
//
// Close releases the worker numbers. Otherwise they expire after numgen.worker_ttl.
type WorkerLease struct {
	g      Numgen
	opts   LocalOptions
	holder string

	mu      sync.Mutex
	workers map[uint]*idgen.Worker // by width of the worker number in bits
	gens    map[uint32]*LocalGenerator
	closed  bool
}

// LocalGenerator generates the IDs of one generator in this process.
type LocalGenerator struct {
	kind    idgen.Kind
	worker  *idgen.Worker
	stream  *idgen.Stream
	segment *idgen.SegmentSource
}

func (o *LocalOptions) setDefaults(c *Client) {
	o.Clock = cmp.Or(o.Clock, clock.System())
	o.Logger = cmp.Or(o.Logger, c.cfg.Logger)
}

// newHolder returns a name of 128 random bits, which identifies this process to the server as the holder
// of a worker number or a block of IDs.
func newHolder() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// LeaseWorker returns a WorkerLease. It acquires a worker number when the first ID is generated.
func (g Numgen) LeaseWorker(opts LocalOptions) *WorkerLease {
	opts.setDefaults(g.c)
	return &WorkerLease{g: g, opts: opts, holder: newHolder(), workers: map[uint]*idgen.Worker{}, gens: map[uint32]*LocalGenerator{}}
}

func (g Numgen) fetchLeaseTerms(ctx context.Context, name string) (*api.LeaseTerms, idgen.Kind, error) {
	terms, err := Call(ctx, g.c, &api.GetLeaseTerms, &api.DeleteRequest{Name: name})
	if err != nil {
		return nil, 0, err
	}
	kind, ok := idgen.ParseKind(terms.Generator.Kind)
	if !ok {
		return nil, 0, errs.New(errs.VersionTooOld, "generator %s is of kind %s, which this client does not support", name, terms.Generator.Kind)
	}
	if terms.Created {
		g.c.cfg.OnNewGenerator(name, terms.Generator.Kind)
	}
	return terms, kind, nil
}

// Generator returns the local generator with this name. Repeated calls return the same one.
func (l *WorkerLease) Generator(ctx context.Context, name string) (*LocalGenerator, error) {
	terms, kind, err := l.g.fetchLeaseTerms(ctx, name)
	if err != nil {
		return nil, err
	}
	if !kind.Timed() {
		return nil, errs.Invalid("name", name, "a generator of kind id128, snowflake, uuidv7 or ulid; this one is of kind "+kind.String())
	}

	layout, err := terms.Generator.Options.Layout(kind, terms.Generator.Element)
	if err != nil {
		return nil, err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errs.New(errs.ShuttingDown, "the worker lease is closed")
	}
	if lg := l.gens[terms.Generator.Element]; lg != nil {
		return lg, nil
	}

	w := l.workers[layout.WorkerWidth()]
	if w == nil {
		from, to := idgen.WorkerRange(layout.WorkerWidth())
		w = idgen.NewWorker(idgen.WorkerConfig{
			Holder: l.holder, Ephemeral: true, Min: from, Max: to, MaxNumbers: min(terms.Workers, to-from),
			Limits:  idgen.Limits{MaxDrift: terms.MaxDrift, MaxAhead: terms.MaxAhead},
			Reserve: terms.Reserve, TTL: terms.TTL, Idle: terms.Idle, Timeout: l.g.c.cfg.Timeout,
			Clock: l.opts.Clock, Logger: l.opts.Logger,
		}, remoteWorkers{l.g})
		l.workers[layout.WorkerWidth()] = w
	}

	lg := &LocalGenerator{kind: kind, worker: w, stream: w.Stream(layout)}
	l.gens[terms.Generator.Element] = lg
	return lg, nil
}

// Grants returns the current leases: worker numbers, fencing tokens and high-water times.
func (l *WorkerLease) Grants() []idgen.Grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []idgen.Grant
	for _, w := range l.workers {
		if g, ok := w.Grant(); ok {
			out = append(out, g)
		}
	}
	return out
}

// Close stops local generation and releases the worker numbers.
func (l *WorkerLease) Close(ctx context.Context) error {
	l.mu.Lock()
	l.closed = true
	workers := l.workers
	l.mu.Unlock()
	var closeErrs []error
	for _, w := range workers {
		if err := w.Close(ctx); err != nil && !errs.Has(err, errs.StaleToken) {
			closeErrs = append(closeErrs, err)
		}
	}
	return errors.Join(closeErrs...)
}

// LeaseSegment returns a local generator that issues the numbers of a segment generator from blocks
// leased from the cluster. Close it to return the unused numbers.
func (g Numgen) LeaseSegment(ctx context.Context, name string, opts LocalOptions) (*LocalGenerator, error) {
	opts.setDefaults(g.c)
	terms, kind, err := g.fetchLeaseTerms(ctx, name)
	if err != nil {
		return nil, err
	}
	if kind != idgen.Segment {
		return nil, errs.Invalid("name", name, "a generator of kind segment; this one is of kind "+kind.String())
	}
	o := terms.Generator.Options
	nonce, _ := rand.Int(rand.Reader, big.NewInt(1<<62)) // never fails
	return &LocalGenerator{kind: kind, segment: idgen.NewSegment(idgen.SegmentConfig{
		MinStep: uint64(o.MinStep), MaxStep: uint64(o.MaxStep), Refill: terms.Refill, Timeout: g.c.cfg.Timeout,
		Clock: opts.Clock, Logger: opts.Logger,
	}, remoteBlocks{g: g, name: name, element: terms.Generator.Element, holder: newHolder()}, nonce.Uint64()|1)}, nil
}

// Kind returns the kind of the generator's IDs.
func (l *LocalGenerator) Kind() idgen.Kind { return l.kind }

// Append generates n IDs and appends them to dst, 8 or 16 bytes each. Use Kind().Next to split them. This
// is the fastest way to generate IDs.
func (l *LocalGenerator) Append(ctx context.Context, dst []byte, n int) ([]byte, error) {
	if n < 1 {
		return dst, errs.Invalid("count", n, "1 or more")
	}
	if l.segment != nil {
		return l.segment.Append(ctx, dst, n)
	}
	return l.worker.Append(ctx, l.stream, dst, n)
}

// IDs generates n increasing IDs.
func (l *LocalGenerator) IDs(ctx context.Context, n int) ([]string, error) {
	packed, err := l.Append(ctx, nil, n)
	if err != nil {
		return nil, err
	}
	return l.kind.Texts(packed, n), nil
}

// Next generates one ID.
func (l *LocalGenerator) Next(ctx context.Context) (string, error) {
	var buf [16]byte
	packed, err := l.Append(ctx, buf[:0], 1)
	if err != nil {
		return "", err
	}
	return string(l.kind.AppendText(make([]byte, 0, l.kind.TextSize()), packed)), nil
}

// Close returns the unused numbers of a leased segment to the cluster. For a generator of a WorkerLease
// it does nothing; close the lease instead.
func (l *LocalGenerator) Close(ctx context.Context) error {
	if l.segment == nil {
		return nil
	}
	if err := l.segment.Close(ctx); err != nil && !errs.Has(err, errs.StaleToken) && !errs.Has(err, errs.NotFound) {
		return err
	}
	return nil
}

// remoteWorkers leases worker numbers over the client port.
type remoteWorkers struct{ g Numgen }

func (r remoteWorkers) Acquire(ctx context.Context, req idgen.AcquireRequest) (idgen.Grant, error) {
	return value(Call(ctx, r.g.c, &api.AcquireWorker, &req))
}

func (r remoteWorkers) Extend(ctx context.Context, req idgen.ExtendRequest) (idgen.Grant, error) {
	return value(Call(ctx, r.g.c, &api.ExtendWorker, &req))
}

func (r remoteWorkers) Release(ctx context.Context, req idgen.ReleaseRequest) error {
	_, err := Call(ctx, r.g.c, &api.ReleaseWorker, &req)
	return err
}

// remoteBlocks leases the blocks of one segment generator.
type remoteBlocks struct {
	g       Numgen
	name    string
	element uint32
	holder  string
}

func (r remoteBlocks) Lease(ctx context.Context, step, nonce, after uint64) (idgen.Block, error) {
	return value(Call(ctx, r.g.c, &api.LeaseSegment,
		&api.LeaseSegmentRequest{Name: r.name, Element: r.element, Holder: r.holder, Step: step, Nonce: nonce, After: after}))
}

func (r remoteBlocks) Return(ctx context.Context, unused []idgen.Block, nonce uint64) error {
	_, err := Call(ctx, r.g.c, &api.ReturnSegment,
		&api.ReturnSegmentRequest{Name: r.name, Element: r.element, Holder: r.holder, Nonce: nonce, Blocks: unused})
	return err
}

// value dereferences the result of Call. It returns the zero value if err is not nil.
func value[T any](v *T, err error) (T, error) {
	if err != nil {
		var zero T
		return zero, err
	}
	return *v, nil
}
