package table

import (
	"encoding/binary"
	"math"
	"strconv"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func itoa[T int | int64 | uint64](v T) string { return strconv.FormatInt(int64(v), 10) }

// counter is the row of a sequence or segment generator in Counters. next is the next number to allocate.
type counter struct {
	start  uint64
	next   uint64
	period uint64 // current reset period; 0 if there is none
}

// MaxNumber is the greatest number that is issued, so that IDs fit an int64.
const MaxNumber = math.MaxInt64

// getCounter returns errs.NotFound if the generator is deleted, or is of a kind without a counter.
func getCounter(r state.Reader, element uint32) (c counter, err error) {
	b, ok := r.Get(Counters, elementKey(element))
	if !ok {
		return c, errs.New(errs.NotFound, "the generator with element %d has been deleted", element)
	}
	err = record.DecodeUints("an ID counter", b, &c.start, &c.next, &c.period)
	return c, err
}

// NextNumber returns the next number of a sequence, or 0 if its counter is missing or unreadable.
func NextNumber(r state.Reader, element uint32) uint64 {
	c, _ := getCounter(r, element)
	return c.next
}

// NextNumberAt returns the next number of a generator with a counter. The stored counter does not tell it if a
// reset period has begun since the last ID.
func NextNumberAt(r state.Reader, g *Generator, now time.Time) (uint64, error) {
	c, err := getCounter(r, g.Element)
	if err != nil || g.Options.Reset == "" {
		return c.next, err
	}

	template, err := g.template()
	if err != nil {
		return 0, err
	}
	if period := template.Period(now); period > c.period {
		c = c.inPeriod(r, g.Element, period)
	}
	return c.next, nil
}

// passed returns how far the counter is above its start. Set can put it below.
func (c counter) passed() uint64 { return c.next - min(c.start, c.next) }

// last returns the number before the next one, or 0 if the counter is at its start.
func (c counter) last() uint64 {
	if c.next == c.start {
		return 0
	}
	return c.next - 1
}

func (c counter) put(tx *state.Tx, element uint32) {
	row := record.AppendUints(make([]byte, 0, 3*binary.MaxVarintLen64), c.start, c.next, c.period)
	tx.Put(Counters, elementKey(element), row)
}

// Allocation requests N numbers of a sequence. For formatted IDs, AtMS is the requesting node's time in
// Unix ms. Period and PeriodStart (Unix seconds) describe the reset period at that time, and are 0
// without a reset. The result echoes AtMS, so that a retry is formatted with the time of the first
// attempt.
type Allocation struct {
	Element     uint32
	N           uint64
	Period      uint64
	PeriodStart uint64
	AtMS        uint64
}

// Encode returns the command's payload.
func (a *Allocation) Encode() []byte {
	return record.AppendUints(make([]byte, 0, 40), uint64(a.Element), a.N, a.Period, a.PeriodStart, a.AtMS)
}

func decodeAllocation(b []byte) (a Allocation, err error) {
	f := record.NewReader(b)
	element := f.Uint()
	if a.Element = uint32(element); uint64(a.Element) != element {
		f.Fail("an element exceeds 32 bits")
	}
	f.Uints(&a.N, &a.Period, &a.PeriodStart, &a.AtMS)
	return a, f.Err("an ID allocation")
}

// AllocationResult is the result of an Allocation: the numbers First to First+N-1 in Period.
type AllocationResult struct {
	First  uint64
	Period uint64
	AtMS   uint64
}

// DecodeAllocationResult decodes the result of an allocation.
func DecodeAllocationResult(b []byte) (a AllocationResult, err error) {
	return a, record.DecodeUints("the result of an ID allocation", b, &a.First, &a.Period, &a.AtMS)
}

// maxAheadOfCluster limits how far a proposed time may be ahead of the replicated time. A clock step of
// an hour is tolerated, but a clock that is days ahead would spoil a reset period or a worker number for
// as many days.
const maxAheadOfCluster = 24 * time.Hour

func errClockAhead(by time.Duration) error {
	return errs.New(errs.Unavailable, "this node's clock is %s ahead of the cluster's, more than %s; correct the clock",
		by.Round(time.Second), maxAheadOfCluster)
}

// applyAllocate allocates the next numbers of a sequence. Only rewindCounters moves the period back: a node whose clock
// is behind gets numbers of the newer period, which the result names.
func applyAllocate(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	a, err := decodeAllocation(cmd.Payload)
	if err != nil {
		return nil, err
	}
	c, err := getCounter(tx, a.Element)
	if err != nil {
		return nil, err
	}

	before := c
	if a.Period > c.period {
		if err := checkPeriodStart(tx, a.PeriodStart); err != nil {
			return nil, err
		}
		skip, err := skipAtPeriodStart(tx, &a, c.passed())
		if err != nil {
			return nil, err
		}
		c = c.inPeriod(tx, a.Element, a.Period)
		c.next += skip
	}
	if err := checkNotWaiting(tx, a.Element, c.period); err != nil {
		return nil, err
	}
	if c.next > MaxNumber || a.N > MaxNumber-c.next+1 {
		return nil, errs.New(errs.Exhausted, "the sequence has %d numbers left before %d",
			uint64(MaxNumber)+1-min(c.next, MaxNumber+1), uint64(MaxNumber))
	}

	if c.period != before.period && tx.AtLeastVersion(clusterversion.ClockSteps) {
		before.leavePeriod(tx, a.Element)
	}
	first := c.next
	c.next += a.N
	c.put(tx, a.Element)
	return record.AppendUints(make([]byte, 0, 3*binary.MaxVarintLen64), first, c.period, a.AtMS), nil
}

// checkPeriodStart rejects a period that begins, in Unix seconds, too far ahead of the replicated time.
func checkPeriodStart(tx *state.Tx, start uint64) error {
	if ahead := int64(start) - tx.Time()/int64(time.Second); ahead > int64(maxAheadOfCluster/time.Second) {
		return errClockAhead(time.Duration(min(ahead, math.MaxInt32)) * time.Second)
	}
	return nil
}

// inPeriod returns the counter in another period: at its start, or where it has left that period.
func (c counter) inPeriod(r state.Reader, element uint32, period uint64) counter {
	c.period = period
	c.next = c.start
	if next, wasUsed := r.Get(Periods, freeKey(element, period)); wasUsed {
		c.next = binary.BigEndian.Uint64(next)
	}
	return c
}

func (c counter) leavePeriod(tx *state.Tx, element uint32) {
	tx.Put(Periods, freeKey(element, c.period), binary.BigEndian.AppendUint64(nil, c.next))
}

// rewindCounters moves each counter to its first recorded period, from which the next allocation advances
// to the present one. The numbers that were issued in earlier periods are unknown.
func rewindCounters(tx *state.Tx, _ int64) {
	_ = List(tx, "", "", func(g Generator) bool { // its readers report a corrupt row
		if c, err := getCounter(tx, g.Element); err == nil && c.period != 0 {
			c.leavePeriod(tx, g.Element)
			tx.Scan(Periods, elementKey(g.Element), nil, func(key, next []byte) bool {
				c.period = binary.BigEndian.Uint64(key[4:])
				c.next = binary.BigEndian.Uint64(next)
				return false
			})
			c.put(tx, g.Element)
		}
		return true
	})
}
