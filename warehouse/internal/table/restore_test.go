package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/state"
)

// Periodic compaction searches all revisions by time, including those that any restore skipped.
func TestSkippedRevisionsHaveTheTimeOfTheirRestore(t *testing.T) {
	s := openStore(t)
	want := map[uint64]int64{}
	for range 2 {
		require.Nil(t, s.apply(state.Restored(time.Unix(0, s.now), 100))[0].Err)
		want[s.meta().Revision-50] = s.now
	}

	v := s.m.View()
	defer v.Release()
	for rev, restored := range want {
		at, err := TimeOf(v, rev)
		require.NoError(t, err)
		require.Equal(t, restored, at)
	}
}

func TestRevisionsLostInAnyRestoreAreRejected(t *testing.T) {
	s := openStore(t)
	var gaps []revisionGap
	for range 3 {
		require.Nil(t, s.apply(state.Restored(time.Unix(0, s.now), 100))[0].Err)
		v := s.m.View()
		g, err := readGap(v)
		v.Release()
		require.NoError(t, err)
		gaps = append(gaps, g)
	}

	v := s.m.View()
	defer v.Release()
	for _, g := range gaps {
		require.NoError(t, CheckNotLost(v, g.from))
		require.Equal(t, CompactedError(g.from+1, g.to), CheckNotLost(v, g.from+1))
		require.Equal(t, CompactedError(g.to-1, g.to), CheckNotLost(v, g.to-1))
		require.NoError(t, CheckNotLost(v, g.to))

		for revision, want := range map[uint64]bool{g.storeFrom: true, g.storeFrom + 1: false, g.storeTo - 1: false, g.storeTo: true} {
			complete, err := ChangedSince(v, revision, 100, func([]byte, bool) {})
			require.NoError(t, err)
			require.Equal(t, want, complete, "store revision %d", revision)
		}
	}
}

func TestLosslessRestoreLeavesNoGap(t *testing.T) {
	s := openStore(t)
	before := s.meta()
	_, err := s.m.FinishRestore(state.Restoration{Taken: time.Unix(0, s.now), Now: time.Unix(0, s.now), Lossless: true}, 0)
	require.NoError(t, err)
	require.Equal(t, before, s.meta())
}

func TestRestoreContinuesAboveTheLaterKeyRevision(t *testing.T) {
	s, original := openStore(t), openStore(t)
	require.Nil(t, original.apply(state.Restored(time.Unix(0, s.now), 1e6))[0].Err)
	later := original.m.View()
	defer later.Release()

	_, err := s.m.FinishRestore(state.Restoration{Taken: time.Unix(0, s.now), Now: time.Unix(0, s.now), Later: later}, 100)
	require.NoError(t, err)
	require.Greater(t, s.meta().Revision, original.meta().Revision)
}

func TestKeyRevisionResumesAtTheStoreRevision(t *testing.T) {
	s := openStore(t)
	require.Nil(t, s.apply(state.SetClusterVersion(clusterversion.Sites))[0].Err)
	for secret := range uint64(10) { // writes of other services
		require.Nil(t, s.apply(state.OpenSession(secret << 32))[0].Err)
	}

	revision, err := s.m.FinishRestore(state.Restoration{Taken: time.Unix(0, s.now), Now: time.Unix(0, s.now)}, 100)
	require.NoError(t, err)
	require.Equal(t, revision, s.meta().Revision)
}
