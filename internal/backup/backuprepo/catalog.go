package backuprepo

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
)

const (
	nameTime         = "20060102T150405.000Z"
	incompleteSuffix = "-incomplete"
	maxForeign       = 10
)

// FormatTime returns a moment in the form that --at takes, with the precision of the objects' names.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// Base is a full backup, from which the log can be replayed.
type Base struct {
	Index, Revision uint64
	Time            time.Time // not before its last write
	Incomplete      bool
}

// Name returns the name of the backup's object. Later backups have greater names.
func (b Base) Name() string {
	name := fmt.Sprintf("base/%020d-%s-%d", b.Index, b.Time.UTC().Format(nameTime), b.Revision)
	if b.Incomplete {
		name += incompleteSuffix
	}
	return name
}

// PackageName returns the name of a package's object.
func PackageName(hash string) string { return "packages/" + hash }

// Bases returns the full backups, oldest first, and the first names of other objects among them.
func (r *Repo) Bases(ctx context.Context) (bases []Base, foreign []string, _ error) {
	for object, err := range r.Store.List(ctx, r.Path("base"), "") {
		if err != nil {
			return nil, nil, err
		}
		if b, ok := r.ParseBase(object.Name); ok {
			bases = append(bases, b)
		} else if len(foreign) < maxForeign {
			foreign = append(foreign, object.Name)
		}
	}
	return bases, foreign, nil
}

// ParseBase returns the full backup that has this name in the store.
func (r *Repo) ParseBase(object string) (b Base, ok bool) {
	b = BaseNamed(object)
	return b, r.Path(b.Name()) == object
}

// BaseNamed is the inverse of Base.Name. It returns the zero Base for "".
func BaseNamed(name string) (b Base) {
	b.Incomplete = strings.HasSuffix(name, incompleteSuffix)
	b.Time = parseName(name, &b.Index, &b.Revision)
	return b
}

// Manifest reads only the start of a full backup.
func (r *Repo) Manifest(ctx context.Context, b Base) (m *api.Manifest, err error) {
	err = r.Read(ctx, b.Name(), func(content io.Reader) error {
		file, err := archive.NewReader(content)
		if err == nil {
			m = file.Manifest()
			file.Close()
		}
		return err
	})
	return m, err
}

// Runs is the log as ranges without gaps, in ascending order.
type Runs []Segment

// Add returns the runs with a segment that does not end before the last run begins.
func (runs Runs) Add(s Segment) Runs {
	for n := len(runs) - 1; n >= 0 && runs[n].Last+1 >= s.First; n-- {
		s.First = min(s.First, runs[n].First)
		if runs[n].Last > s.Last {
			s.Last = runs[n].Last
			s.Time = runs[n].Time
		}
		runs = runs[:n]
	}
	return append(runs, s)
}

// End returns the last index of the log, or 0.
func (runs Runs) End() uint64 {
	if len(runs) == 0 {
		return 0
	}
	return runs[len(runs)-1].Last
}

// Cover reports whether the log has all entries from first to last.
func (runs Runs) Cover(first, last uint64) bool {
	return slices.ContainsFunc(runs, func(run Segment) bool { return run.First <= first && run.Last >= last })
}

// Catalog is what the names of a cluster's objects say. Its size does not grow with the log.
type Catalog struct {
	Bases   []Base
	Runs    Runs
	Foreign []string // the first objects that are no part of a backup
}

// Scan lists all backups and segments. It also passes each segment to visit, which may be nil.
func (r *Repo) Scan(ctx context.Context, visit func(Segment)) (c Catalog, err error) {
	if c.Bases, c.Foreign, err = r.Bases(ctx); err != nil {
		return c, err
	}
	foreign := func(name string) { c.Foreign = append(c.Foreign[:min(len(c.Foreign), maxForeign)], name) }
	for s, err := range r.Segments(ctx, 0, foreign) {
		if err != nil {
			return c, err
		}
		c.Runs = c.Runs.Add(s)
		if visit != nil {
			visit(s)
		}
	}
	return c, nil
}

// Newest returns the newest full backup, or the zero Base.
func (c *Catalog) Newest() Base {
	if len(c.Bases) == 0 {
		return Base{}
	}
	return c.Bases[len(c.Bases)-1]
}

// HasGap reports whether the log lacks entries after the newest full backup, so that its end cannot be restored.
func (c *Catalog) HasGap() bool {
	return len(c.Runs) > 0 && c.Runs[len(c.Runs)-1].First > c.Newest().Index+1
}

// Reach returns the last index and the last moment that can be restored from a full backup.
func (c *Catalog) Reach(b Base) (uint64, time.Time) {
	for _, run := range c.Runs {
		joins := run.First <= b.Index+1
		endsLater := run.Last > b.Index || (run.Last == b.Index && run.Time.After(b.Time))
		if !joins || !endsLater {
			continue
		}

		// The name of a full backup rounds its time up, and that of a segment down. A restore would reject
		// the segment's time as being before the backup.
		if run.Time.Add(time.Millisecond).Equal(b.Time) {
			return run.Last, b.Time
		}
		return run.Last, run.Time
	}
	return b.Index, b.Time
}

// Periods returns the periods that can be restored, oldest first.
func (c *Catalog) Periods() []api.Period {
	periods := []api.Period{}
	var reached uint64
	for i, b := range c.Bases {
		if i == 0 || b.Index > reached || c.logEndsBefore(b, reached, periods[len(periods)-1].To) {
			periods = append(periods, api.Period{From: b.Time})
		}
		p := &periods[len(periods)-1]
		reached, p.To = c.Reach(b)
		p.FullBackups++
	}
	return periods
}

// logEndsBefore reports whether a period that ends at an index and a time lacks the heartbeat that leads to b.
// The name of a full backup rounds its time up, and that of a segment down.
func (c *Catalog) logEndsBefore(b Base, index uint64, end time.Time) bool {
	return len(c.Runs) > 0 && b.Index == index && b.Time.Sub(end) > time.Millisecond
}
