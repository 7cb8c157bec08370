package scheduling

import (
	"math"
	"slices"
	"time"

	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
)

// maxRunsPerDecision limits the runs that one decision starts for a job. Earlier due times are skipped.
const maxRunsPerDecision = 1_000

func timeOf(ms uint64) time.Time { return time.UnixMilli(int64(ms)).UTC() }

func millis(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }

// decide determines which of a job's due times between its cursor and now run, which are skipped, and
// when the job is due next. scheduleOf returns the schedule of a version, or nil if it has none. ok is
// false if there is nothing to decide.
func decide(now uint64, head *table.Head, plan *table.Plan, scheduleOf func(version uint64) *schedule.Schedule) (f table.Firing, ok bool) {
	if plan.Next == 0 || (plan.Next > now && !plan.Replan) {
		return f, false
	}
	for _, span := range plan.Past { // the leader's clock may be behind the state's time
		now = max(now, span.Until)
	}
	f = table.Firing{Cursor: plan.Cursor, Edit: plan.Generation, To: max(now, plan.Cursor)}
	if head.Rules.AfterEnd {
		decideAfterEnd(now, head, plan, scheduleOf(head.Version), &f)
		return f, true
	}

	current := scheduleOf(head.Version).ExtendedTo(timeOf(plan.Cursor))
	periods := make([]period, 0, len(plan.Past)+1)
	after := plan.Cursor
	for _, r := range plan.Ran {
		if r.From <= f.To { // a due time that has run supersedes those before it
			after = max(after, r.Until)
		}
	}
	for _, span := range append(slices.Clone(plan.Past), table.Span{Until: f.To, Version: head.Version, Paused: plan.Paused}) {
		p := period{Span: span, after: after, schedule: current}
		if span.Version != head.Version {
			p.schedule = scheduleOf(span.Version)
		}
		if p.schedule != nil {
			periods = append(periods, p)
		}
		after = max(after, span.Until)
	}

	addDueTimes(&f, periods, countMisfires(now, &head.Rules, func(until uint64) (n uint64) {
		for _, p := range periods {
			if !p.Paused {
				n += p.skip(until, math.MaxUint64).Count
			}
		}
		return n
	}))
	if current != nil && !plan.Paused {
		f.Next, f.Moved = nextDue(current, f.To, plan.Ran)
	}
	return f, true
}

// nextDue returns the first due time after a time that has not run yet, or 0.
func nextDue(s *schedule.Schedule, after uint64, ran []table.Range) (at uint64, moved bool) {
	next, ok := s.Next(timeOf(after))
	for _, r := range ran {
		if at := millis(next.At); ok && r.From <= at && at <= r.Until {
			next, ok = s.Next(timeOf(r.Until))
		}
	}
	return millis(next.At), next.Moved
}

// period is an interval during which a job's schedule and pause state did not change.
type period struct {
	table.Span
	after    uint64 // the start of the interval, exclusive
	schedule *schedule.Schedule
}

// skip returns the range of the period's first due times: at most limit, and none after until.
func (p *period) skip(until, limit uint64) table.Missed {
	skipped := p.schedule.Skip(timeOf(p.after), timeOf(min(until, p.Until)), limit)
	return table.Missed{From: millis(skipped.First), Until: millis(skipped.Last), Count: skipped.Count, Version: p.Version, Paused: p.Paused}
}

// addDueTimes adds the due times of periods to f. Due times during a pause are skipped. Of the others,
// the oldest are skipped up to the count misfires, and the rest run. A table.Missed covers every due time
// in its range, so a pause splits the range of misfires.
func addDueTimes(f *table.Firing, periods []period, misfires uint64) {
	var rows []table.Missed // ranges of misfires
	extend := false
	for _, p := range periods {
		if p.Paused {
			if row := p.skip(p.Until, math.MaxUint64); row.Count > 0 {
				f.Missed, extend = append(f.Missed, row), false
			}
			continue
		}

		row := p.skip(p.Until, misfires)
		switch {
		case row.Count > 0 && extend:
			last := &rows[len(rows)-1]
			last.Until, last.Count = row.Until, last.Count+row.Count
		case row.Count > 0:
			rows, extend = append(rows, row), true
		}
		misfires -= row.Count

		for at := max(p.after, row.Until); at < p.Until; {
			next, ok := p.schedule.Next(timeOf(at))
			if at = millis(next.At); !ok || at > p.Until {
				break
			}
			f.Runs = append(f.Runs, table.DueRun{Due: at, Moved: next.Moved, Version: p.Version})
		}
	}
	f.Missed = append(f.Missed, rows...)
}

// countMisfires applies a job's misfire policy and start_within, and returns how many of the oldest due times
// are skipped. countTo returns the number of undecided due times up to and including a time.
func countMisfires(now uint64, rules *table.Rules, countTo func(until uint64) uint64) uint64 {
	olderThan := func(age uint64) uint64 { return countTo(now - min(now, age+1)) }
	total, late := countTo(math.MaxUint64), olderThan(rules.Grace)

	skipped := late
	switch {
	case late == 0:
	case rules.Missed == table.MissedOnce && late == total:
		skipped--
	case rules.Missed == table.MissedAll:
		skipped = max(min(olderThan(rules.MissedWindow), late), late-min(late, rules.MaxMissed))
		if rules.RunsLatest {
			skipped = min(skipped, total-1)
		}
	}
	if rules.StartWithin > 0 {
		skipped = max(skipped, olderThan(rules.StartWithin))
	}
	return max(skipped, total-min(total, maxRunsPerDecision))
}

// decideAfterEnd is decide for a job that is due a fixed delay after its last run. Such a job has no next
// due time while a run is open.
func decideAfterEnd(now uint64, head *table.Head, plan *table.Plan, s *schedule.Schedule, f *table.Firing) {
	idle := plan.Active+plan.Blocked == 0 && !plan.Paused && s != nil
	if plan.Replan {
		f.To = plan.Cursor
		if idle {
			f.Next, _ = nextDue(s, plan.Cursor, plan.Ran)
		}
		return
	}

	countTo := func(until uint64) uint64 {
		if plan.Next > until {
			return 0
		}
		return 1
	}
	if countMisfires(now, &head.Rules, countTo) == 0 {
		f.To = max(plan.Next, plan.Cursor)
		f.Runs = []table.DueRun{{Due: plan.Next, Moved: plan.Moved, Version: head.Version}}
		return
	}

	f.To = now
	f.Missed = []table.Missed{{From: plan.Next, Until: plan.Next, Count: 1, Version: head.Version}}
	if idle {
		f.Next, _ = nextDue(s, now, plan.Ran)
	}
}
