package idgen

import (
	crand "crypto/rand"
	"math/rand/v2"
	"sync"
	"time"

	"nekoq/services/errs"
)

// Stream assigns timestamps and slots to the IDs of one generator on one holder. It is a logical clock:
// if the wall clock stalls or steps back, the stream uses the remaining slots of its last millisecond and
// then moves on to later ones. Its time goes back only when the Worker switches worker numbers after a
// step of more than MaxDrift.
//
// The holder is the node or client that leases the worker numbers. Its [Grant] allows timestamps after a
// lower bound, the floor, and up to a high-water time. A slot numbers the IDs within one millisecond.
type Stream struct {
	layout      Layout
	multiWorker bool // may use several worker numbers per millisecond

	mu            sync.Mutex
	last          int64  // timestamp of the last ID, Unix ms
	slot          uint64 // next slot in the millisecond last
	wall          int64  // highest clock reading or grant floor seen so far
	grant         *grant // the grant that last and slot belong to
	minGeneration uint64 // grants of older generations are rejected
	rnd           *rand.ChaCha8
	// A retired stream generates no more IDs, even for a caller that still has a grant.
	retired bool
}

// NewStream returns a stream for the layout.
func NewStream(l Layout) *Stream {
	s := &Stream{layout: l, multiWorker: l.Kind == Snowflake}
	if l.sharesStream() {
		var seed [32]byte
		_, _ = crand.Read(seed[:]) // never fails: crypto/rand crashes the program instead
		s.rnd = rand.NewChaCha8(seed)
	}
	return s
}

// Layout returns the layout of the stream's IDs.
func (s *Stream) Layout() Layout { return s.layout }

// claimResult is the outcome of Stream.claim.
type claimResult int

const (
	claimed     claimResult = iota
	needGrant               // there is no usable grant, or its high-water time is too early
	tooFast                 // logical time would be more than MaxAhead ahead of the clock
	clockBehind             // the clock is more than MaxDrift behind
	tooEarly                // the clock is before the layout's first timestamp
	exhausted               // the layout's time bits are used up
)

// claim takes n slots under the grant g and appends their IDs to dst. It changes nothing unless the
// result is claimed. For tooFast, d is how long to wait; for clockBehind, it is how far the clock is
// behind.
func (s *Stream) claim(dst []byte, g *grant, now int64, n int, lim Limits) (out []byte, result claimResult, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g == nil || s.retired || g.generation < s.minGeneration {
		return dst, needGrant, 0
	}

	workers := g.numbers
	if !s.multiWorker {
		workers = workers[:1]
	}
	perWorker := s.layout.slotsPerMS()
	perMS := perWorker * uint64(len(workers))

	last, slot := s.last, s.slot
	if s.grant != g && (s.grant == nil || s.grant.generation != g.generation) {
		last, slot = max(last, g.floor), perMS // mark the millisecond full, so the next ID is later
	}

	wall := max(s.wall, now, g.floor)
	if back := wall - now; back > lim.MaxDrift.Milliseconds() {
		return dst, clockBehind, time.Duration(back) * time.Millisecond
	}

	if now > last {
		last, slot = now, s.layout.firstSlot(n)
	} else if slot >= perMS {
		last, slot = last+1, 0
	}
	if first := s.layout.firstMS(); last < first {
		return dst, tooEarly, 0
	}

	end := last + int64((slot+uint64(n)-1)/perMS)
	switch {
	case end > s.layout.lastMS():
		return dst, exhausted, 0
	case end-wall > lim.MaxAhead.Milliseconds():
		return dst, tooFast, time.Duration(end-now)*time.Millisecond - lim.MaxAhead
	case end > g.high:
		return dst, needGrant, 0
	}

	dst = s.layout.Append(dst, Span{MS: last, Slot: slot, N: n, Workers: workers, Slots: perWorker}, s.rnd)
	s.grant, s.wall = g, wall
	s.last, s.slot = end, (slot+uint64(n)-1)%perMS+1
	return dst, claimed, 0
}

// chunkSize returns how many of n IDs to claim at once. A claim spans at most half of MaxAhead, so that
// it can always succeed after a wait.
func (s *Stream) chunkSize(n int, lim Limits) int {
	limit := s.layout.slotsPerMS() * uint64(max(lim.MaxAhead.Milliseconds()/2, 1))
	return int(min(uint64(n), limit))
}

// logicalTime returns the time from which the next IDs are generated: the latest of now, the last ID's
// timestamp and the floor of g, which may be nil.
func (s *Stream) logicalTime(g *grant, now int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	now = max(now, s.last)
	if g != nil {
		now = max(now, g.floor)
	}
	return now
}

// restart resets the stream's time if it is after latest. The stream then accepts only grants of the
// given generation or newer, because the worker numbers of older grants may already have been used with
// the timestamps that now repeat.
func (s *Stream) restart(generation uint64, latest int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last > latest {
		s.minGeneration, s.last, s.slot, s.wall, s.grant = generation, 0, 0, 0, nil
	}
}

// retire stops the stream and returns the timestamp of its last ID in Unix ms, or 0 if there is none.
func (s *Stream) retire() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = true
	return s.last
}

// Limits bounds the difference between a stream's logical time and the clock.
type Limits struct {
	// MaxDrift is how far the clock may step back before IDs can no longer be generated under the current
	// worker number.
	MaxDrift time.Duration
	// MaxAhead is how far demand may push logical time ahead of the clock.
	MaxAhead time.Duration
}

func clockMovedBack(back, limit time.Duration) error {
	return errs.New(errs.ClockMovedBack,
		"the clock is %s behind the time of the last generated ID, more than numgen.max_clock_drift = %s; ID generation resumes when it has caught up",
		back, limit).
		With(errs.Detail{Field: "numgen.max_clock_drift", Value: back.String(), Limit: limit.String()})
}
