package jobfile

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"nekoq/warehouse/config/format"
)

// timestamp matches RFC 3339 and the YAML and TOML forms: a date with an optional time and offset.
var timestamp = regexp.MustCompile(`^(\d{4}-\d\d?-\d\d?)(?:(?:T|\s+)(\d\d?:\d\d)(:\d\d(?:\.\d+)?)?\s*(Z|UTC|[+-]\d\d?(?::?\d\d)?)?)?$`)

// parseTime parses a timestamp. Without an offset, it is interpreted in the job's time zone, or in UTC if
// zone is nil. If text is invalid, want describes the expected value.
func parseTime(text string, zone *format.Node) (t time.Time, want string) {
	const forms = "a time such as 2026-12-01, 2026-12-01 18:00 or 2026-12-01T18:00:00+01:00"
	m := timestamp.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return t, forms
	}
	clock, offset := m[2]+m[3], m[4]
	switch {
	case clock == "":
		clock = "00:00:00"
	case m[3] == "":
		clock += ":00"
	}
	wall, err := time.Parse("2006-1-2 15:04:05", m[1]+" "+clock)
	if err != nil {
		return t, forms
	}

	switch {
	case offset == "" && zone != nil && zone.Kind == format.Scalar:
		return inZone(wall, zone.Text, m[2] == "")
	case offset == "" || offset == "Z" || offset == "UTC":
		return wall, ""
	case len(offset) == 2 || offset[2] == ':' || len(offset) == 4: // single-digit hour
		offset = offset[:1] + "0" + offset[1:]
	}
	for _, layout := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse("2006-1-2 15:04:05 "+layout, m[1]+" "+clock+" "+offset); err == nil {
			return t, ""
		}
	}
	return t, forms
}

// inZone returns the first instant at which the local time in the named zone equals wall. A time that a
// clock change skips is invalid, except with dateOnly: the day then begins at the change.
func inZone(wall time.Time, name string, dateOnly bool) (t time.Time, want string) {
	zone, err := time.LoadLocation(name)
	if err != nil {
		return t, fmt.Sprintf("a known time zone in schedule.zone, not %q", name)
	}

	// The offsets of the day before and the day after include both sides of a clock change.
	before, after := wall.AddDate(0, 0, -1).In(zone), wall.AddDate(0, 0, 1).In(zone)
	for _, near := range []time.Time{before, after} {
		_, offset := near.Zone()
		t = wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == offset {
			return t, ""
		}
	}
	if dateOnly {
		t, _ = after.ZoneBounds()
		return t, ""
	}
	return t, fmt.Sprintf("a time that exists in %s, where a clock change skips this one", name)
}
