package upload

import (
	"context"
	"io"
	"math"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// fullUploader takes full backups.
type fullUploader struct {
	*term
	busy  clock.Mutex // is held while a backup is taken, and guards the fields below
	retry backoff

	gapClosedAt time.Time // when a full backup was last taken only for a gap in the event logs
}

// step calls maintain, unless that has failed too recently.
func (f *fullUploader) step(ctx context.Context) error {
	f.busy.Lock()
	defer f.busy.Unlock()
	return f.retry.do(func() error { return f.maintain(ctx) })
}

// fullTask is what the full backups need next.
type fullTask int

const (
	takeAny      fullTask = iota // even an incomplete backup is better than none
	takeComplete                 // to replace an incomplete one
	takeNone
)

// nextFullTask decides from what the store has. due is as in Policy.
func nextFullTask(s survey, due, now time.Time) fullTask {
	c := s.restorable()
	newest := c.Newest()
	byWrongClock := newest.Time.After(now.Add(time.Minute))
	newerIsLost := s.lastLost.Name() > newest.Name() && !s.lastLost.Time.After(now)
	isForked := s.forks.Overlap(newest.Index, math.MaxUint64)

	switch {
	case newest.Time.Before(due), byWrongClock, newerIsLost, isForked, s.hasGap():
		return takeAny
	case newest.Incomplete:
		return takeComplete
	default:
		return takeNone
	}
}

// maintain takes the full backup that is due, if the cluster is active.
func (f *fullUploader) maintain(ctx context.Context) error {
	f.checker.awaitFirst(ctx)
	if !f.health.hasWorked(listing) {
		return errNotTried
	}
	policy := f.Policy()
	task := nextFullTask(f.catalog.survey(), policy.Due, f.Clock.Now())
	closesGap := task == takeNone && f.events.hasGap() && time.Since(f.gapClosedAt) >= gapInterval
	if closesGap {
		task = takeComplete
	}
	if task == takeNone || f.mode(ctx) != state.SiteActive {
		return nil
	}
	applied, _ := f.Machine.Applied()
	if v := f.judgeForks(); v.isOpen && (v.isActive || !v.allowsFullBackup(applied)) {
		return errNotTried
	}

	file, err := f.take(ctx, task == takeAny || policy.AllowIncomplete, false /* urgent */)
	if err == nil && closesGap {
		f.gapClosedAt = time.Now()
	}
	if err != nil || policy.AllowIncomplete {
		return err
	}
	return file.Manifest.CheckComplete() // an incomplete backup stays in the store, but counts as a failure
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
	if err := objectstore.RepeatWhileBusy(ctx, f.checker.checkNow); err != nil {
		return err
	}
	if f.log != nil {
		if err := objectstore.RepeatWhileBusy(ctx, f.log.step); err != nil {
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

	if v := f.judgeForks(); !v.allowsFullBackup(index) {
		return nil, f.forkError(v)
	}

	// A standby takes a full backup that the log does not reach for the end of a gap.
	if f.log != nil {
		if err := objectstore.RepeatWhileBusy(ctx, f.log.flush); err != nil {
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
	readBack := func(ctx context.Context) error { return f.readBack(ctx, b.Name()) }
	if err := objectstore.RepeatWhileBusy(ctx, readBack); err != nil {
		if errs.Has(err, errs.Corrupt) {
			_ = f.checker.expire(ctx, b) // or a check that has seen it would report a loss
		}
		return nil, err
	}

	f.catalog.addBase(b, m)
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
