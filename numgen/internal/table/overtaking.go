package table

import (
	"time"

	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/state"
)

// Overtaking is a generator that has passed the number at which another restore of the same backup would continue.
type Overtaking struct {
	Name string
	Next uint64
}

// RestoredAt returns the time of the last restore that made counters jump, or the Unix epoch.
func RestoredAt(r state.Reader) time.Time {
	rec, _, _ := readRestoreRecord(r) // the appliers report a corrupt row
	return time.Unix(int64(rec.at), 0)
}

// Overtakings returns the generators of a restored state that are above their lines at the time now.
func Overtakings(r state.Reader, now time.Time) (all []Overtaking, _ error) {
	generators, err := listAll(r)
	if err != nil {
		return nil, err
	}

	for i := range generators {
		g := &generators[i]
		isAbove, err := isAboveLine(r, g, now)
		if err != nil {
			return nil, err
		}
		if isAbove {
			all = append(all, Overtaking{Name: g.Name, Next: NextNumber(r, g.Element)})
		}
	}
	return all, nil
}

func isAboveLine(r state.Reader, g *Generator, now time.Time) (bool, error) {
	skipped, wasRestored, err := statetable.Read[skippedNumbers](r, Meta, skippedKey(g.Element))
	if err != nil || !wasRestored {
		return false, err
	}
	c, err := getCounter(r, g.Element)
	if err != nil {
		return false, err
	}

	past := skipped.past
	if c.period != skipped.period { // as in enterPresentPeriod
		template, err := idgen.ParseTemplate(g.Options.Template, g.Options.TimeZone, idgen.Reset(g.Options.Reset))
		if err != nil {
			return false, err
		}
		past = resume.Counter{Created: template.PeriodStart(c.period), Known: now, Used: past.Used, Limit: past.Limit}
	}

	onLine, _ := lineOf(g).Resume(past, now)
	return c.next-c.start > onLine, nil
}
