package sqlvalue

import (
	"bytes"
	"cmp"
	"errors"
	"regexp"
	"strings"
	"time"
)

var (
	relativePattern  = regexp.MustCompile(`(?i)\b(now|today|tomorrow|yesterday)\b`)
	timeOfDayPattern = regexp.MustCompile(`[T ][0:.]*[1-9][0-9]*(:|\.|$|Z|[ +-])`) // other than midnight
	secondsPattern   = regexp.MustCompile(`(?i)\.(\d+) *(s|$)`)
	// noZonePattern matches what can follow a time of day without placing it outside UTC.
	noZonePattern = regexp.MustCompile(`(?i)^(\s|z|utc|gmt|[ap]m|bc|ad|[-+][0:]+|\s\d{4})*$`)
)

// checkTemporal finds the parts of a date, a time or an interval that the column would drop. It needs no
// pattern for the text that sources write.
func (t *Type) checkTemporal(text []byte) error {
	if isISO := len(text) > 4 && text[4] == '-' && isDigits(text[:4]); !isISO && bytes.ContainsAny(text, "wyWY") && relativePattern.Match(text) {
		return errors.New("it depends on the time of writing: use a date")
	}
	head, clock, hasClock := bytes.Cut(text, []byte(":"))
	_, fraction, _ := bytes.Cut(clock, []byte("."))
	if !hasClock && bytes.IndexByte(text, '.') >= 0 && t.Class == Interval {
		if match := secondsPattern.FindSubmatch(text); match != nil {
			fraction = match[1]
		}
	}

	switch {
	case !fitsFraction(fraction, t.Scale), t.Class == Date && hasClock && timeOfDayPattern.Match(text):
		return ErrInexact
	case t.Class != Interval && len(clock) >= len("59:60") && string(clock[2:5]) == ":60":
		return errors.New("the column cannot hold a leap second: change the value in a step")
	case (t.Class == Time || t.Class == ZonedTime) && hasClock && bytes.ContainsAny(bytes.TrimSpace(head), " -/"):
		return errors.New("it is not a time of day: use a column for timestamps or intervals")
	case t.Class == Time || t.Class == Timestamp:
		if zone := bytes.TrimLeft(clock, "0123456789:.Z"); len(zone) > 0 && !noZonePattern.Match(zone) {
			return errors.New("its time zone would be lost: use a column with a time zone")
		}
	}
	return nil
}

// Moment is a date, a time or both, in the notation that both databases read.
type Moment struct {
	Date  string // or ""
	Clock string // without trailing zeros in the fraction; midnight if the text has none
	Zone  string // the offset, unless it is zero or has been applied
	Era   string // " BC" or ""
}

const midnight = "00:00:00"

var momentPattern = regexp.MustCompile(
	`^(?:(\d{4,}-\d\d-\d\d)(?:[T ]|$))?(?:(-?\d{2,}:\d\d:\d\d)(\.\d+)?(?:Z|([-+]\d\d)(:\d\d)?)?)? ?(BC)?$`)

// ParseMoment reads RFC 3339 and the text of both databases. A timestamp with an offset is converted to UTC.
func (t *Type) ParseMoment(text []byte) (m Moment, ok bool) {
	match := momentPattern.FindStringSubmatch(string(text))
	if match == nil || (match[1] == "" && match[2] == "") {
		return m, false
	}
	m = Moment{Date: match[1], Clock: cmp.Or(match[2], midnight)}
	if match[6] != "" {
		m.Era = " BC"
	}
	if t.Class != Date && strings.ContainsAny(match[4]+match[5], "123456789") {
		m.Zone = match[4] + cmp.Or(match[5], ":00")
	}

	if m.Zone != "" && m.Date != "" {
		at, err := time.Parse(time.RFC3339, m.Date+"T"+m.Clock+m.Zone)
		if err != nil || m.Era != "" {
			return m, false
		}
		m = Moment{Date: at.UTC().Format(time.DateOnly), Clock: at.UTC().Format(time.TimeOnly)}
	}
	m.Clock += strings.TrimRight(match[3], ".0")
	return m, true
}

func (m Moment) String() string {
	switch {
	case m.Date == "":
		return m.Clock + m.Zone
	case m.Clock == midnight:
		return m.Date + m.Era
	}
	return m.Date + " " + m.Clock + m.Era
}
