package idgen

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"nekoq/services/errs"
)

// Layout is the bit layout of a time-based generator's IDs.
type Layout struct {
	Kind    Kind
	Element uint32 // id128 only: the generator's unique number

	// Snowflake only: the epoch in Unix milliseconds, and the widths of the fields.
	Epoch                          int64
	TimeBits, WorkerBits, SlotBits uint
}

// DefaultSnowflake returns the layout with 41 time bits, 10 worker bits, 12 slot bits and NekoQ's epoch.
func DefaultSnowflake() Layout {
	return Layout{Kind: Snowflake, Epoch: EpochMS, TimeBits: 41, WorkerBits: 10, SlotBits: 12}
}

// Limits of a snowflake's field widths. The widths must also add up to at most 63 bits, so that an ID is
// a positive int64.
const (
	MinTimeBits   = 32 // 49 days
	MaxTimeBits   = 48
	MaxWorkerBits = 16
	MinSlotBits   = 1
	MaxSlotBits   = 22
)

// Check validates the field widths and the epoch of a snowflake layout. now is in Unix milliseconds.
func (l Layout) Check(now int64) error {
	if l.Kind != Snowflake {
		return nil
	}
	switch {
	case l.TimeBits < MinTimeBits || l.TimeBits > MaxTimeBits:
		return errs.Invalid("time_bits", l.TimeBits, "32 to 48")
	case l.WorkerBits > MaxWorkerBits:
		return errs.Invalid("worker_bits", l.WorkerBits, "0 to 16")
	case l.SlotBits < MinSlotBits || l.SlotBits > MaxSlotBits:
		return errs.Invalid("sequence_bits", l.SlotBits, "1 to 22")
	case l.TimeBits+l.WorkerBits+l.SlotBits > 63:
		return errs.Invalid("time_bits", l.TimeBits, "a sum of time_bits, worker_bits and sequence_bits of at most 63")
	case l.Epoch < 0 || l.Epoch >= now:
		return errs.Invalid("epoch", time.UnixMilli(l.Epoch).UTC().Format(time.RFC3339), "a time in the past, not before 1970")
	case l.lastMS() <= now:
		day := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
		return errs.Invalid("time_bits", l.TimeBits,
			"more time bits or a later epoch, because these bits of milliseconds from "+day(l.Epoch)+" have run out since "+day(l.lastMS()))
	}
	return nil
}

// WorkerWidth returns the width of the worker number in bits.
func (l Layout) WorkerWidth() uint {
	if l.Kind == Snowflake {
		return l.WorkerBits
	}
	return WideWorkerBits
}

// sharesStream reports whether all generators of this kind use the same Stream of a Worker (see Worker.Stream).
func (l Layout) sharesStream() bool { return l.Kind == UUIDv7 || l.Kind == ULID }

// slotsPerMS returns how many IDs one worker number yields per millisecond.
func (l Layout) slotsPerMS() uint64 {
	switch l.Kind {
	case Snowflake:
		return 1 << l.SlotBits
	case UUIDv7:
		return 1 << uuidCounterBits
	case ULID:
		return 1 << ulidCounterBits
	}
	return 1 << 32
}

// spreadSlots limits the slot at which a millisecond starts, and so the number of shards that IDs spread over.
const spreadSlots = 1 << 16

// firstSlot returns the slot for the first of n IDs in a millisecond that the clock has begun. It is random, or
// IDs that are taken one at a time would all end in zeros, and fall into one shard. It leaves room for the n IDs.
//
// A millisecond that a stream enters because the previous one is full starts at 0, so a burst keeps its rate.
func (l Layout) firstSlot(n int) uint64 {
	endsInSlot := l.Kind == Snowflake || l.Kind == ID128 // the others end in random bits
	if !endsInSlot || uint64(n) >= l.slotsPerMS() {
		return 0
	}
	return rand.Uint64N(min(l.slotsPerMS()-uint64(n)+1, spreadSlots))
}

// firstMS returns the earliest timestamp that the layout supports, in Unix ms. It is one millisecond
// after the epoch, so that no ID is zero.
func (l Layout) firstMS() int64 {
	switch l.Kind {
	case Snowflake:
		return l.Epoch + 1
	case ID128:
		return EpochMS + 1
	}
	return 1
}

// lastMS returns the latest timestamp that the layout supports, in Unix ms.
func (l Layout) lastMS() int64 {
	switch l.Kind {
	case Snowflake:
		return l.Epoch + 1<<l.TimeBits - 1
	case ID128:
		return EpochMS + 1<<48 - 1
	}
	return 1<<48 - 1
}

const (
	uuidCounterBits = 22
	ulidCounterBits = 24
)

// Span is a run of N consecutive slots claimed from a Stream, starting at Slot in the millisecond MS.
// Each millisecond has Slots*len(Workers) slots, ordered by worker number.
type Span struct {
	MS      int64 // Unix ms
	Slot    uint64
	N       int
	Workers []uint16
	Slots   uint64 // per worker number and millisecond
}

// Append appends the span's IDs to dst in order, as 8 or 16 big-endian bytes each. rnd supplies the
// random bits of uuidv7 and ulid.
func (l Layout) Append(dst []byte, s Span, rnd *rand.ChaCha8) []byte {
	switch l.Kind {
	case Snowflake:
		return l.appendSnowflake(dst, s)
	case UUIDv7, ULID:
		return l.appendRandom(dst, s, rnd)
	}
	return l.append128(dst, s)
}

// grow extends dst by n bytes, and returns the extended slice and its last n bytes.
func grow(dst []byte, n int) ([]byte, []byte) {
	if cap(dst)-len(dst) < n {
		dst = append(make([]byte, 0, len(dst)+n), dst...)
	}
	return dst[:len(dst)+n], dst[len(dst) : len(dst)+n]
}

// nextRun removes and returns the span's leading slots that share a millisecond and a worker number.
func (s *Span) nextRun() (ms int64, worker uint16, first uint64, n int) {
	perMS := s.Slots * uint64(len(s.Workers))
	if s.Slot == perMS {
		s.MS++
		s.Slot = 0
	}
	w := s.Slot / s.Slots
	first = s.Slot - w*s.Slots
	n = int(min(uint64(s.N), s.Slots-first))
	ms, worker = s.MS, s.Workers[w]
	s.Slot += uint64(n)
	s.N -= n
	return ms, worker, first, n
}

func (l Layout) appendSnowflake(dst []byte, s Span) []byte {
	dst, out := grow(dst, 8*s.N)
	for s.N > 0 {
		ms, worker, first, n := s.nextRun()
		id := uint64(ms-l.Epoch)<<(l.WorkerBits+l.SlotBits) | uint64(worker)<<l.SlotBits | first
		for range n {
			binary.BigEndian.PutUint64(out, id)
			out = out[8:]
			id++
		}
	}
	return dst
}

func (l Layout) append128(dst []byte, s Span) []byte {
	dst, out := grow(dst, 16*s.N)
	for s.N > 0 {
		ms, worker, first, n := s.nextRun()
		hi := uint64(ms-EpochMS)<<16 | uint64(worker)
		lo := uint64(l.Element)<<32 | first
		for range n {
			binary.BigEndian.PutUint64(out, hi)
			binary.BigEndian.PutUint64(out[8:16], lo)
			out = out[16:]
			lo++
		}
	}
	return dst
}

// appendRandom appends uuidv7 or ulid IDs. They consist of 48 bits of Unix ms, a counter that makes them
// increase, the worker number that makes them unique, and random bits.
//
//	uuidv7: ms 48 | version 4 | counter 12 | variant 2 | counter 10 | worker 16 | random 36
//	ulid:   ms 48 | counter 24 | worker 16 | random 40
//
// The counter is RFC 9562's fixed-length dedicated counter (section 6.2, method 1).
func (l Layout) appendRandom(dst []byte, s Span, rnd *rand.ChaCha8) []byte {
	dst, out := grow(dst, 16*s.N)
	for s.N > 0 {
		ms, worker, first, n := s.nextRun()
		for c := first; c < first+uint64(n); c++ {
			var hi, lo uint64
			if l.Kind == UUIDv7 {
				hi = uint64(ms)<<16 | 0x7000 | c>>10
				lo = 1<<63 | (c&0x3ff)<<52 | uint64(worker)<<36 | rnd.Uint64()>>28
			} else {
				hi = uint64(ms)<<16 | c>>8
				lo = c<<56 | uint64(worker)<<40 | rnd.Uint64()>>24
			}
			binary.BigEndian.PutUint64(out, hi)
			binary.BigEndian.PutUint64(out[8:16], lo)
			out = out[16:]
		}
	}
	return dst
}
