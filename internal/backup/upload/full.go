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

	// A failed attempt is repeated after five times its duration, within these limits.
	minRetry, maxRetry = 5 * time.Second, 5 * time.Minute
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

func (f *fullUploader) step(ctx context.Context) error {
	f.busy.Lock()
	defer f.busy.Unlock()
	if start := time.Now(); f.err == nil || start.After(f.retryAt) {
		f.err = f.maintain(ctx)
		f.retryAt = time.Now().Add(min(max(5*time.Since(start), minRetry), maxRetry))
	}
	return f.err
}

// maintain takes a full backup if one is due or the log has a gap, and then deletes what is older than keep_for.
func (f *fullUploader) maintain(ctx context.Context) error {
	if err := f.list(ctx); err != nil || f.mode(ctx) != state.SiteActive {
		return err
	}

	c := f.catalog.get()
	policy := f.Policy()
	now := f.Clock.Now()
	// If one is needed, an incomplete backup is better than none.
	needed := c.HasGap() || c.Newest().Time.Before(policy.Due) || c.Newest().Time.After(now.Add(time.Minute))
	if needed || c.Newest().Incomplete {
		file, err := f.take(ctx, needed || policy.AllowIncomplete, false /* urgent */)
		if err != nil || policy.AllowIncomplete {
			return err
		}
		return file.Manifest.CheckComplete()
	}

	n := backuprepo.Expired(c.Bases, replica.RetentionTime(ctx, f.Replica, now).Add(-policy.KeepFor), now)
	if n == 0 {
		return nil
	}
	inUse, err := f.packages.recent(ctx)
	if err != nil {
		return err
	}
	f.catalog.setBases(c.Bases[n:])
	f.checked = max(f.checked, c.Bases[n].Index)
	return f.repo.Prune(ctx, c.Bases, n, inUse)
}

// list checks that the store still has the full backups and the end of the log, and otherwise lists it again.
func (f *fullUploader) list(ctx context.Context) error {
	known := f.catalog.get()
	if since := time.Since(f.checkedAt); f.err == nil && (since < pollInterval || (since < idleCheckInterval && endOf(known.Runs) == f.checked)) {
		return nil
	}
	lost, err := f.findLoss(ctx, known)
	if err != nil {
		return err
	}
	if lost {
		f.reportLoss()
	}

	if lost || time.Since(f.listedAt) >= listInterval {
		if err := f.catalog.refresh(ctx, f.repo); err != nil {
			return err
		}
		f.packages.listed.Store(false)
		f.listedAt, known = time.Now(), f.catalog.get()
	}
	f.checkedAt, f.checked = time.Now(), endOf(known.Runs)
	return nil
}

func endOf(runs backuprepo.Runs) uint64 {
	if len(runs) == 0 {
		return 0
	}
	return runs[len(runs)-1].Last
}

// findLoss reports whether a known full backup is missing, or a known part of the log since the last check.
func (f *fullUploader) findLoss(ctx context.Context, known backuprepo.Catalog) (bool, error) {
	bases, _, err := f.repo.Bases(ctx)
	if err != nil || f.listedAt.IsZero() {
		return false, err
	}
	var stored backuprepo.Runs
	for s, err := range f.repo.Segments(ctx, f.checked, nil) {
		if err != nil {
			return false, err
		}
		stored = stored.Add(s)
	}

	for _, run := range known.Runs {
		covers := func(s backuprepo.Segment) bool { return s.First <= max(run.First, f.checked) && s.Last >= run.Last }
		if run.Last >= f.checked && !slices.ContainsFunc(stored, covers) {
			return true, nil
		}
	}
	return slices.ContainsFunc(known.Bases, func(b backuprepo.Base) bool { return !slices.Contains(bases, b) }), nil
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
	b := backuprepo.Base{Index: index, Revision: m.Revision, Time: m.Taken, Incomplete: len(m.Omissions()) > 0 && !f.Policy().AllowIncomplete}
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
	if err == nil {
		err = f.readBack(ctx, b.Name())
	}
	if err != nil {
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
