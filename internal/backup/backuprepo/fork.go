package backuprepo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"nekoq/services/errs"
)

// Fork is a range of indexes in which the store has objects of two histories, because a copy of a server has
// uploaded under the same ID. A replay cannot tell them apart, so no moment in the range counts as restorable.
type Fork struct {
	After uint64    // the last index before the range
	Time  time.Time // when the log was current at After; zero if unknown
	Last  uint64
}

// Name returns the name of the fork's marker.
func (f Fork) Name() string {
	return fmt.Sprintf("forks/%020d-%s-%d", f.After, f.Time.UTC().Format(nameTime), f.Last)
}

// Overlaps reports whether the range has any index from first to last.
func (f Fork) Overlaps(first, last uint64) bool { return last > f.After && first <= f.Last }

// Forks is a list of forks.
type Forks []Fork

// Merged returns the forks in ascending order, and joins those that overlap or touch.
func (forks Forks) Merged() (merged Forks) {
	sorted := slices.SortedFunc(slices.Values(forks), func(a, b Fork) int {
		return cmp.Or(cmp.Compare(a.After, b.After), b.Time.Compare(a.Time))
	})
	for _, f := range sorted {
		if n := len(merged) - 1; n >= 0 && f.After <= merged[n].Last {
			merged[n].Last = max(merged[n].Last, f.Last)
		} else {
			merged = append(merged, f)
		}
	}
	return merged
}

// Overlap reports whether a fork has any index from first to last.
func (forks Forks) Overlap(first, last uint64) bool {
	return slices.ContainsFunc(forks, func(f Fork) bool { return f.Overlaps(first, last) })
}

// Without returns the catalog without the full backups and the parts of the log that lie in forks.
func (c Catalog) Without(forks Forks) Catalog {
	c.Bases = slices.DeleteFunc(slices.Clone(c.Bases), func(b Base) bool { return forks.Overlap(b.Index, b.Index) })
	for _, f := range forks {
		c.Runs = c.Runs.without(f)
	}
	return c
}

func (runs Runs) without(f Fork) (rest Runs) {
	for _, run := range runs {
		if !f.Overlaps(min(run.First, run.Last), run.Last) {
			rest = append(rest, run)
			continue
		}
		if run.First <= f.After+1 && !f.Time.IsZero() {
			rest = append(rest, Segment{First: run.First, Last: f.After, Time: f.Time})
		}
		if run.Last > f.Last {
			rest = append(rest, Segment{First: f.Last + 1, Last: run.Last, Time: run.Time})
		}
	}
	return rest
}

// Forks returns the forks that have an authentic marker.
func (r *Repo) Forks(ctx context.Context) (Forks, error) {
	forks, _, err := r.CheckForks(ctx)
	return forks, err
}

// CheckForks is Forks, and also says what is wrong with each other marker.
func (r *Repo) CheckForks(ctx context.Context) (forks Forks, damage []string, _ error) {
	listed, err := r.listForks(ctx)
	if err != nil {
		return nil, nil, err
	}

	for _, f := range listed {
		switch err := r.Check(ctx, f.Name()); {
		case err == nil, errs.Has(err, errs.NotFound): // the leader may just have replaced it by a wider one
			forks = append(forks, f)
		case errs.Has(err, errs.Corrupt), errs.Has(err, errs.FailedPrecond), errs.Has(err, errs.VersionTooOld):
			damage = append(damage, errs.From(err).Message)
		default:
			return nil, nil, err
		}
	}
	return forks, damage, nil
}

// listForks returns the forks that the names of the markers claim.
func (r *Repo) listForks(ctx context.Context) (forks Forks, _ error) {
	for object, err := range r.Store.List(ctx, r.Path("forks"), "") {
		if err != nil {
			return nil, err
		}
		var f Fork
		f.Time = parseName(object.Name, &f.After, &f.Last)
		if r.Path(f.Name()) == object.Name {
			forks = append(forks, f)
		}
	}
	return forks, nil
}

// MarkFork tells restores, later leaders and the other server about a fork.
func (r *Repo) MarkFork(ctx context.Context, f Fork) error {
	return r.put(ctx, f.Name(), nil, nil /* scratch */)
}
