package backuprepo

import (
	"context"
	"path"
	"time"

	"golang.org/x/sync/errgroup"
)

// concurrentDeletes lets the segments of a day go in a few minutes.
const concurrentDeletes = 16

// Expired returns how many of the oldest full backups are not needed to restore any moment since cutoff. The
// first that stays is complete. A backup that a wrong clock has dated after now, or out of order, expires with the next one.
func Expired(bases []Base, cutoff, now time.Time) (n int) {
	var latest time.Time
	for i, b := range bases {
		switch {
		case b.Time.After(now.Add(time.Minute)) || b.Time.Before(latest):
			continue
		case b.Time.After(cutoff):
			return n
		case !b.Incomplete:
			n = i
		}
		latest = b.Time
	}
	return n
}

// Prune deletes what only the full backups before oldest needed. Delete those first, so that an interruption leaves
// none whose log is missing. It can be repeated. inUse has the packages of the current state.
func (r *Repo) Prune(ctx context.Context, oldest Base, inUse map[string]int64) error {
	deletes, deleting := errgroup.WithContext(ctx)
	deletes.SetLimit(concurrentDeletes)
	for s, err := range r.Segments(deleting, 0, nil) {
		if err != nil || s.Last >= oldest.Index {
			deletes.Go(func() error { return err })
			break
		}
		deletes.Go(func() error { return r.Store.Delete(deleting, r.Path(s.Name())) })
	}
	if err := deletes.Wait(); err != nil {
		return err
	}
	if err := r.pruneForks(ctx, oldest); err != nil {
		return err
	}
	return r.prunePackages(ctx, oldest, inUse)
}

func (r *Repo) pruneForks(ctx context.Context, oldest Base) error {
	forks, err := r.listForks(ctx)
	if err != nil {
		return err
	}
	for _, f := range forks {
		if f.Last >= oldest.Index {
			continue
		}
		if err := r.Store.Delete(ctx, r.Path(f.Name())); err != nil {
			return err
		}
	}
	return nil
}

// prunePackages keeps the packages of the oldest full backup, and those stored since: a package is stored again
// when it comes back into use.
func (r *Repo) prunePackages(ctx context.Context, oldest Base, inUse map[string]int64) error {
	m, err := r.Manifest(ctx, oldest)
	if err != nil {
		return err
	}
	if lacks(m, lacksAllPackages) { // so it does not name those that it needs
		return nil
	}
	needed := map[string]bool{}
	for _, hash := range m.LeftOutPackages {
		needed[hash] = true
	}
	for _, p := range m.Packages {
		needed[p.Hash] = true
	}

	const clockSkew = time.Hour
	for object, err := range r.Store.List(ctx, r.Path("packages"), "") {
		hash := path.Base(object.Name)
		if _, used := inUse[hash]; err == nil && !used && !needed[hash] && object.Modified.Before(oldest.Time.Add(-clockSkew)) {
			err = r.Store.Delete(ctx, object.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
