package schedule

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestSkipAgreesWithNext(t *testing.T) {
	changes := []struct{ zone, day string }{
		{"UTC", "2028-02-29"},
		{"UTC", "1970-01-01"},
		{"Europe/Berlin", "2027-03-28"},
		{"Europe/Berlin", "2027-10-31"},
		{"Europe/Berlin", "2040-12-31"},
		{"Australia/Lord_Howe", "2027-04-04"},
		{"Africa/Cairo", "2027-04-30"},
		{"America/Sao_Paulo", "2018-02-18"},
		{"America/St_Johns", "2009-11-01"},
		{"America/Asuncion", "2023-10-01"},
		{"Pacific/Apia", "2011-12-30"},
		{"Pacific/Kiritimati", "1994-12-31"},
	}
	calendars := [][]Calendar{nil, nil, {{Days: []string{"sat/sun"}}}, {{Days: []string{"10-25/11-01", "wed"}}}, {{Days: []string{"2027-03-20/2027-04-02", "2027-03-22", "2027-10-31"}}}}

	rapid.Check(t, func(t *rapid.T) {
		change := rapid.SampledFrom(changes).Draw(t, "change")
		day, _ := time.Parse(time.DateOnly, change.day)
		reach := rapid.SampledFrom([]int64{3, 30, 2000}).Draw(t, "hours") * 3_600_000
		near := func(name string, sign int64) time.Time {
			return day.Add(time.Duration(sign*(reach-rapid.Int64Range(0, reach).Draw(t, name))) * time.Millisecond)
		}

		spec := rapid.SampledFrom([]Spec{
			{Cron: "*/20 * * * *"},
			{Cron: "5,59 */30 0-3,23 * * *"},
			{Cron: "0,30 2 * * *"},
			{Cron: "0 0 * * *"},
			{Cron: "15 * L,1 * SUN"},
			{Cron: "0 12 * 12 *"},
			{Cron: "* 0 0,2,3 28-1 * *"},
			{Every: 17*time.Minute + time.Millisecond},
			{Every: time.Hour, Anchor: day},
			{Every: 50 * time.Hour, Anchor: day.AddDate(-1, 0, 0)},
			{At: day},
			{AfterEnd: 5 * time.Hour},
		}).Draw(t, "spec")
		spec.Zone, spec.Jitter = change.zone, rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "jitter")
		spec.Exclude = rapid.SampledFrom(calendars).Draw(t, "exclude")
		if rapid.IntRange(0, 3).Draw(t, "include") == 3 {
			spec.Include = rapid.SampledFrom(calendars).Draw(t, "days")
		}
		if rapid.Bool().Draw(t, "bounded") {
			spec.Start, spec.End = near("start", -1), near("end", 1)
		}
		s, err := Parse(spec)
		if err != nil {
			t.Skip(err)
		}

		after, until := near("after", -1), near("until", 1)
		limit := rapid.SampledFrom([]uint64{math.MaxUint64, math.MaxUint64, 0, 1, 2, 77, 1000}).Draw(t, "limit")
		var want Skipped
		for due, ok := s.Next(after); ok && !due.At.After(until) && want.Count < limit; due, ok = s.Next(due.At) {
			if want.Count++; want.Count == 1 {
				want.First = due.At
			}
			want.Last = due.At
		}
		if got := s.Skip(after, until, limit); got != want {
			t.Fatalf("%+v in (%v, %v]: got %+v, want %+v", spec, after, until, got, want)
		}
	})
}

func TestSkipStepsPerYear(t *testing.T) {
	const year = 365 * secondsPerDay
	weekends := []Calendar{{Days: []string{"sat/sun"}}}
	for _, c := range []struct {
		spec     Spec
		count    uint64
		maxSteps int
	}{
		{Spec{Every: time.Second, Zone: "Europe/Berlin"}, year, 1},
		{Spec{Cron: "* * * * * *"}, year, 12},
		{Spec{Cron: "* * * * * *", Zone: "Europe/Berlin"}, year, 16},
		{Spec{Cron: "* * * * * *", Exclude: weekends}, 261 * secondsPerDay, 12},
		{Spec{Every: time.Second, Exclude: weekends}, 261 * secondsPerDay, 53 + 12},
	} {
		s, after, until := parse(t, c.spec), at(t, "2026-12-31T23:59:59Z"), at(t, "2027-12-31T23:59:59Z")
		steps := 0
		for range s.stretches(after, until) {
			steps++
		}
		if count := s.Skip(after, until, math.MaxUint64).Count; count != c.count || steps > c.maxSteps {
			t.Errorf("%+v: %d due times in %d steps, want %d in at most %d", c.spec, count, steps, c.count, c.maxSteps)
		}
	}
}

func TestOverlappingCalendarDates(t *testing.T) {
	s := parse(t, Spec{Cron: "@daily", Include: []Calendar{{Days: []string{"2027-03-05", "2027-01-20/2027-03-10", "2027-02-01/2027-02-03", "2027-03-10/2027-03-12", "2027-06-01"}}}})
	if got := s.Skip(at(t, "2027-01-01T00:00:00Z"), at(t, "2028-01-01T00:00:00Z"), math.MaxUint64).Count; got != 12+28+12+1 {
		t.Errorf("%d days", got)
	}
	if spans := s.cron.days.include.spans; len(spans) != 2 {
		t.Errorf("the spans are %v", spans)
	}
}

// The preview of a schedule whose calendar has the most entries, and excludes most days.
func BenchmarkPreviewWithCalendar(b *testing.B) {
	start := at(b, "2027-01-01T00:00:00Z")
	for name, entries := range map[string]int{"100": 100, "1000": 1000} {
		var days []string
		for i := range entries {
			days = append(days, start.AddDate(0, i, 0).Format(time.DateOnly))
		}
		s := parse(b, Spec{Cron: "@daily", Include: []Calendar{{Days: days}}})

		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				for due, ok := s.Next(start); ok; due, ok = s.Next(due.At) {
				}
			}
		})
	}
}
