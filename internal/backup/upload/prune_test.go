package upload

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
	"nekoq/services/testkit/virtual"
)

// newFixtureWithBackups returns a fixture with three full backups, of which none has expired.
func newFixtureWithBackups(t *testing.T) *fixture {
	f := newFixture(t)
	f.keepFor.Store(int64(24 * time.Hour))
	for range 2 {
		f.writeSegments(2)
		pass(fullEvery)
	}
	return f
}

func TestAFullStoreIsPrunedAsSoonAsKeepForIsLowered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixtureWithBackups(t)
		f.store.down.Store(true)
		pass(fullEvery)
		f.restart()
		require.Equal(t, []string{api.StepLog, api.StepFull}, steps(f.status()))

		f.keepFor.Store(int64(time.Minute))
		pass(uploadInterval)
		c, segments := f.stored()
		require.Len(t, c.Bases, 1)
		require.Equal(t, c.Bases[0].Index, segments[0].Last)

		pass(roundInterval)
		require.Empty(t, f.status().Lost)
	})
}

func TestAFailingPruneIsReportedAndStopsNoBackup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixtureWithBackups(t)
		f.store.protected.Store(new("/"))
		f.keepFor.Store(int64(time.Minute))
		pass(fullEvery)

		require.Equal(t, []string{api.StepPruning}, steps(f.status()))
		require.Equal(t, 4, f.status().Periods[0].FullBackups)
		require.Empty(t, f.status().Lost)
	})
}

func TestTheNextLeaderFinishesAnInterruptedPrune(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixtureWithBackups(t)
		f.store.protected.Store(new("/log/"))
		f.keepFor.Store(int64(time.Minute))
		pass(2 * time.Minute)
		c, segments := f.stored()
		require.Len(t, c.Bases, 1)
		require.Less(t, segments[0].Last, c.Bases[0].Index)

		f.store.protected.Store(nil)
		f.restart()
		pass(probation + roundInterval)
		_, segments = f.stored()
		require.Equal(t, c.Bases[0].Index, segments[0].Last)
		require.Empty(t, f.status().Lost)
	})
}
