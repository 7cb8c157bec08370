package upload

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
)

// writeSegments uploads n segments, and returns the last.
func (f *fixture) writeSegments(n int) backuprepo.Segment {
	for range n {
		f.write()
		pass(uploadInterval)
	}
	_, segments := f.stored()
	return segments[len(segments)-1]
}

func (f *fixture) file(name string) string { return filepath.Join(f.dir, f.uploader.repo().Path(name)) }

// offers reports whether the status has a period with a moment.
func (f *fixture) offers(moment time.Time) bool {
	for _, p := range f.status().Periods {
		if !moment.Before(p.From) && !moment.After(p.To) {
			return true
		}
	}
	return false
}

var damages = map[string]func(path string) error{
	"missing":   os.Remove,
	"truncated": func(path string) error { return os.Truncate(path, 100) },
	"altered": func(path string) error {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		content[len(content)-1] ^= 1
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return err
		}
		return os.Chtimes(path, time.Now(), time.Now())
	},
}

func TestALostSegmentIsReportedUntilItIsBack(t *testing.T) {
	for name, damage := range damages {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t)
			before := f.writeSegments(2)
			victim := f.writeSegments(1)
			f.writeSegments(20)
			intact, err := os.ReadFile(f.file(victim.Name()))
			require.NoError(t, err)

			require.NoError(t, damage(f.file(victim.Name())))
			pass(roundInterval + uploadInterval)
			newest := f.writeSegments(1)
			for range 2 {
				require.Contains(t, f.status().Lost, "the log entries")
				require.True(t, f.offers(before.Time))
				require.False(t, f.offers(victim.Time))
				require.True(t, f.offers(newest.Time), "a full backup has closed the gap")
				f.restart()
			}

			require.NoError(t, os.WriteFile(f.file(victim.Name()), intact, 0o600))
			pass(roundInterval)
			require.Empty(t, f.status().Lost)
			require.True(t, f.offers(victim.Time))
		})
	}
}

func TestALossEndsWhenItExpires(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.NoError(t, os.Remove(f.file(f.writeSegments(1).Name())))
		pass(fullEvery - time.Minute)
		require.NotEmpty(t, f.status().Lost)
		pass(2 * time.Minute)
		require.Empty(t, f.status().Lost)
	})
}

func TestAnUnusableFullBackupIsNotOfferedAndIsReplaced(t *testing.T) {
	for name, damage := range damages {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t)
			early := f.writeSegments(10)
			c, _ := f.stored()
			require.NoError(t, damage(f.file(c.Newest().Name())))
			pass(roundInterval)

			for range 2 {
				require.Contains(t, f.status().Lost, c.Newest().Name())
				require.False(t, f.offers(early.Time))
				require.True(t, f.offers(f.writeSegments(1).Time))
				f.restart()
			}
		})
	}
}

// onePackage is the Packages of a node with one package in use.
type onePackage struct{}

func (onePackage) Recent(context.Context) (map[string]int64, error) {
	return map[string]int64{"hash": 4}, nil
}

func (onePackage) Verify(context.Context, string, int64) error { return nil }

func (onePackage) Open(string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("code")), nil
}

func TestALostPackageIsUploadedAgain(t *testing.T) {
	for name, damage := range damages {
		virtual.Run(t, name, func(t *testing.T) {
			f := newServer(t, t.TempDir(), true /* hasLog */)
			f.packages = onePackage{}
			f.write()
			f.start()
			pass(roundInterval + uploadInterval)

			require.NoError(t, damage(f.file(backuprepo.PackageName("hash"))))
			pass(roundInterval + uploadInterval)
			require.NoError(t, f.uploader.repo().Check(t.Context(), backuprepo.PackageName("hash")))
		})
	}
}

// passingPackage is a onePackage that is in use only at times.
type passingPackage struct {
	onePackage
	inUse atomic.Bool
}

func (p *passingPackage) Recent(ctx context.Context) (map[string]int64, error) {
	if !p.inUse.Load() {
		return nil, nil
	}
	return p.onePackage.Recent(ctx)
}

func TestALostPackageOfAPastMomentIsReported(t *testing.T) {
	for name, beforeLoss := range map[string]time.Duration{"only uploaded": 0, "listed": roundInterval} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newServer(t, t.TempDir(), true /* hasLog */)
			packages := &passingPackage{}
			f.packages = packages
			f.write()
			f.start()
			pass(roundInterval + uploadInterval)

			packages.inUse.Store(true)
			f.writeSegments(2)
			packages.inUse.Store(false)
			f.writeSegments(2)
			pass(beforeLoss)
			require.Empty(t, f.status().Lost)

			require.NoError(t, os.Remove(f.file(backuprepo.PackageName("hash"))))
			pass(roundInterval + uploadInterval)
			require.Contains(t, f.status().Lost, "packages/hash is missing")
		})
	}
}

func TestALostHeartbeatShortensThePeriod(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		write := f.writeSegments(1)
		pass(heartbeatInterval + uploadInterval)
		require.NoError(t, os.Remove(f.file(f.writeSegments(0).Name())))
		f.uploader.Check(t.Context())

		require.Equal(t, write.Time, f.status().Periods[0].To)
		require.Empty(t, f.status().Lost)
	})
}

func TestAPeriodWithoutItsKeyIsNotOffered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.uploader.Keys.Add(seal.Key{2})
		unreadable := f.writeSegments(2)
		f.restart() // with the first key alone
		require.Contains(t, f.status().Lost, "which the key file lacks")
		require.False(t, f.offers(unreadable.Time))

		f.uploader.Keys.Add(seal.Key{2})
		pass(roundInterval)
		require.Empty(t, f.status().Lost)
		require.True(t, f.offers(unreadable.Time))
	})
}

func TestAStoreThatCannotBeListedOffersNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.store.cannotList.Store(true)
		f.uploader.Check(t.Context())
		require.Empty(t, f.status().Periods)
		require.Equal(t, []string{api.StepListing}, steps(f.status()))

		f.store.cannotList.Store(false)
		pass(pollInterval)
		require.Len(t, f.status().Periods, 1)
		require.Empty(t, f.status().Failures)
	})
}

func TestALossInAnEarlierPageIsFound(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		victim := f.writeSegments(5)
		for range pageSegments + 20 {
			f.write()
			f.uploader.Flush(t.Context())
		}
		pass(2 * pollInterval)
		require.Empty(t, f.status().Lost)
		require.Len(t, f.status().Periods, 1)

		require.NoError(t, os.Remove(f.file(victim.Name())))
		pass(roundInterval)
		require.False(t, f.offers(victim.Time))
	})
}

func TestRequestsForTheStatusShareAListing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		before := f.store.logListings.Load()
		for range 100 {
			f.uploader.Check(t.Context())
		}
		require.Equal(t, before+1, f.store.logListings.Load())
	})
}

func TestRoundsGoThroughAWeekOfLogAtAFixedCost(t *testing.T) {
	const day = 24 * 60 * 60 / pageSegments
	pages := make([]*page, 7*day)
	for i := range pages {
		pages[i] = &page{listedAt: virtual.Start}
	}

	now := virtual.Start
	for range 2 * time.Hour / roundInterval {
		now = now.Add(roundInterval)
		due := duePages(pages, 6*day)
		require.Len(t, due, newerPagesPerRound+olderPagesPerRound)
		for _, i := range due {
			pages[i].listedAt = now
		}
	}
	require.WithinDuration(t, now, (&logInventory{pages[6*day:]}).listedSince(now), 6*time.Minute)
	require.WithinDuration(t, now, (&logInventory{pages}).listedSince(now), 48*time.Minute)
}
