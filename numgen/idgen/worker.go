package idgen

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Grant allows its holder to generate IDs with the given worker numbers and with timestamps after Floor
// and up to High, the high-water time. The holder is the node or client that leased the numbers.
type Grant struct {
	Numbers []uint16 `json:"numbers"` // ascending
	// Token is the store revision of the acquisition: the fencing token.
	Token uint64 `json:"token,string"`
	Floor int64  `json:"floor_ms,string"` // Unix ms
	High  int64  `json:"high_ms,string"`  // Unix ms, durable
}

// AcquireRequest requests a worker number in [Min, Max).
type AcquireRequest struct {
	Holder string `json:"holder" maxBytes:"1024"`
	// Ephemeral means that the holder's name is never reused, so no history is kept for it.
	Ephemeral bool          `json:"ephemeral"`
	Min       int           `json:"min"`
	Max       int           `json:"max"`
	NowMS     int64         `json:"now_ms,string"`     // the holder's clock, Unix ms
	ReserveMS int64         `json:"reserve_ms,string"` // how far ahead to set the high-water time
	DriftMS   int64         `json:"drift_ms,string"`   // how far ahead of NowMS a usable floor may be
	TTL       time.Duration `json:"ttl_ns,string"`
}

// ExtendRequest advances the high-water time. It also adds free worker numbers, if there are any, until
// the holder has Count.
type ExtendRequest struct {
	Holder    string        `json:"holder" maxBytes:"1024"`
	Ephemeral bool          `json:"ephemeral"`
	Numbers   []uint16      `json:"numbers" maxCount:"65536"`
	Token     uint64        `json:"token,string"`
	Min       int           `json:"min"`
	Max       int           `json:"max"`
	Count     int           `json:"count"`
	NowMS     int64         `json:"now_ms,string"`
	ReserveMS int64         `json:"reserve_ms,string"`
	TTL       time.Duration `json:"ttl_ns,string"`
}

// ReleaseRequest releases worker numbers. LastMS is the timestamp of the last ID generated with them; the
// next holder starts after it.
type ReleaseRequest struct {
	Numbers []uint16 `json:"numbers" maxCount:"65536"`
	Token   uint64   `json:"token,string"`
	LastMS  int64    `json:"last_ms,string"`
}

// WorkerLeaser obtains grants from the replicated state: directly on a server, and through the client
// port in a client. Extend fails with stale_token if the lease has been superseded.
type WorkerLeaser interface {
	Acquire(ctx context.Context, r AcquireRequest) (Grant, error)
	Extend(ctx context.Context, r ExtendRequest) (Grant, error)
	Release(ctx context.Context, r ReleaseRequest) error
}

// WorkerConfig configures a Worker.
type WorkerConfig struct {
	Holder    string
	Ephemeral bool
	Min, Max  int // range [Min, Max) of acceptable worker numbers
	// MaxNumbers limits how many worker numbers the holder acquires under load.
	MaxNumbers int
	Limits
	Reserve time.Duration // how far ahead of the clock the high-water time is kept
	TTL     time.Duration // lifetime of the lease, in replicated time
	Idle    time.Duration // extensions stop after this long without an ID
	Timeout time.Duration // limits each acquisition or renewal
	Clock   clock.Clock
	Logger  *slog.Logger
	// OnGrant is called for each new or extended grant, and OnLost when the lease was superseded. Both may be nil.
	OnGrant func(Grant)
	OnLost  func()
}

// grant is the immutable form of a Grant that streams use. The generation changes with each acquisition
// and when worker numbers are added, which makes every stream continue after the floor. A plain extension
// keeps the generation.
type grant struct {
	generation uint64
	numbers    []uint16
	token      uint64
	floor      int64
	high       int64
	acquiredAt int64 // by the holder's clock, Unix ms
}

// Worker holds a lease of worker numbers, and keeps its durable high-water time ahead of the clock while
// IDs are being generated. No ID has a timestamp after the high-water time, and the next holder starts
// after it, so losing the lease cannot cause duplicates.
type Worker struct {
	cfg    WorkerConfig
	leaser WorkerLeaser

	cur              atomic.Pointer[grant]
	lastUse          atomic.Int64 // Unix ms
	wantNumbers      atomic.Int32 // how many worker numbers to request
	keepAliveRunning atomic.Bool

	renewLock chan struct{} // serializes changes of the grant
	mu        sync.Mutex    // guards the rest of this block
	streams   []*Stream
	closed    bool
	// retiredLast is the latest timestamp that any retired stream used, in Unix ms.
	retiredLast int64
	// minGeneration is the generation passed to the last restartStreams, or 0. New streams inherit it.
	minGeneration uint64

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// NewWorker returns a Worker. It acquires its lease when the first ID is requested.
func NewWorker(cfg WorkerConfig, leaser WorkerLeaser) *Worker {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	w := &Worker{cfg: cfg, leaser: leaser, renewLock: make(chan struct{}, 1)}
	w.wantNumbers.Store(1)
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// Stream returns a stream that is covered by this worker's lease. All uuidv7 generators share one stream,
// and so do all ulid generators: those IDs do not identify their generator, so only a shared counter
// keeps them unique.
func (w *Worker) Stream(l Layout) *Stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.sharesStream() {
		for _, s := range w.streams {
			if s.layout.Kind == l.Kind {
				return s
			}
		}
	}
	s := NewStream(l)
	s.last = w.retiredLast // a recreated generator continues after its predecessor
	s.minGeneration = w.minGeneration
	w.streams = append(w.streams, s)
	return s
}

// Retire stops the stream of a deleted generator. Shared streams are not affected.
func (w *Worker) Retire(s *Stream) {
	if s.layout.sharesStream() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.retiredLast = max(w.retiredLast, s.retire())
	w.streams = slices.DeleteFunc(w.streams, func(o *Stream) bool { return o == s })
}

// Grant returns the current grant. ok is false if there is none.
func (w *Worker) Grant() (g Grant, ok bool) {
	c := w.cur.Load()
	if c == nil {
		return Grant{}, false
	}
	return Grant{Numbers: c.numbers, Token: c.token, Floor: c.floor, High: c.high}, true
}

// Last returns the latest timestamp that any of the worker's streams has used.
func (w *Worker) Last() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.retiredLast
	for _, s := range w.streams {
		last = max(last, s.logicalTime(nil, 0))
	}
	return time.UnixMilli(last)
}

// Append generates n IDs from s and appends them to dst, packed. It may wait for the lease to be renewed
// or, under high load, for the clock to catch up.
func (w *Worker) Append(ctx context.Context, s *Stream, dst []byte, n int) ([]byte, error) {
	start := len(dst)
	for n > 0 {
		chunk := s.chunkSize(n, w.cfg.Limits)
		out, err := w.appendChunk(ctx, s, dst, chunk)
		if err != nil {
			return dst[:start], err
		}
		dst, n = out, n-chunk
	}
	return dst, nil
}

// appendChunk claims n IDs at once. If the claim fails for a reason that a new grant or waiting can fix,
// it does that and retries.
func (w *Worker) appendChunk(ctx context.Context, s *Stream, dst []byte, n int) ([]byte, error) {
	for tries := 0; ; tries++ {
		g := w.cur.Load()
		now := w.cfg.Clock.Now().UnixMilli()
		out, result, d := s.claim(dst, g, now, n, w.cfg.Limits)

		switch result {
		case claimed:
			w.recordUse(now)
			return out, nil
		case clockBehind:
			if tries > 16 || !w.mayRenumber(g, now) {
				return dst, clockMovedBack(d, w.cfg.MaxDrift)
			}
			if err := w.renumber(ctx, g, now); err != nil {
				return dst, err
			}
		case tooEarly:
			return dst, errs.New(errs.ClockMovedBack, "the clock shows %s, but this generator supports only times from %s on; correct the clock",
				time.UnixMilli(now).UTC().Format(time.RFC3339), time.UnixMilli(s.layout.firstMS()).UTC().Format(time.RFC3339))
		case exhausted:
			return dst, errs.New(errs.Exhausted, "the generator's time bits ran out at %s",
				time.UnixMilli(s.layout.lastMS()).UTC().Format(time.RFC3339))
		case tooFast:
			if err := w.scaleOrWait(ctx, s, g, d); err != nil {
				return dst, err
			}
		case needGrant:
			if tries > 16 {
				return dst, errs.New(errs.Unavailable, "the worker lease cannot be extended fast enough: its high-water time stays behind the clock")
			}
			if err := w.renew(ctx, g, s.logicalTime(g, now)); err != nil {
				return dst, err
			}
		}
	}
}

// recordUse records the time of the last use, and starts keepAlive unless it is running.
func (w *Worker) recordUse(now int64) {
	if w.lastUse.Load() != now {
		w.lastUse.Store(now)
	}
	if !w.keepAliveRunning.Load() && w.keepAliveRunning.CompareAndSwap(false, true) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.closed {
			return
		}
		w.wg.Go(w.keepAlive)
	}
}

// scaleOrWait handles a stream that has run too far ahead of the clock. It requests another worker number
// if the stream can use one, and otherwise waits for d.
func (w *Worker) scaleOrWait(ctx context.Context, s *Stream, g *grant, d time.Duration) error {
	if have := len(g.numbers); s.multiWorker && have < w.cfg.MaxNumbers && int(w.wantNumbers.Load()) <= have {
		w.wantNumbers.Store(int32(have + 1))
		if err := w.renew(ctx, g, w.cfg.Clock.Now().UnixMilli()); err != nil {
			return err
		}
		if w.cur.Load() != g {
			return nil
		}
	}

	t := w.cfg.Clock.NewTimer(max(d, time.Millisecond))
	defer t.Stop()
	select {
	case <-t.C():
		return nil
	case <-ctx.Done():
		return errs.New(errs.TooManyRequests,
			"the generator is at its maximum rate of %d IDs per millisecond on this node; the deadline passed while waiting for the clock",
			s.layout.slotsPerMS()*uint64(len(g.numbers))).Wrap(ctx.Err())
	case <-w.ctx.Done():
		return errStopping()
	}
}

// keepAlive extends the high-water time periodically until the worker is idle or closed.
func (w *Worker) keepAlive() {
	defer w.keepAliveRunning.Store(false)

	var failed *grant // so that a lasting failure is logged once
	for sleep.On(w.ctx, w.cfg.Clock, w.cfg.Reserve*2/5) {
		now := w.cfg.Clock.Now().UnixMilli()
		idle := now - w.lastUse.Load()
		if idle > w.cfg.Idle.Milliseconds() {
			return
		}

		if g := w.cur.Load(); g != nil && g.high-now < w.reserveMS()*4/5 {
			if err := w.renew(w.ctx, g, now); err != nil && w.ctx.Err() == nil && g != failed {
				failed = g
				w.cfg.Logger.Warn("cannot extend the worker lease; IDs are generated until its high-water time",
					"holder", w.cfg.Holder, "high_water", time.UnixMilli(g.high).UTC(), "err", err)
			}
		}
	}
}

// renew obtains a grant that is newer than old. It extends the current lease, or acquires a new one if
// there is none or it has been superseded.
func (w *Worker) renew(ctx context.Context, old *grant, now int64) error {
	return w.replaceGrant(ctx, old, func(ctx context.Context) error {
		if old == nil {
			return w.acquire(ctx, now)
		}
		err := w.extend(ctx, old, now)
		if !errs.Has(err, errs.StaleToken) {
			return err
		}

		w.cfg.Logger.Warn("the worker lease was superseded; acquiring a new one", "holder", w.cfg.Holder, "token", old.token)
		w.cur.Store(nil)
		if w.cfg.OnLost != nil {
			w.cfg.OnLost()
		}
		return w.acquire(ctx, now)
	})
}

// renumberBackoffMS is the time between attempts to switch worker numbers when the last attempt found no
// usable number.
const renumberBackoffMS = 10_000

// mayRenumber reports whether switching worker numbers is worth a try. It is not if g was acquired
// recently and its floor was already too far ahead then.
func (w *Worker) mayRenumber(g *grant, now int64) bool {
	since := now - g.acquiredAt
	return g.floor <= g.acquiredAt+w.cfg.MaxDrift.Milliseconds() || since >= renumberBackoffMS || since <= -renumberBackoffMS
}

// renumber acquires another worker number after the clock was set back too far to continue with the current one.
func (w *Worker) renumber(ctx context.Context, old *grant, now int64) error {
	return w.replaceGrant(ctx, old, func(ctx context.Context) error { return w.acquire(ctx, now) })
}

// replaceGrant calls get while holding renewLock, unless another goroutine has already replaced old.
func (w *Worker) replaceGrant(ctx context.Context, old *grant, get func(ctx context.Context) error) error {
	select {
	case w.renewLock <- struct{}{}:
		defer func() { <-w.renewLock }()
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-w.ctx.Done():
		return errStopping()
	}
	if w.cur.Load() != old {
		return nil
	}
	if w.ctx.Err() != nil {
		return errStopping()
	}
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
	defer cancel()
	return explainNoLeader(get(ctx), "the worker lease has reached its high-water time and cannot be extended")
}

func (w *Worker) extend(ctx context.Context, old *grant, now int64) error {
	g, err := w.leaser.Extend(ctx, ExtendRequest{
		Holder: w.cfg.Holder, Ephemeral: w.cfg.Ephemeral, Numbers: old.numbers, Token: old.token,
		Min: w.cfg.Min, Max: w.cfg.Max, Count: max(int(w.wantNumbers.Load()), len(old.numbers)),
		NowMS: now, ReserveMS: w.reserveMS(), TTL: w.cfg.TTL,
	})
	if err != nil {
		return err
	}
	next := *old
	next.numbers, next.token, next.high = g.Numbers, g.Token, g.High
	if len(g.Numbers) != len(old.numbers) {
		next.generation++
		next.floor = max(old.floor, g.Floor)
	}
	w.setGrant(&next)
	return nil
}

func (w *Worker) acquire(ctx context.Context, now int64) error {
	g, err := w.leaser.Acquire(ctx, AcquireRequest{
		Holder: w.cfg.Holder, Ephemeral: w.cfg.Ephemeral, Min: w.cfg.Min, Max: w.cfg.Max,
		NowMS: now, ReserveMS: w.reserveMS(), DriftMS: w.cfg.MaxDrift.Milliseconds(), TTL: w.cfg.TTL,
	})
	if err != nil {
		return err
	}

	if latest := time.UnixMilli(now).Add(w.cfg.MaxDrift); w.Last().After(latest) && g.Floor <= latest.UnixMilli() {
		w.cfg.Logger.Warn("the clock was set back: IDs continue under another worker number at the clock's time, and do not sort after earlier ones",
			"holder", w.cfg.Holder, "back", w.Last().Sub(time.UnixMilli(now)))
		w.restartStreams(g.Token, latest.UnixMilli())
	}
	w.setGrant(&grant{generation: g.Token, numbers: g.Numbers, token: g.Token, floor: g.Floor, high: g.High, acquiredAt: now})
	w.cfg.Logger.Info("worker lease acquired", "holder", w.cfg.Holder, "workers", g.Numbers, "token", g.Token,
		"floor", time.UnixMilli(g.Floor).UTC())
	return nil
}

// restartStreams resets the streams whose time is after latest, for use with a newly acquired grant. That
// is safe because no existing ID with the grant's worker numbers has a timestamp after its floor.
func (w *Worker) restartStreams(generation uint64, latest int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.minGeneration, w.retiredLast = generation, 0
	for _, s := range w.streams {
		s.restart(generation, latest)
	}
}

// reserveMS returns how far ahead to set the high-water time. It includes MaxAhead, because load may push
// timestamps that far ahead of the clock.
func (w *Worker) reserveMS() int64 { return (w.cfg.Reserve + w.cfg.MaxAhead).Milliseconds() }

func (w *Worker) setGrant(g *grant) {
	w.cur.Store(g)
	if w.cfg.OnGrant != nil {
		w.cfg.OnGrant(Grant{Numbers: g.numbers, Token: g.token, Floor: g.floor, High: g.high})
	}
}

// explainNoLeader converts a failure to reach the leader into a NoLeader error that begins with its effect.
func explainNoLeader(err error, effect string) error {
	if err == nil {
		return nil
	}
	e := errs.From(err)
	switch e.Code {
	case errs.NoLeader, errs.OutcomeUnknown, errs.DeadlineExceeded, errs.Unavailable:
		return errs.New(errs.NoLeader, "%s: %s", effect, e.Message).Wrap(err)
	}
	return err
}

// Close stops ID generation and releases the lease. It reports the timestamp of the last ID, so that the
// next holder need not wait for the clock to reach the high-water time.
func (w *Worker) Close(ctx context.Context) error {
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return nil
	}
	w.closed = true
	w.mu.Unlock()

	w.cancel()
	w.wg.Wait()
	select {
	case w.renewLock <- struct{}{}: // never unlocked, which prevents further renewals
	case <-ctx.Done():
		return errs.From(ctx.Err())
	}

	r, held := w.retireAll()
	if !held {
		return nil
	}
	return w.leaser.Release(ctx, r)
}

// retireAll drops the grant, retires all streams and returns the request that releases the lease. held is
// false if there was no grant.
func (w *Worker) retireAll() (r ReleaseRequest, held bool) {
	g := w.cur.Swap(nil)
	if g == nil {
		return r, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.retiredLast
	for _, s := range w.streams {
		last = max(last, s.retire())
	}
	return ReleaseRequest{Numbers: g.numbers, Token: g.token, LastMS: last}, true
}

func errStopping() error { return errs.New(errs.ShuttingDown, "the ID generator is stopping") }
