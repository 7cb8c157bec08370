package recovery

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// followBulk keeps the streams and the packages current until ctx ends.
func (s *standby) followBulk(ctx context.Context) {
	_ = s.dropDamagedSnapshots(ctx) // a promotion checks them again

	for ctx.Err() == nil {
		lacking, err := s.fetchBulk(ctx)
		pause := bulkInterval
		if errs.Has(err, errs.Corrupt) {
			pause = unusableInterval
		} else if err == nil && len(lacking) > 0 {
			err = errs.New(errs.NotFound, "the standby lacks %s", lacking[0])
		}
		_ = s.report(ctx, &s.bulkErr, err) // the other loop fails too if the disk does

		select {
		case <-time.After(pause):
		case <-s.bulkDue:
		case <-ctx.Done():
		}
	}
}

// requestBulk ends the pause of followBulk.
func (s *standby) requestBulk() {
	select {
	case s.bulkDue <- struct{}{}:
	default:
	}
}

// fetchBulk fetches the streams and the packages. It describes the packages that are lacking.
func (s *standby) fetchBulk(ctx context.Context) (lacking []string, _ error) {
	// A handover uploads all else before its log entry, so a listing that begins after that entry has it all.
	before := s.snapshot()

	streamsErr := s.fetchStreams(ctx, before)
	if isTransient(streamsErr) {
		return nil, streamsErr
	}
	lacking, packagesErr := s.restorePackages(ctx, filepath.Join(s.dir, stateDir), s.packages)
	maps.DeleteFunc(s.packages, func(_ string, has bool) bool { return !has })

	fetchErr := cmp.Or(streamsErr, packagesErr)
	saveErr := s.update(func(status *Standby) {
		status.Packages = slices.Sorted(maps.Keys(s.packages))
		status.LacksPackages = len(lacking) > 0
		if fetchErr == nil {
			status.FetchedHandover = before.HandedOverAt
		}
	})
	return lacking, cmp.Or(fetchErr, saveErr)
}

// fetchStreams takes each stream from the newest full backup that has it. It fails if a backup that may have a newer
// or a missing stream is unusable, even if older ones have worked.
func (s *standby) fetchStreams(ctx context.Context, before Standby) error {
	bases, _, err := s.undisputedBases(ctx)
	if err != nil {
		return err
	}

	quiet := *s.Tool
	quiet.Report = func(int64, int64) {}
	reader := &replayer{Tool: &quiet, repo: s.repo, machine: s.machine, spool: s.spool, newestBase: before.NewestBase}
	newest := bases[len(bases)-1].Name()
	if newest == s.gathered {
		return reader.checkNewest(before.Base)
	}

	g, err := reader.gatherStreams(ctx, bases, s.snapshotDir(), before.streamSet())
	if err == nil && g.base != "" && g.base >= before.Base {
		err = s.update(func(status *Standby) {
			status.Base = g.base
			status.Manifest = g.manifest
			status.Streams = g.snapshots
			status.StreamAges = g.search.Ages()
		})
	}
	if err != nil {
		return err
	}
	if err := s.removeOtherStreams(); err != nil {
		return err
	}

	if err := s.tendSpool(ctx, reader, bases); err != nil {
		return err
	}

	mayHaveMore := g.base < newest || len(g.search.Ages().Missing) > 0
	if mayHaveMore && g.unusable != nil {
		return g.unusable
	}
	s.gathered = newest
	return reader.checkNewest(s.snapshot().Base)
}

func (s *standby) snapshotDir() snapshotDir { return snapshotDir(filepath.Join(s.dir, snapshotsDir)) }

func streamsOf(dir, base string) string { return filepath.Join(dir, streamsDir, "of-"+path.Base(base)) }

// removeOtherStreams removes old and unfinished copies of the streams.
func (s *standby) removeOtherStreams() (err error) {
	status := s.snapshot()
	inUse := map[string]bool{}
	for _, snapshot := range status.Streams {
		inUse[s.snapshotDir().path(snapshot)] = true
	}
	inUse[streamsOf(s.dir, status.Base)] = status.hasRestoredStreams()

	for _, dir := range []string{snapshotsDir, streamsDir} {
		entries, _ := os.ReadDir(filepath.Join(s.dir, dir))
		for _, e := range entries {
			if other := filepath.Join(s.dir, dir, e.Name()); !inUse[other] {
				err = errors.Join(err, os.RemoveAll(other))
			}
		}
	}
	return dirError(s.dir, err)
}

// dropDamagedSnapshots makes the streams whose files are lost or damaged count as missing, until they are fetched again.
func (s *standby) dropDamagedSnapshots(ctx context.Context) error {
	var damaged []string
	for _, snapshot := range s.snapshot().Streams {
		switch err := s.snapshotDir().check(snapshot); {
		case ctx.Err() != nil:
			return ctx.Err()
		case isTransient(err):
			return err
		case err != nil:
			s.Warnf("the standby's copy of stream %s is unusable: %s", snapshot.Name, errs.From(err).Message)
			damaged = append(damaged, snapshot.Name)
		}
	}
	return s.update(func(status *Standby) { status.dropStreams(damaged) })
}

// unfetchedPackages describes the packages that the state needs and the standby lacks, without asking the store.
func (s *standby) unfetchedPackages() (lacking []string, _ error) {
	if status := s.snapshot(); status.hasRestoredStreams() && status.Packages == nil {
		return nil, nil // earlier releases kept no list
	}

	err := withView(s.machine, func(view *state.View) error {
		sizes, err := s.RecentPackages(view)
		for _, hash := range slices.Sorted(maps.Keys(sizes)) {
			if !s.packages[hash] {
				lacking = append(lacking, "a package: the standby has not fetched "+hash)
			}
		}
		return err
	})
	return lacking, err
}
