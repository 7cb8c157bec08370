package upload

import (
	"context"
	"io"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// Listing costs money. The whole log is listed rarely, and its end only while it grows.
	listInterval      = time.Hour
	idleCheckInterval = time.Minute

	minRetry = 5 * time.Second
	maxRetry = 5 * time.Minute
)

// fullUploader takes and prunes full backups.
type fullUploader struct {
	*term
	busy clock.Mutex // guards the fields below

	listedAt, checkedAt time.Time
	checked             uint64 // the end of the log at checkedAt
	retryAt             time.Time
	err                 error // of the last attempt
}

// step calls maintain, unless that has failed too recently.
func (f *fullUploader) step(ctx context.Context) error {
	f.busy.Lock()
	defer f.busy.Unlock()
	start := time.Now()
	if f.err != nil && !start.After(f.retryAt) {
		return f.err
	}

	f.err = f.maintain(ctx)
	f.retryAt = time.Now().Add(retryDelay(time.Since(start)))
	return f.err
}

// retryDelay grows with the duration of a failed attempt, so that a large backup is not sent again and again.
func retryDelay(attempt time.Duration) time.Duration {
	return min(max(5*attempt, minRetry), maxRetry)
}

// fullTask is what the full backups need next.
type fullTask int

const (
	takeAny      fullTask = iota // even an incomplete backup is better than none
	takeComplete                 // to replace an incomplete one
	pruneExpired
)

// nextFullTask decides from what the store has. due is as in Policy.
func nextFullTask(c backuprepo.Catalog, due, now time.Time) fullTask {
	newest := c.Newest()
	byWrongClock := newest.Time.After(now.Add(time.Minute))
	switch {
	case newest.Time.Before(due), byWrongClock, c.HasGap():
		return takeAny
	case newest.Incomplete:
		return takeComplete
	default:
		return pruneExpired
	}
}

// maintain checks the store, and does the next task. A cluster that is not active only checks.
func (f *fullUploader) maintain(ctx context.Context) error {
	if err := f.list(ctx); err != nil {
		return err
	}
	if f.mode(ctx) != state.SiteActive {
		return nil
	}

	c := f.catalog.get()
	policy := f.Policy()
	now := f.Clock.Now()
	task := nextFullTask(c, policy.Due, now)
	if task == pruneExpired {
		return f.prune(ctx, c.Bases, policy.KeepFor, now)
	}

	file, err := f.take(ctx, task == takeAny || policy.AllowIncomplete, false /* urgent */)
	if err != nil || policy.AllowIncomplete {
		return err
	}
	return file.Manifest.CheckComplete() // an incomplete backup stays in the store, but counts as a failure
}

// prune deletes what no moment within keepFor needs.
func (f *fullUploader) prune(ctx context.Context, bases []backuprepo.Base, keepFor time.Duration, now time.Time) error {
	cutoff := replica.RetentionTime(ctx, f.Replica, now).Add(-keepFor)
	n := backuprepo.Expired(bases, cutoff, now)
	if n == 0 {
		return nil
	}
	inUse, err := f.packages.recent(ctx)
	if err != nil {
		return err
	}

	// Forget the objects first, so that the next check does not report them as lost.
	f.catalog.setBases(bases[n:])
	f.checked = max(f.checked, bases[n].Index)
	return f.repo.Prune(ctx, bases, n, inUse)
}

// isCheckDue reports whether to look for lost objects, given the index at which the uploaded log ends.
func (f *fullUploader) isCheckDue(logEnd uint64) bool {
	switch {
	case f.err != nil:
		return true
	case logEnd == f.checked:
		return time.Since(f.checkedAt) >= idleCheckInterval
	default:
		return time.Since(f.checkedAt) >= pollInterval
	}
}

// list checks that the store still has the full backups and the end of the log, and otherwise lists it again.
func (f *fullUploader) list(ctx context.Context) error {
	known := f.catalog.get()
	if !f.isCheckDue(known.Runs.End()) {
		return nil
	}
	lost, err := f.findLoss(ctx, known)
	if err != nil {
		return err
	}
	if lost {
		f.health.reportLoss()
	}

	if lost || time.Since(f.listedAt) >= listInterval {
		if err := f.catalog.refresh(ctx, f.repo); err != nil {
			return err
		}
		f.packages.listed.Store(false)
		f.listedAt = time.Now()
		known = f.catalog.get()
	}
	f.checkedAt = time.Now()
	f.checked = known.Runs.End()
	return nil
}

// findLoss reports whether a known full backup is missing, or a known part of the log since the last check.
func (f *fullUploader) findLoss(ctx context.Context, known backuprepo.Catalog) (bool, error) {
	bases, _, err := f.repo.Bases(ctx)
	if err != nil || f.listedAt.IsZero() {
		return false, err
	}

	listed := backuprepo.Catalog{Bases: bases}
	for s, err := range f.repo.Segments(ctx, f.checked, nil) {
		if err != nil {
			return false, err
		}
		listed.Runs = listed.Runs.Add(s)
	}
	return hasLoss(known, listed, f.checked), nil
}

// Upload takes a full backup now.
func (u *Uploader) Upload(ctx context.Context, allowIncomplete bool) (*api.File, error) {
	t, err := u.leading(ctx)
	if err != nil {
		return nil, err
	}
	t.full.busy.Lock()
	defer t.full.busy.Unlock()
	return t.full.take(ctx, allowIncomplete, false /* urgent */)
}

// take uploads a full backup and reads it back. The caller holds busy.
func (f *fullUploader) take(ctx context.Context, allowIncomplete, urgent bool) (file *api.File, err error) {
	err = f.takeInto(ctx, allowIncomplete, urgent, func(m *api.Manifest, index uint64, write func(io.Writer) error) (err error) {
		file, err = f.store(ctx, m, index, write)
		return err
	})
	return file, err
}

// takeInto is Take at an index that the stored log has begun before.
func (f *fullUploader) takeInto(ctx context.Context, allowIncomplete, urgent bool, sink Sink) error {
	if f.log != nil {
		if err := f.log.step(ctx); err != nil {
			return err
		}
	}
	return f.Take(ctx, allowIncomplete, urgent, sink)
}

func (f *fullUploader) store(ctx context.Context, m *api.Manifest, index uint64, write func(io.Writer) error) (*api.File, error) {
	m.Taken = m.Taken.Add(time.Millisecond) // it was rounded down
	m.ClusterID = f.repo.Cluster
	m.Continuous = f.log != nil
	b := backuprepo.Base{
		Index:      index,
		Revision:   m.Revision,
		Time:       m.Taken,
		Incomplete: len(m.Omissions()) > 0 && !f.Policy().AllowIncomplete,
	}

	known := f.catalog.get()
	if known.Newest().Index > index {
		return nil, errs.New(errs.Conflict, "object %s is newer than this node's data; "+
			"a server that was started from an older copy of its disk needs a new backup.url", f.repo.Path(known.Newest().Name()))
	}

	// A standby takes a full backup that the log does not reach for the end of a gap.
	if f.log != nil {
		if err := f.log.flush(ctx); err != nil {
			return nil, err
		}
	}
	if err := f.packages.step(ctx); err != nil && len(m.LeftOutPackages) == 0 {
		return nil, err
	}

	file := &api.File{Name: f.repo.Path(b.Name()), Manifest: *m}
	err := f.repo.Stream(ctx, b.Name(), m.Bytes(), func(w io.Writer) error { return write(counter{w, &file.Bytes}) })
	if err != nil {
		return nil, err
	}
	if err := f.readBack(ctx, b.Name()); err != nil {
		return nil, err
	}

	f.catalog.setBases(append(slices.Clip(known.Bases), b))
	f.Logger.Info("backup uploaded", "object", file.Name, "bytes", file.Bytes, "revision", m.Revision)
	return file, nil
}

type counter struct {
	io.Writer
	bytes *int64
}

func (c counter) Write(p []byte) (int, error) {
	*c.bytes += int64(len(p))
	return c.Writer.Write(p)
}
