package packages

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/backoff"
	"nekoq/internal/leader"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	firstRetry = time.Second
	// maxPause bounds the time between two passes while there are packages. No event says that one is no longer used.
	maxPause = 10 * time.Minute
)

// maintain keeps the files of this node in step with the rows. Without packages it runs no timer.
func (s *Service) maintain() {
	pause := min(s.opts.Grace/4, maxPause)
	retry := backoff.Backoff{Min: firstRetry, Max: pause}
	loop := leader.Loop{
		Clock:         s.Clock,
		Events:        s.Events,
		Subscriptions: []leader.Subscription{{Topic: table.TopicPackages, Buffer: 64}},
		Signal:        s.maintenanceDue,
	}

	loop.Run(s.ctx, func(leader.Wakeup) leader.Next {
		idle, err := s.reconcile(replica.RetentionTime(s.ctx, s.Replica, s.Clock.Now()).Add(-s.opts.Grace))
		if err != nil {
			s.Logger.Debug("package maintenance is incomplete", "error", err)
			return leader.WaitAtMost(retry.Next())
		}

		retry.Reset()
		if idle {
			return leader.Wait()
		}
		return leader.WaitAtMost(pause)
	})
}

// reconcile removes what has been unused since the cutoff, and then copies what is missing.
func (s *Service) reconcile(cutoff time.Time) (idle bool, err error) {
	uploads := s.uploads.removeIf(func(_ string, touched time.Time) bool { return touched.Before(cutoff) })
	collectErr := s.collectRows(cutoff)

	wanted, err := s.readRows(replica.Stale)
	if err != nil {
		return false, err
	}
	files := listFiles(s.store.dir)
	err = errors.Join(collectErr, s.removeOrphans(files, wanted, cutoff), s.copyMissing(wanted))
	return uploads+len(wanted)+len(files) == 0, err
}

// readRows returns the packages of the cluster by hash.
func (s *Service) readRows(c replica.Consistency) (map[string]api.Package, error) {
	all := map[string]api.Package{}
	return all, s.Read(s.ctx, c, func(view *state.View) error {
		return table.ScanPackages(view, "", func(row *table.Package) bool {
			all[row.Hash] = row.File()
			return true
		})
	})
}

// collectRows deletes the rows that no release uses. Only the leader does.
func (s *Service) collectRows(cutoff time.Time) error {
	if !s.Replica.IsLeader() {
		return nil
	}

	unused, err := platform.Fetch(s.ctx, &s.Deps, replica.Stale, func(view *state.View) ([]table.Package, error) {
		return table.UnusedPackages(view, cutoff)
	})
	if err != nil || len(unused) == 0 {
		return err
	}
	return s.Submit(s.ctx, table.KindCollectPackages, &table.CollectPackages{Before: cutoff})
}

// removeOrphans removes the files without a row. A recent one may be waiting for its row.
func (s *Service) removeOrphans(files []fs.FileInfo, wanted map[string]api.Package, cutoff time.Time) error {
	isOrphan := func(file fs.FileInfo) bool {
		_, hasRow := wanted[file.Name()]
		return !hasRow && file.ModTime().Before(cutoff) && api.CheckHash("hash", file.Name()) == nil
	}
	if !slices.ContainsFunc(files, isOrphan) {
		return nil
	}

	// A node that is behind must not remove a copy that a majority counts on.
	wanted, err := s.readRows(replica.Linearizable)
	if err != nil {
		return err
	}
	for _, file := range files {
		if isOrphan(file) {
			err = errors.Join(err, s.store.removeIf(file.Name(), isOrphan))
		}
	}
	return err
}

func (s *Service) copyMissing(wanted map[string]api.Package) (lastErr error) {
	bytes, missing := int64(0), 0
	for _, hash := range slices.Sorted(maps.Keys(wanted)) {
		p := wanted[hash]
		bytes += p.Size
		if s.store.has(p) {
			continue
		}
		if err := s.ensure(s.ctx, p, "", false); err != nil {
			missing, lastErr = missing+1, err
		}
		if err := s.ctx.Err(); err != nil {
			return err
		}
	}

	if missing > s.missing {
		s.Logger.Warn("this node lacks packages and will keep trying to copy them", "packages", missing, "error", lastErr)
	}
	s.missing = missing
	s.metrics.bytes.Set(float64(bytes))
	s.metrics.missing.Set(float64(missing))
	return lastErr
}
