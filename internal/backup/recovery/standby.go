package recovery

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// standby is an open standby. One goroutine may call catchUp, and another fetchBulk.
type standby struct {
	replayer
	dir      string
	packages map[string]bool
	gathered string        // the newest full backup when the streams were last gathered without a failure
	bulkDue  chan struct{} // has a value once the log has shown that there is something to fetch

	loadErr      error // why no full backup was usable at loadFailedAt
	loadFailedAt time.Time
	marker       markerCheck

	mu              sync.Mutex
	status          Standby
	unsaved         bool // the last attempt to store the status has failed
	logErr, bulkErr error
	storeErr        error // is being retried
}

// withStandby opens the standby in dir, once no other process works in it. url may be "" and keys nil, for those it has.
func (t *Tool) withStandby(ctx context.Context, dir, url string, keys *seal.Keyring, fn func(*standby) error) error {
	working, err := awaitLock(ctx, dir, stateLock)
	if err != nil {
		return err
	}
	defer func() { _ = working.Close() }()

	status, err := ReadStandby(dir)
	if err == nil {
		keys, err = mergeRotated(dir, keys)
	}
	if err != nil {
		return err
	}
	status.URL = cmp.Or(url, status.URL)
	store, err := objectstore.Open(status.URL, nil)
	if err != nil {
		return err
	}
	defer store.Close()

	return t.withState(filepath.Join(dir, stateDir), state.Logged, func(m *state.Machine) error {
		s := &standby{dir: dir, status: *status, packages: map[string]bool{}, bulkDue: make(chan struct{}, 1)}
		for _, hash := range status.Packages {
			s.packages[hash] = true
		}
		s.replayer = replayer{Tool: t, machine: m, repo: &backuprepo.Repo{Store: store, Cluster: status.Cluster, Keys: keys}}
		// After a crash, the state file may be older than the status.
		if view := m.View(); view != nil {
			if view.Index() > 0 {
				s.moment = time.Unix(0, view.Time()).UTC().Truncate(time.Millisecond).Add(-time.Millisecond)
			}
			view.Release()
		}

		s.eventLogs = status.EventLogs
		return withSpool(filepath.Join(dir, Unpromoted), s.applied(), true /* durable */, func(spool *spool) error {
			if spool.wasDamaged {
				t.Warnf("%s was damaged; the messages of event logs are fetched again", spoolFile)
			}
			s.spool = spool
			return fn(s)
		})
	})
}

// mergeRotated is mergeKeys for the keys of the same cluster. The promoted cluster would encrypt with a foreign one.
func mergeRotated(dir string, keys *seal.Keyring) (*seal.Keyring, error) {
	stored, err := mergeKeys(dir, nil)
	if err != nil || keys == nil {
		return stored, err
	}
	if known := stored.Keys(); len(known) > 0 && !slices.ContainsFunc(keys.Keys(), func(k seal.Key) bool { return slices.Contains(known, k) }) {
		return nil, errs.New(errs.FailedPrecond, "--key: the file is of another cluster, or lacks the standby's earlier key %s", known[len(known)-1].ID())
	}
	return mergeKeys(dir, keys)
}

// update changes the status, and stores it if it differs.
func (s *standby) update(change func(*Standby)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.status
	change(&s.status)
	if !s.unsaved && reflect.DeepEqual(before, s.status) {
		return nil
	}

	err := s.status.save(s.dir)
	s.unsaved = err != nil
	return err
}

func (s *standby) snapshot() Standby {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// catchUp applies the new segments. If they do not lead to the newest full backup, it starts again from that.
// Unless it is thorough, it lists the full backups only while the log brings nothing.
func (s *standby) catchUp(ctx context.Context, thorough bool) error {
	err := s.applyLog(ctx)
	if isTransient(err) {
		return err
	}
	logIsLive := err == nil && s.snapshot().Continuous && time.Since(s.moment) < maxSilence
	if logIsLive && !thorough {
		return nil
	}

	bases, forks, err := s.undisputedBases(ctx)
	if err != nil {
		return err
	}

	// The log is uploaded before a full backup, so it reaches those that were just listed, unless it is broken.
	err = s.applyLog(ctx)
	if isTransient(err) {
		return err
	}
	if !supersedes(bases[len(bases)-1], s.applied(), s.snapshot().Diverged) {
		if text := s.describeFork(forks, s.applied(), s.applied()); text != "" {
			return errs.New(errs.Corrupt, "%s; the standby may have the data of either until the original's next full backup", text)
		}
		return err
	}

	if !thorough && time.Since(s.loadFailedAt) < unusableInterval {
		return s.loadErr
	}
	return s.reload(ctx, bases, err)
}

// supersedes reports whether a full backup is better than a state that has the log up to applied.
func supersedes(b backuprepo.Base, applied uint64, diverged bool) bool {
	if diverged {
		return b.Index >= applied
	}
	return b.Index > applied
}

// reload replaces the state with a newer full backup, and applies the log after it.
func (s *standby) reload(ctx context.Context, bases []backuprepo.Base, cause error) error {
	rt := route{bases: slices.Clone(bases)}
	slices.Reverse(rt.bases)
	if s.applied() > 0 {
		rt.bases = rt.bases[:1]
	}
	b, err := s.loadAny(ctx, rt, "", &api.Restored{})
	if errs.Has(err, errs.Corrupt) {
		s.loadErr = err
		s.loadFailedAt = time.Now()
	}
	if err != nil {
		return err
	}

	if cause != nil && s.snapshot().Error == "" {
		s.Warnf("%s", errs.From(cause).Message)
	}
	s.Warnf("loaded the full backup of cluster %s from %s", s.repo.Cluster, backuprepo.FormatTime(b.Time))
	s.newestBase = max(s.newestBase, b.Name())

	// The log is applied even if the status cannot be saved, so that a promotion has all of it.
	saveErr := s.update(func(status *Standby) {
		status.Diverged = false
		status.Continuous = false
	})
	logErr := s.applyLog(ctx)
	return cmp.Or(saveErr, logErr)
}

func (s *standby) applyLog(ctx context.Context) error {
	switch {
	case s.applied() == 0:
		return nil
	case s.snapshot().Diverged:
		return errs.New(errs.Corrupt, "the standby's hash differs from the cluster's; it needs a new full backup (`nekoq backup upload`)")
	}

	hasLog := false
	published := time.Now()
	s.onSegment = func(backuprepo.Segment) {
		hasLog = true
		if time.Since(published) > followInterval {
			published = time.Now()
			_ = s.publish(hasLog, false) // the call below reports a failure
		}
	}
	err := s.replay(ctx, wholeLog)
	if errors.Is(err, errDiverged) {
		s.Warnf("%s", errs.From(err).Message)
	}

	diverged := errors.Is(err, errDiverged) && s.machine.Err() == nil
	publishErr := s.publish(hasLog, diverged)
	return cmp.Or(publishErr, err)
}

// publish copies the position of the state to the status.
func (s *standby) publish(hasLog, diverged bool) error {
	return withView(s.machine, func(view *state.View) error {
		return s.update(func(status *Standby) {
			handedOverAt := handoverTime(state.SiteOf(view))
			if s.newestBase > status.NewestBase || !handedOverAt.Equal(status.HandedOverAt) {
				s.requestBulk()
			}
			status.NewestBase = max(status.NewestBase, s.newestBase)
			status.HandedOverAt = handedOverAt

			if status.Index != view.Index() || s.moment.After(status.Moment) {
				status.Moment = s.moment
			}
			status.Index = view.Index()
			status.Revision = view.Revision()
			status.HandedOver = state.SiteOf(view).Mode == state.SiteHandedOver
			status.Continuous = status.Continuous || hasLog
			status.Diverged = diverged
			status.EventLogs = s.eventLogs
		})
	})
}

// handoverTime returns when a site was handed over, or the zero time.
func handoverTime(site state.Site) time.Time {
	if site.Mode != state.SiteHandedOver {
		return time.Time{}
	}
	return time.Unix(0, site.Since).UTC()
}
