package table

import (
	"time"

	"nekoq/internal/resume"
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
	skipped, err := readSkipped(r, g.Element)
	if hasJumped := skipped.past.Limit != 0; err != nil || !hasJumped {
		return false, err
	}
	c, err := getCounter(r, g.Element)
	if err != nil {
		return false, err
	}

	past := skipped.past
	if g.Options.Reset != "" { // as in enterPresentPeriod
		template, err := g.template()
		if err != nil {
			return false, err
		}
		if start := template.PeriodStart(c.period); start.After(past.Created) {
			past = resume.Counter{Created: start, Known: now, Used: past.Used, Limit: past.Limit}
		}
	}

	onLine, _ := lineOf(g).Resume(past, now)
	return c.passed() > onLine, nil
}
