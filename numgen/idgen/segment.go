package idgen

import (
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"sync"
	"time"

	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Block is a leased range of numbers: Lo <= id < Hi.
type Block struct {
	Lo uint64 `json:"lo,string"`
	Hi uint64 `json:"hi,string"`
	// Token is the store revision of the lease.
	Token uint64 `json:"token,string"`
}

// Len returns the size of the block.
func (b Block) Len() uint64 { return b.Hi - b.Lo }

// BlockLeaser supplies the blocks of a SegmentSource to one node or client, their holder.
//
// Lease returns a block of up to step numbers, all above the holder's earlier blocks. nonce identifies
// the attempt, so that a retry gets the same block. after is the greatest number leased so far. Return
// releases unused numbers; it takes the nonce of the latest lease.
type BlockLeaser interface {
	Lease(ctx context.Context, step, nonce, after uint64) (Block, error)
	Return(ctx context.Context, unused []Block, nonce uint64) error
}

// SegmentConfig configures a SegmentSource. The step is the size of the next block to lease.
type SegmentConfig struct {
	MinStep, MaxStep uint64
	// Refill is the target lifetime of a block. The step doubles if a block is used up sooner, and halves
	// if it lasts more than twice as long.
	Refill  time.Duration
	Timeout time.Duration // limits each refill
	Clock   clock.Clock
	Logger  *slog.Logger
	// OnRefill, if not nil, is called with the size of each leased block.
	OnRefill func(n uint64)
}

// SegmentSource issues increasing 64-bit numbers from leased blocks. When less than half a step remains,
// it leases the next block in the background.
type SegmentSource struct {
	cfg    SegmentConfig
	leaser BlockLeaser

	mu          sync.Mutex
	blocks      []Block // ascending; the first is in use
	remaining   uint64  // count of numbers in blocks
	floor       uint64  // no lower number is issued
	step        uint64
	leasedAt    time.Time // when the newest block was leased
	prefetching bool
	closed      bool

	leaseLock   chan struct{} // serializes leases; guards the next three fields
	nonce       uint64        // incremented after each successful lease
	maxLeased   uint64        // greatest number leased so far
	pendingStep uint64        // step of an unconfirmed lease attempt, or 0
	ctx         context.Context
	cancel      context.CancelFunc
	wg          sync.WaitGroup
}

// NewSegment returns a SegmentSource. nonce identifies its first lease attempt. It should be random,
// because it must differ from the nonces that the holder used before a restart.
func NewSegment(cfg SegmentConfig, leaser BlockLeaser, nonce uint64) *SegmentSource {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &SegmentSource{cfg: cfg, leaser: leaser, step: cfg.MinStep, leaseLock: make(chan struct{}, 1), nonce: nonce}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// SetSteps changes the bounds of the step.
func (s *SegmentSource) SetSteps(minStep, maxStep uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.MinStep, s.cfg.MaxStep = minStep, maxStep
	s.step = min(max(s.step, minStep), maxStep)
}

// SkipTo drops all numbers below floor, also those of a lease that is in flight.
func (s *SegmentSource) SkipTo(floor uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor = max(s.floor, floor)
	s.dropBelowFloor()
}

// dropBelowFloor removes the numbers below s.floor from the blocks. The caller must hold mu.
func (s *SegmentSource) dropBelowFloor() {
	for len(s.blocks) > 0 && s.blocks[0].Lo < s.floor {
		b := &s.blocks[0]
		dropped := min(s.floor, b.Hi) - b.Lo
		b.Lo += dropped
		s.remaining -= dropped
		if b.Len() == 0 {
			s.blocks = s.blocks[1:]
		}
	}
}

// Append appends n increasing numbers to dst, 8 bytes each. If it fails, it consumes no numbers.
func (s *SegmentSource) Append(ctx context.Context, dst []byte, n int) ([]byte, error) {
	for {
		out, ok := s.tryAppend(dst, uint64(n))
		if ok {
			return out, nil
		}
		if err := s.fetch(ctx, uint64(n)); err != nil {
			return dst, err
		}
	}
}

// tryAppend appends n numbers to dst if that many are available, and starts a prefetch when the blocks run low.
func (s *SegmentSource) tryAppend(dst []byte, n uint64) ([]byte, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.remaining < n {
		return dst, false
	}
	dst, out := grow(dst, int(8*n))
	s.remaining -= n

	for n > 0 {
		b := &s.blocks[0]
		k := min(n, b.Len())
		for id := b.Lo; id < b.Lo+k; id++ {
			binary.BigEndian.PutUint64(out, id)
			out = out[8:]
		}
		b.Lo += k
		n -= k
		if b.Len() == 0 {
			s.blocks = append(s.blocks[:0], s.blocks[1:]...)
		}
	}

	if s.remaining < s.step/2 && !s.prefetching {
		s.prefetching = true
		s.wg.Go(s.prefetch)
	}
	return dst, true
}

// prefetch leases the next block in the background. A failure is only logged: an Append that runs out of
// numbers retries the lease and returns its error.
func (s *SegmentSource) prefetch() {
	s.mu.Lock()
	want := s.remaining + 1
	s.mu.Unlock()
	// Do not use s.ctx: cancelling a lease in flight would leave a gap.
	err := s.fetch(context.Background(), want)
	s.mu.Lock()
	s.prefetching = false
	s.mu.Unlock()
	if err != nil && s.ctx.Err() == nil {
		s.cfg.Logger.Warn("cannot lease the next segment; IDs are generated until the current one is used up", "err", err)
	}
}

// fetch leases blocks until n numbers are available or a lease fails.
func (s *SegmentSource) fetch(ctx context.Context, n uint64) error {
	select {
	case s.leaseLock <- struct{}{}:
		defer func() { <-s.leaseLock }()
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-s.ctx.Done():
		return errStopping()
	}

	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	for {
		s.mu.Lock()
		closed, remaining := s.closed, s.remaining
		s.mu.Unlock()
		if closed {
			return errStopping()
		}
		if remaining >= n {
			return nil
		}

		if s.pendingStep == 0 {
			s.pendingStep = s.nextStep(n - remaining)
		}
		b, err := s.leaser.Lease(ctx, s.pendingStep, s.nonce, s.maxLeased)
		if err != nil {
			// The lease may have been committed despite the error. The next attempt uses the same nonce
			// and then gets that block.
			return explainNoLeader(err, "the leased segment is used up and the next one cannot be leased")
		}
		s.addBlock(b)
	}
}

// addBlock records a successful lease. The caller must hold leaseLock.
func (s *SegmentSource) addBlock(b Block) {
	s.pendingStep, s.maxLeased = 0, b.Hi-1
	s.nonce++
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := len(s.blocks); k > 0 && s.blocks[k-1].Hi == b.Lo {
		s.blocks[k-1].Hi = b.Hi
	} else {
		s.blocks = append(s.blocks, b)
	}
	s.remaining += b.Len()
	s.dropBelowFloor()
	s.leasedAt = s.cfg.Clock.Now()
	if s.cfg.OnRefill != nil {
		s.cfg.OnRefill(b.Len())
	}
}

// nextStep adapts the step to how long the latest block lasted, and returns the size to lease, which is
// at least missing.
func (s *SegmentSource) nextStep(missing uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leasedAt.IsZero() {
		switch lasted := s.cfg.Clock.Now().Sub(s.leasedAt); {
		case lasted < s.cfg.Refill:
			s.step *= 2
		case lasted > 2*s.cfg.Refill:
			s.step /= 2
		}
	}
	s.step = min(max(s.step, s.cfg.MinStep), s.cfg.MaxStep)
	return max(s.step, missing)
}

// Close stops the source and returns its unused numbers to the leaser. It first retries an unconfirmed
// lease, so that this block is returned too.
func (s *SegmentSource) Close(ctx context.Context) error {
	s.Discard()
	s.leaseLock <- struct{}{} // waits for a lease in flight
	defer func() { <-s.leaseLock }()
	if s.pendingStep != 0 {
		if b, err := s.leaser.Lease(ctx, s.pendingStep, s.nonce, s.maxLeased); err == nil {
			s.addBlock(b)
		}
	}
	s.mu.Lock()
	unused := s.blocks
	s.blocks, s.remaining = nil, 0
	s.mu.Unlock()
	if len(unused) == 0 {
		return nil
	}
	return s.leaser.Return(ctx, unused, s.nonce-1)
}

// Discard stops the source without returning any numbers. Use it when the generator was deleted.
func (s *SegmentSource) Discard() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.wg.Wait()
}
