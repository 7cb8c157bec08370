package backuprepo

import (
	"context"
	"time"
)

// span is the time that the backups of a cluster cover, by the names of its objects.
type span struct {
	firstFull, lastFull time.Time
	end                 time.Time // the last moment that can be restored
}

// span returns the zero span for a catalog without a full backup.
func (c *Catalog) span() span {
	if len(c.Bases) == 0 {
		return span{}
	}
	_, end := c.Reach(c.Newest())
	return span{firstFull: c.Bases[0].Time, lastFull: c.Newest().Time, end: end}
}

// readSpan lists only the log after the newest of the cluster's full backups.
func (r *Repo) readSpan(ctx context.Context, bases []Base) (span, error) {
	c := Catalog{Bases: bases}
	for s, err := range r.Segments(ctx, c.Newest().Index, nil) {
		if err != nil {
			return span{}, err
		}
		c.Runs = c.Runs.Add(s)
	}
	return c.span(), nil
}

// isOutdatedBy reports whether a cluster ended before one that was replaced, and so cannot be its successor. The
// original of a restore is such a cluster, although it has no marker.
//
// A replaced cluster that still runs takes no full backups, but uploads heartbeats. One that began after its last
// full backup may thus be a heartbeat behind it.
func (s span) isOutdatedBy(replaced span) bool {
	lag := replaced.end.Sub(s.end)
	if s.firstFull.After(replaced.lastFull) {
		return lag > quietPeriod
	}
	return lag > 0
}

// LaterClusters returns the IDs of the other clusters whose first full backup in the store is after a time.
func (r *Repo) LaterClusters(ctx context.Context, after time.Time) (ids []string, _ error) {
	dirs, err := r.Store.Dirs(ctx)
	if err != nil {
		return nil, err
	}

	for _, dir := range dirs {
		bases, _, err := (&Repo{Store: r.Store, Cluster: dir}).Bases(ctx)
		if err != nil {
			return nil, err
		}
		if dir != r.Cluster && len(bases) > 0 && bases[0].Time.After(after) {
			ids = append(ids, dir)
		}
	}
	return ids, nil
}

// EndsAfter reports whether the cluster has backups that reach beyond a time.
func (r *Repo) EndsAfter(ctx context.Context, after time.Time) (bool, error) {
	bases, _, err := r.Bases(ctx)
	if err != nil || len(bases) == 0 {
		return false, err
	}
	covered, err := r.readSpan(ctx, bases)
	return covered.end.After(after), err
}
