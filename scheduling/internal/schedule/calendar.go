package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Calendar is a set of days, such as the holidays of a country.
type Calendar struct {
	Name string // used in descriptions; may be empty
	// Days lists dates (2027-05-17), annual dates (12-25) and weekdays (sat). Each may also be an
	// inclusive range (2027-05-17/2027-05-21, 12-24/01-06, sat/sun).
	Days []string
}

// calendar is the parsed union of one or more Calendars.
type calendar struct {
	weekdays uint8
	yearly   [13]uint32 // by month: bits 1 to 31
	spans    []daySpan  // in order, and disjoint
}

// daySpan is an inclusive range of days, counted since 1970.
type daySpan struct{ first, last int64 }

// parseCalendars returns the union of the calendars, or nil if there are none. field names the list in errors.
func parseCalendars(field string, calendars []Calendar) (*calendar, error) {
	if len(calendars) == 0 {
		return nil, nil
	}

	c := &calendar{}
	for i, cal := range calendars {
		for j, text := range cal.Days {
			if !c.add(strings.ToLower(strings.TrimSpace(text))) {
				return nil, errs.Invalid(fmt.Sprintf("%s[%d].days[%d]", field, i, j), text,
					"a date (2027-05-17), an annual date (12-25), a weekday (sat), or a range of these (12-24/01-06)")
			}
		}
	}
	c.spans = mergeSpans(c.spans)
	return c, nil
}

// mergeSpans sorts spans and joins those that overlap, in place.
func mergeSpans(spans []daySpan) []daySpan {
	slices.SortFunc(spans, func(a, b daySpan) int { return cmp.Compare(a.first, b.first) })

	merged := spans[:0]
	for _, span := range spans {
		if last := len(merged) - 1; last >= 0 && span.first <= merged[last].last {
			merged[last].last = max(merged[last].last, span.last)
		} else {
			merged = append(merged, span)
		}
	}
	return merged
}

// add adds a day or a range of days, and reports whether text was valid.
func (c *calendar) add(text string) bool {
	from, to, isSpan := strings.Cut(text, "/")
	if !isSpan {
		to = from
	}

	if a, b := slices.Index(weekdayNames, from), slices.Index(weekdayNames, to); a >= 0 && b >= 0 {
		for day := a; ; day = (day + 1) % 7 {
			c.weekdays |= 1 << day
			if day == b {
				return true
			}
		}
	}

	if first, last, ok := parseDates(from, to); ok {
		c.spans = append(c.spans, daySpan{first.Unix() / secondsPerDay, last.Unix() / secondsPerDay})
		return !last.Before(first)
	}

	// Parse annual dates in the leap year 2000, so that 29 February is valid.
	first, last, ok := parseDates("2000-"+from, "2000-"+to)
	if !ok {
		return false
	}
	for day := first; ; day = day.AddDate(0, 0, 1) {
		day = time.Date(2000, day.Month(), day.Day(), 0, 0, 0, 0, time.UTC)
		c.yearly[day.Month()] |= 1 << day.Day()
		if day.Equal(last) {
			return true
		}
	}
}

func parseDates(from, to string) (first, last time.Time, ok bool) {
	first, err := time.Parse(time.DateOnly, from)
	if err != nil {
		return first, last, false
	}
	last, err = time.Parse(time.DateOnly, to)
	return first, last, err == nil
}

// inMonth returns the calendar's days in a month, as bits 1 to 31.
func (c *calendar) inMonth(year int, month time.Month, m monthShape) uint32 {
	set := c.yearly[month] & m.all
	for weekday := range 7 {
		if c.weekdays&(1<<weekday) != 0 {
			set |= m.daysOnWeekday(weekday)
		}
	}

	if len(c.spans) > 0 {
		first := time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).Unix() / secondsPerDay
		last := first + int64(m.length) - 1
		from, _ := slices.BinarySearchFunc(c.spans, first, func(span daySpan, day int64) int { return cmp.Compare(span.last, day) })
		for _, span := range c.spans[from:] {
			if span.first > last {
				break
			}
			for day := max(span.first, first); day <= min(span.last, last); day++ {
				set |= 1 << (day - first + 1)
			}
		}
	}
	return set
}
