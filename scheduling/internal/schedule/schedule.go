// Package schedule computes when jobs are due. A schedule is a cron or Quartz expression, an interval, a
// single time or a delay after the previous run. Each has a time zone and may exclude days.
//
// Expressions are matched against local time. Clock changes, such as daylight saving time, are
// handled as follows:
//
//   - An expression that matches every hour follows real time. When the clock is set back, it runs in
//     both occurrences of the repeated hour.
//   - Any other expression matches each local time once a day. Times that the clock skips result in a
//     single run immediately after the change. A repeated time is due only at its first occurrence.
//
// Times are whole milliseconds. A Schedule is immutable and safe for concurrent use. Nodes with different
// time zone data may disagree, so the leader computes due times and puts them into its commands: no
// applier imports this package.
//
// Only this package imports robfig/cron, and it uses only the parser. The library's own scheduling skips
// or duplicates runs at clock changes, and never returns for some expressions.
package schedule

import (
	"hash/fnv"
	"math"
	"path"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // nodes in small containers have no zone files

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Spec is an unparsed schedule. Exactly one of Cron, Quartz, Every, At and AfterEnd must be set.
type Spec struct {
	Cron     string        // 5 fields, or 6 with seconds first; a macro such as @daily; or "@every 90m"
	Quartz   string        // an expression of the Quartz scheduler: 6 fields, or 7 with the year last
	Every    time.Duration // interval counted from Anchor; at least MinEvery
	Anchor   time.Time     // the job's creation or start time; zero aligns Every to Monday, 0:00 UTC
	At       time.Time     // one time only
	AfterEnd time.Duration // delay after the previous run ends; at least MinEvery

	Zone       string        // IANA name; "" is UTC
	Start, End time.Time     // nothing is due before Start or after End; zero for no bound
	Jitter     time.Duration // upper bound of a constant delay that is derived from Seed
	Seed       string        // area and name of the job, for ~ and Jitter

	Exclude []Calendar // never due on these days
	Include []Calendar // if there are any, due only on these days
}

// Limits of a Spec.
const (
	MinEvery     = time.Second
	MaxEvery     = 100 * 366 * 24 * time.Hour
	MaxJitter    = 24 * time.Hour
	maxCronBytes = 1024
)

// Due is one due time.
type Due struct {
	At    time.Time // in UTC
	Moved bool      // a clock change skipped the scheduled time; At is the time of the change
}

type kind uint8

const (
	byCron kind = iota // also for a Quartz expression
	byInterval
	byDate
	byDelay
)

// Schedule is a parsed and validated Spec.
type Schedule struct {
	kind         kind
	zone         *time.Location
	cron         cron          // for the other kinds, holds only the calendars
	step         time.Duration // Every or AfterEnd
	first        time.Time     // Anchor or At
	start, end   time.Time
	jitterOffset time.Duration // this job's delay, less than Spec.Jitter
	exclude      []Calendar
	include      []Calendar
}

// Parse validates a spec. Errors are of type *errs.Error and give the field, the position in it and the
// reason. A schedule that is never due, such as 30 February, is rejected; a schedule whose times have all
// passed is accepted.
func Parse(spec Spec) (*Schedule, error) {
	if err := checkBounds(&spec); err != nil {
		return nil, err
	}

	s := &Schedule{
		start: floorMilli(spec.Start), end: floorMilli(spec.End),
		exclude: spec.Exclude, include: spec.Include,
	}

	var err error
	if s.zone, err = LoadZone(spec.Zone); err != nil {
		return nil, err
	}
	if err := s.parseTiming(&spec); err != nil {
		return nil, err
	}
	if s.cron.days.exclude, err = parseCalendars("exclude", spec.Exclude); err != nil {
		return nil, err
	}
	if s.cron.days.include, err = parseCalendars("include", spec.Include); err != nil {
		return nil, err
	}

	if ms := spec.Jitter.Milliseconds(); ms > 0 {
		s.jitterOffset = time.Duration(spreadHash(spec.Seed, "jitter")%uint64(ms)) * time.Millisecond
	}
	if !s.isEverDue() {
		return nil, neverDueError(&spec)
	}
	return s, nil
}

func checkBounds(spec *Spec) error {
	given := 0
	for _, set := range []bool{spec.Cron != "", spec.Quartz != "", spec.Every != 0, !spec.At.IsZero(), spec.AfterEnd != 0} {
		if set {
			given++
		}
	}

	switch {
	case given != 1:
		return errs.New(errs.InvalidArgument, "schedule: specify exactly one of cron, quartz, every, at and after_end; got %d", given).
			With(errs.Detail{Field: "cron", Limit: "one of cron, quartz, every, at and after_end"})
	case spec.Jitter < 0 || spec.Jitter > MaxJitter:
		return errs.Invalid("jitter", spec.Jitter, "0s to "+MaxJitter.String())
	case !spec.Start.IsZero() && !spec.End.IsZero() && spec.End.Before(spec.Start):
		return errs.Invalid("end", spec.End.Format(time.RFC3339), "a time after start, "+spec.Start.Format(time.RFC3339))
	}
	return nil
}

// WithoutDays rewrites a cron expression such as "@every 7d" in hours. Jobs store that form, so their
// files would otherwise differ from them.
func WithoutDays(cron string) string {
	interval, isInterval := strings.CutPrefix(strings.TrimSpace(cron), "@every ")
	d, err := operation.ParseDuration(strings.TrimSpace(interval))
	if !isInterval || err != nil || !strings.Contains(interval, "d") {
		return cron
	}
	return "@every " + d.String()
}

// parseTiming sets the schedule's kind and the fields that belong to it.
func (s *Schedule) parseTiming(spec *Spec) error {
	every, field := spec.Every, "every"
	if text, ok := strings.CutPrefix(strings.TrimSpace(spec.Cron), "@every "); ok {
		d, err := time.ParseDuration(strings.TrimSpace(text))
		if err != nil {
			return errs.Invalid("cron", spec.Cron, `a duration after @every, such as "@every 1h30m"`)
		}
		every, field = d, "cron"
	}

	s.cron = everyMinute
	var err error
	switch {
	case every != 0 || field == "cron":
		s.kind, s.step, s.first = byInterval, every.Truncate(time.Millisecond), floorMilli(spec.Anchor)
		err = checkStep(field, every)
	case spec.AfterEnd != 0:
		s.kind, s.step = byDelay, spec.AfterEnd.Truncate(time.Millisecond)
		err = checkStep("after_end", spec.AfterEnd)
	case !spec.At.IsZero():
		s.kind, s.first = byDate, floorMilli(spec.At)
	case spec.Quartz != "":
		s.cron, err = parseQuartz(spec.Quartz)
	default:
		s.cron, err = parseCron(spec.Cron, spec.Seed)
	}
	return err
}

func checkStep(field string, d time.Duration) error {
	if d < MinEvery || d > MaxEvery {
		return errs.Invalid(field, d, "1s to 100 years")
	}
	return nil
}

// Next returns the first due time after the given time, or false if there is none. For an AfterEnd
// schedule, pass the end of the previous run.
func (s *Schedule) Next(after time.Time) (Due, bool) {
	// The jitter offset is constant, so subtract it here and add it to the result.
	from := after.Add(-s.jitterOffset)
	if !s.start.IsZero() && from.Before(s.start) {
		from = s.start.Add(-1)
	}

	var due Due
	var ok bool
	switch s.kind {
	case byCron:
		due, ok = s.nextByCron(from)
	case byInterval:
		due, ok = s.nextByInterval(from)
	case byDate:
		due, ok = Due{At: s.first}, s.first.After(from) && s.isDayAllowed(s.first)
	case byDelay:
		due, ok = s.nextByDelay(after)
	}

	if !ok || (!s.end.IsZero() && due.At.After(s.end)) || due.At.Year() > maxYear {
		return Due{}, false
	}
	due.At = due.At.Add(s.jitterOffset).UTC()
	return due, true
}

// ExtendedTo returns s with an interval that also counts back from its anchor to t. s may be nil.
func (s *Schedule) ExtendedTo(t time.Time) *Schedule {
	if s == nil || s.kind != byInterval || !t.Before(s.first) || !s.start.IsZero() {
		return s
	}
	extended := *s
	extended.first = t.Add(s.first.Sub(t)%s.step - s.step)
	return &extended
}

// maxYear is the last year that RFC 3339 can represent.
const maxYear = 9999

func (s *Schedule) nextByInterval(from time.Time) (Due, bool) {
	limit := from.Year() + 100 // a weekly interval may always fall on an excluded weekday

	for {
		at := s.first
		if !from.Before(at) {
			n := secondsLowerBound(from, at) / s.step.Seconds()
			at = addSteps(at, s.step, int64(n))
			for !at.After(from) {
				at = at.Add(s.step)
			}
		}

		if s.isDayAllowed(at) {
			return Due{At: at}, true
		}
		day, ok := s.nextAllowedDay(at)
		if !ok || day.Year() > limit {
			return Due{}, false
		}
		from = day.Add(-1)
	}
}

// secondsLowerBound returns the seconds from at to from, less one so that rounding never overestimates.
// It avoids time.Duration, which is limited to 292 years.
func secondsLowerBound(from, at time.Time) float64 {
	return math.Max(0, float64(from.Unix()-at.Unix())-1)
}

// addSteps adds n steps, in parts that a Duration can hold.
func addSteps(at time.Time, step time.Duration, n int64) time.Time {
	for n > 0 {
		part := min(n, int64(math.MaxInt64/step))
		at = at.Add(time.Duration(part) * step)
		n -= part
	}
	return at
}

func (s *Schedule) nextByDelay(after time.Time) (Due, bool) {
	at := after.Add(s.step).Truncate(time.Millisecond)
	if at.Before(s.start) {
		at = s.start
	}
	if s.isDayAllowed(at) {
		return Due{At: at}, true
	}

	day, ok := s.nextAllowedDay(at)
	return Due{At: day}, ok
}

// isDayAllowed reports whether the calendars allow the local day that contains at.
func (s *Schedule) isDayAllowed(at time.Time) bool {
	if s.cron.days.exclude == nil && s.cron.days.include == nil {
		return true
	}
	year, month, day := at.In(s.zone).Date()
	return s.cron.days.inMonth(year, month)&(1<<day) != 0
}

// nextAllowedDay returns the start of the first allowed day after the day that contains at.
func (s *Schedule) nextAllowedDay(at time.Time) (time.Time, bool) {
	year, month, day := at.In(s.zone).Date()
	wall, ok := s.cron.nextDay(year, month, day)
	if !ok {
		return time.Time{}, false
	}
	sec, _ := s.resolveWall(at.Unix(), wall)
	return time.Unix(sec, 0), true
}

// isEverDue reports whether the schedule has any due time, past or future.
func (s *Schedule) isEverDue() bool {
	from := time.Unix(0, 0) // an unbounded schedule is searched from the Unix epoch
	switch {
	case s.cron.days.years != nil:
		from = time.Date(firstQuartzYear-1, time.January, 1, 0, 0, 0, 0, time.UTC)
	case !s.start.IsZero():
		from = s.start.Add(-1)
	case s.kind == byInterval && !s.end.IsZero() && s.end.Before(s.first):
		// The anchor is the time of the request. Rejecting this would make a job's file fail from its end on.
		return true
	case !s.first.IsZero():
		from = s.first.Add(-1)
	case !s.end.IsZero():
		from = s.end.AddDate(-100, 0, 0)
	}
	_, ok := s.Next(from.Add(s.jitterOffset))
	return ok
}

func neverDueError(spec *Spec) error {
	field, value := "cron", spec.Cron
	reason := "that day does not exist in any year"
	switch {
	case spec.Quartz != "":
		field, value = "quartz", spec.Quartz
		reason = "that day does not exist in its months and years"
	case spec.Every != 0:
		field, value = "every", spec.Every.String()
	case spec.AfterEnd != 0:
		field, value = "after_end", spec.AfterEnd.String()
	case !spec.At.IsZero():
		field, value = "at", spec.At.Format(time.RFC3339)
	}

	if len(spec.Exclude)+len(spec.Include) > 0 || !spec.Start.IsZero() || !spec.End.IsZero() {
		reason = "start, end, include and exclude leave no valid day"
	}
	return errs.New(errs.InvalidArgument, "%s: %q never matches: %s", field, value, reason).
		With(errs.Detail{Field: field, Value: value, Limit: "a schedule that matches at least once", Help: reason})
}

// zoneCache maps valid names to their *time.Location, because loading a zone reads a file.
var zoneCache sync.Map

// LoadZone returns the time zone of an IANA name; "" is UTC.
func LoadZone(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	if zone, ok := zoneCache.Load(name); ok {
		return zone.(*time.Location), nil
	}

	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" { // Local differs between nodes
		return nil, errs.Invalid("zone", name, `a time zone name such as "Europe/Berlin" or "UTC"`)
	}
	if name == path.Clean(name) { // a file has any number of other names, such as Europe//Berlin
		zoneCache.Store(name, zone)
	}
	return zone, nil
}

// spreadHash returns a stable hash of a job's seed and a purpose, for spreading jobs over time.
func spreadHash(seed, purpose string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	h.Write([]byte{0})
	h.Write([]byte(seed))

	// Mix the bits: FNV's low bits vary little between names that differ only in their last letter.
	n := h.Sum64()
	n ^= n >> 32
	n *= 0x9e3779b97f4a7c15
	return n ^ n>>29
}

// floorMilli truncates t to milliseconds and converts it to UTC.
func floorMilli(t time.Time) time.Time {
	return time.UnixMilli(t.UnixMilli()).UTC()
}
