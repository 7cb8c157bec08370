package numgen

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"sync"
	"time"

	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// IDs returns n increasing IDs of a generator as strings.
func (s *Service) IDs(ctx context.Context, name string, n int) ([]string, error) {
	buf := getBuffer()
	defer putBuffer(buf)
	kind, packed, _, err := s.Append(ctx, (*buf)[:0], name, n)
	if err != nil {
		return nil, err
	}
	*buf = packed
	return kind.Texts(packed, n), nil
}

var buffers = sync.Pool{New: func() any { b := make([]byte, 0, 1024); return &b }}

// maxPooledBytes keeps the buffers of very large batches out of the pool.
const maxPooledBytes = 1 << 20

func getBuffer() *[]byte { return buffers.Get().(*[]byte) }

func putBuffer(b *[]byte) {
	if cap(*b) <= maxPooledBytes {
		buffers.Put(b)
	}
}

// Append generates n IDs and appends them to dst, packed. kind determines their encoding, and created
// reports whether this call created the generator.
//
// This is the hot path. While the lease covers the request, it allocates nothing and takes no exclusive
// lock except the generator's.
func (s *Service) Append(ctx context.Context, dst []byte, name string, n int) (kind idgen.Kind, packed []byte, created bool, err error) {
	if err := s.CheckCount(n); err != nil {
		return 0, dst, false, err
	}
	h := s.cachedHandle(name)
	if h == nil {
		if h, created, err = s.findOrCreate(ctx, name); err != nil {
			return 0, dst, false, err
		}
	}

	out, err := s.issue(ctx, h, dst, n)
	if err != nil {
		s.metrics.recordFailure(err)
		return h.kind, dst, created, err
	}
	s.metrics.recordIssued(h.kind, n)
	return h.kind, out, created, nil
}

// MaxBatch returns the current value of numgen.max_batch.
func (s *Service) MaxBatch() int { return s.cfg.Load().MaxBatch }

// CheckCount rejects a count that is not between 1 and max_batch.
func (s *Service) CheckCount(n int) error {
	if n < 1 || n > s.cfg.Load().MaxBatch {
		return BadCount(strconv.Itoa(n), s.cfg.Load().MaxBatch)
	}
	return nil
}

// BadCount returns the error for a count that is not a number from 1 to limit.
func BadCount(value string, limit int) error {
	return errs.Invalid("count", value, "a number from 1 to "+strconv.Itoa(limit)+" (numgen.max_batch)")
}

func (s *Service) issue(ctx context.Context, h *handle, dst []byte, n int) ([]byte, error) {
	if h.template != nil {
		return s.issueFormat(ctx, h, dst, n)
	}
	switch {
	case h.stream != nil:
		return h.worker.Append(ctx, h.stream, dst, n)
	case h.segment != nil:
		return h.segment.Append(ctx, dst, n)
	}
	a, err := s.allocate(ctx, h, n)
	if err != nil {
		return dst, err
	}
	for i := range uint64(n) {
		dst = binary.BigEndian.AppendUint64(dst, a.First+i)
	}
	return dst, nil
}

// allocate allocates n numbers of a sequence. It submits one command with the caller's request ID, so
// that a retry gets the same numbers.
func (s *Service) allocate(ctx context.Context, h *handle, n int) (table.AllocationResult, error) {
	if replica.IsStep(ctx) {
		if err := s.declareResponseSize(ctx, h, n); err != nil {
			return table.AllocationResult{}, err
		}
	}

	a := table.Allocation{Element: h.element, N: uint64(n)}
	if h.template != nil {
		now := s.clock.Now()
		a.AtMS = uint64(max(now.UnixMilli(), 0))
		a.Period, a.PeriodStart = h.periodAt(now)
	}
	res, err := replica.Submit(ctx, s.replica, table.KindAllocate, a.Encode())
	if err != nil {
		return table.AllocationResult{}, err
	}
	return table.DecodeAllocationResult(res.Data)
}

// declareResponseSize declares the expected response size of a transaction step that allocates n numbers
// of a sequence.
func (s *Service) declareResponseSize(ctx context.Context, h *handle, n int) error {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer v.Release()

	// Earlier steps may take numbers too, at most as many as fit into a response.
	const earlier, punctuation = 1 << 18, len(`"",`)
	last := table.NextNumber(v, h.element) + earlier + uint64(n)
	if h.template == nil {
		return operation.ExpectResponse(ctx, n*(len(strconv.FormatUint(last, 10))+punctuation), n*8)
	}
	size := n * (len(h.template.Append(nil, idgen.Number{Lo: last}, s.clock.Now())) + punctuation)
	return operation.ExpectResponse(ctx, size, size)
}

// issueFormat generates numbers of the underlying kind and formats them with the template. The date in an
// ID matches its number: it is the timestamp of a time-based ID, and lies within the reset period of a
// sequence number.
func (s *Service) issueFormat(ctx context.Context, h *handle, dst []byte, n int) ([]byte, error) {
	t := h.template
	if h.underlying == idgen.Sequence {
		a, err := s.allocate(ctx, h, n)
		if err != nil {
			return dst, err
		}
		at := time.UnixMilli(int64(a.AtMS))
		if t.Period(at) != a.Period {
			at = t.PeriodStart(a.Period) // another node has already begun a later period
		}
		for i := range uint64(n) {
			dst = t.AppendPacked(dst, idgen.Number{Lo: a.First + i}, at)
		}
		return dst, nil
	}

	buf := getBuffer()
	defer putBuffer(buf)
	var packed []byte
	var err error
	if h.stream != nil {
		packed, err = h.worker.Append(ctx, h.stream, (*buf)[:0], n)
	} else {
		packed, err = h.segment.Append(ctx, (*buf)[:0], n)
	}
	if err != nil {
		return dst, err
	}
	*buf = packed

	// Segment numbers have no timestamp and use the current time.
	at := s.clock.Now()
	for id := range slices.Chunk(packed, h.underlying.Size()) {
		num := idgen.Unpack(id)
		if h.stream != nil {
			at = h.layout.TimeOf(num)
		}
		dst = t.AppendPacked(dst, num, at)
	}
	return dst, nil
}
