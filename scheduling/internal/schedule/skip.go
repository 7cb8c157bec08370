package schedule

import (
	"iter"
	"math"
	"math/bits"
	"sort"
	"time"
)

// Skipped describes consecutive due times.
type Skipped struct {
	Count       uint64
	First, Last time.Time // zero if Count is 0
}

// Skip counts the due times in (after, until], up to limit. The result is the same as from repeated calls
// of Next, but the cost depends on the number of stretches and not on the number of due times.
func (s *Schedule) Skip(after, until time.Time, limit uint64) (skipped Skipped) {
	if limit == 0 {
		return skipped
	}

	for r := range s.stretches(after, until) {
		if skipped.Count == 0 {
			skipped.First = time.UnixMilli(r.first).Add(s.jitterOffset).UTC()
		}
		n := min(r.countTo(r.end), limit-skipped.Count)
		skipped.Last = time.UnixMilli(r.nth(n)).Add(s.jitterOffset).UTC()
		if skipped.Count += n; skipped.Count == limit {
			break
		}
	}
	return skipped
}

// stretch is a period whose due times are regular enough to be counted arithmetically. For a cron
// expression it ends with the month. For an interval with calendars it ends with the month or before the
// next excluded day. Both also end when the zone's offset changes, so that only Next has to handle clock
// changes. Times are Unix milliseconds, without jitter.
type stretch struct {
	first, end int64 // inclusive; first is a due time

	step int64 // the interval; used if cron is nil

	cron       *cron
	days       uint32 // the due days of the month
	monthStart int64  // in Unix seconds, at the offset of the stretch
}

// stretches yields the stretches that hold the due times in (after, until].
func (s *Schedule) stretches(after, until time.Time) iter.Seq[stretch] {
	return func(yield func(stretch) bool) {
		end := until.Add(-s.jitterOffset).UnixMilli()
		if !s.end.IsZero() {
			end = min(end, s.end.UnixMilli())
		}

		for after.Before(until) {
			due, ok := s.Next(after)
			if !ok || due.At.After(until) {
				return
			}
			r := s.stretchFrom(due.At.Add(-s.jitterOffset))
			r.end = min(r.end, end)
			if !yield(r) {
				return
			}
			after = time.UnixMilli(r.end).Add(s.jitterOffset)
		}
	}
}

// stretchFrom returns the stretch that starts at a due time.
func (s *Schedule) stretchFrom(due time.Time) stretch {
	r := stretch{first: due.UnixMilli(), end: due.UnixMilli(), step: s.step.Milliseconds()}
	switch {
	case s.kind == byDate || s.kind == byDelay:
		return r
	case s.kind == byInterval && s.cron.days.exclude == nil && s.cron.days.include == nil:
		r.end = math.MaxInt64
		return r
	}

	offset, offsetEnd := s.offsetAt(due.Unix())
	year, month, day := due.In(s.zone).Date()
	r.monthStart = time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).Unix() - offset
	if s.cron.month&(1<<month) != 0 { // a clock change can move a due time into another month
		r.days = s.cron.days.inMonth(year, month)
	}

	lastDay := monthOf(year, month).length
	if s.kind == byCron {
		r.cron = &s.cron
	} else {
		lastDay = day + bits.TrailingZeros32(^(r.days >> day)) - 1
	}
	r.end = min(r.monthStart+int64(lastDay)*secondsPerDay, offsetEnd)*1000 - 1
	return r
}

// countTo returns the number of due times in [r.first, ms]. ms must be within the stretch.
func (r *stretch) countTo(ms int64) uint64 {
	switch {
	case ms == r.first:
		return 1
	case r.cron == nil:
		return 1 + uint64((ms-r.first)/r.step)
	}
	inMonth := func(ms int64) int { return r.cron.countInMonth(r.days, int((ms-r.monthStart*1000)/1000)) }
	return 1 + uint64(inMonth(ms)-inMonth(r.first))
}

// nth returns the stretch's nth due time, counting from 1.
func (r *stretch) nth(n uint64) int64 {
	if n == 1 || r.cron == nil {
		return r.first + int64(n-1)*r.step
	}
	seconds := sort.Search(int((r.end-r.first)/1000), func(i int) bool { return r.countTo(r.first+int64(i)*1000) >= n })
	return r.first + int64(seconds)*1000
}

// countInMonth returns the number of due times on the given days, up to and including a second of the month.
func (c *cron) countInMonth(days uint32, second int) int {
	fields := [...]struct {
		set   uint64
		value int
	}{{c.second, second % 60}, {c.minute, second / 60 % 60}, {c.hour, second / 3600 % 24}, {uint64(days), second/secondsPerDay + 1}}

	// Treat the fields as the digits of a number, least significant first. Each smaller matching value of
	// a field contributes all combinations of the lower fields. The count so far is kept only if the
	// field's own value matches.
	n, combinations := 1, 1
	for _, field := range fields {
		if field.set&(1<<field.value) == 0 {
			n = 0
		}
		n += combinations * bits.OnesCount64(field.set&(1<<field.value-1))
		combinations *= bits.OnesCount64(field.set)
	}
	return n
}
