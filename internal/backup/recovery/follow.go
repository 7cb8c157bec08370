package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

const (
	followInterval = time.Second
	// bulkInterval is how often a standby looks for streams and packages.
	bulkInterval = 10 * time.Second
	// unusableInterval is how long it waits before it downloads an unusable full backup again.
	unusableInterval = time.Minute
	// firstBackupTimeout lets a standby start together with its cluster.
	firstBackupTimeout = 30 * time.Second
	lockInterval       = 100 * time.Millisecond
	// fullDiskInterval is how long a standby waits for free space before it tries again.
	fullDiskInterval = 5 * time.Second
)

// Follow keeps the standby in dir current, until ctx ends or it is promoted. The directory remembers its cluster.
// readKeys is called again after a failure, so that a rotated key can be added.
func (t *Tool) Follow(ctx context.Context, dir, url, cluster string, readKeys func() (*seal.Keyring, error)) error {
	keys, err := readKeys()
	if err != nil {
		return err
	}
	if err := t.prepareStandby(ctx, dir, url, cluster, keys); err != nil {
		return err
	}
	following, err := lock(dir, followLock)
	if err != nil {
		return err
	}
	defer func() { _ = following.Close() }()

	full := &fullDisk{dir: dir, warnf: t.Warnf}
	defer full.end()

	for ; ctx.Err() == nil; sleep.For(ctx, lockInterval) {
		if isLocked(dir, promoteLock) {
			continue
		}
		if s, err := ReadStandby(dir); err != nil || s.Promoted != nil {
			return err
		}
		err := t.withStandby(ctx, dir, url, keys, func(s *standby) error { return s.follow(ctx, readKeys, full) })
		if errs.DiskFull(err) {
			err = full.wait(ctx, err)
		}
		if err != nil && !isLocked(dir, promoteLock) {
			return err
		}
	}
	return nil
}

// fullDisk reports a disk that is too full for the status of a standby. It uses a lock, which needs no space.
type fullDisk struct {
	dir   string
	warnf func(format string, args ...any)
	held  *os.File
}

// wait reports the disk as full until end is called, and pauses.
func (d *fullDisk) wait(ctx context.Context, cause error) (err error) {
	if d.held == nil {
		d.warnf("%s; retrying", errs.From(cause).Message)
		if d.held, err = lock(d.dir, fullLock); err != nil {
			return err
		}
	}
	sleep.For(ctx, fullDiskInterval)
	return nil
}

func (d *fullDisk) end() {
	if d.held != nil {
		_ = d.held.Close()
		d.held = nil
	}
}

// prepareStandby makes an empty directory that of a standby, or checks that it is one.
func (t *Tool) prepareStandby(ctx context.Context, dir, url, cluster string, keys *seal.Keyring) error {
	switch s, err := ReadStandby(dir); {
	case errs.Has(err, errs.NotFound):
		err := t.createStandby(ctx, dir, url, cluster, keys)
		if errs.Has(err, errs.NotFound) {
			t.Warnf("waiting up to %s for the cluster's first full backup", firstBackupTimeout)
		}
		for start := time.Now(); errs.Has(err, errs.NotFound) && time.Since(start) < firstBackupTimeout && sleep.For(ctx, followInterval); {
			err = t.createStandby(ctx, dir, url, cluster, keys)
		}
		if err != nil {
			return err
		}
	case err != nil:
		return err
	case s.Drill:
		return errDrillCopy(dir)
	case s.Promoted != nil:
		return errs.New(errs.Conflict, "the standby in %s was promoted; start it with `nekoq serve`, or follow in an empty directory", dir)
	case cluster != "" && cluster != s.Cluster:
		return errs.New(errs.Conflict, "the standby in %s follows cluster %s; follow another one in an empty directory", dir, s.Cluster)
	}
	return dirError(dir, os.MkdirAll(filepath.Join(dir, stateDir), 0o700))
}

func (t *Tool) createStandby(ctx context.Context, dir, url, cluster string, keys *seal.Keyring) error {
	if err := CheckTarget("--data-dir", dir, url); err != nil {
		return err
	}
	store, err := t.OpenStore(url)
	if err != nil {
		return err
	}
	defer store.Close()
	claim, err := claimEmpty(dir)
	if err != nil {
		return err
	}
	defer func() { _ = claim.Close() }()

	repo, err := backuprepo.Find(ctx, store, cluster, keys)
	if err != nil {
		return err
	}

	if err := t.checkFollowable(ctx, repo); err != nil {
		return err
	}
	bases, _, err := repo.Bases(ctx)
	if len(bases) > 0 {
		_, err = repo.Manifest(ctx, bases[len(bases)-1]) // a wrong key fails the command at once
	}
	if err != nil && !errs.Has(err, errs.Corrupt) {
		return err
	}

	if _, err := mergeKeys(dir, keys); err != nil {
		return err
	}
	return (&Standby{ID: rand.Text(), URL: url, Cluster: repo.Cluster}).save(dir)
}

// follow runs until ctx ends, a promotion begins, or the spool must be replaced.
func (s *standby) follow(ctx context.Context, readKeys func() (*seal.Keyring, error), full *fullDisk) error {
	// A handover may have been undone while nothing followed.
	if err := s.noteHandoverSeen(time.Time{}); err != nil {
		return err
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if full.held != nil { // only the log can show that there is space again
		s.logErr = errs.New(errs.FailedPrecond, "%s", s.status.Error)
	}
	s.retryWhileFollowing(ctx)
	wg.Go(func() {
		for !isLocked(s.dir, promoteLock) && sleep.For(ctx, lockInterval) {
		}
		cancel()
	})

	// Downloading a full backup must not delay the log.
	wg.Go(func() { s.followBulk(ctx) })

	for ctx.Err() == nil && s.machine.Err() == nil && s.spool.err() == nil {
		start := time.Now()
		logErr := s.catchUp(ctx, false /* thorough */)
		if logErr == nil {
			logErr = s.noteHandoverSeen(time.Now())
		}
		replacedErr := s.checkNotReplaced(ctx)
		if err := s.report(ctx, &s.logErr, cmp.Or(replacedErr, logErr)); err != nil {
			return err
		}
		full.end()
		if s.snapshot().Error != "" {
			s.addKeys(readKeys)
		}
		sleep.For(ctx, followInterval-time.Since(start))
	}
	return s.machine.Err()
}

// noteHandoverSeen records when the standby has reached the end of the log, if that is a handover.
func (s *standby) noteHandoverSeen(at time.Time) error {
	return s.update(func(status *Standby) {
		if status.HandedOver {
			status.HandoverSeen = at.UTC()
		}
	})
}

func (s *standby) addKeys(readKeys func() (*seal.Keyring, error)) {
	keys, _ := readKeys() // the file may be gone; the data directory has its own
	if keys, err := mergeRotated(s.dir, keys); err == nil {
		for _, key := range keys.Keys() {
			s.repo.Keys.Add(key)
		}
	}
}

// report records the outcome of one of the loops in slot, and tells the user what has changed.
func (s *standby) report(ctx context.Context, slot *error, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return s.update(func(status *Standby) {
		*slot = err
		before := status.Error
		status.Error = ""
		if err := cmp.Or(s.storeErr, s.logErr, s.bulkErr); err != nil {
			status.Error = errs.From(err).Message
		}
		if status.Error != before {
			s.Warnf("%s", cmp.Or(status.Error, "the standby follows the backup again"))
		}
	})
}
