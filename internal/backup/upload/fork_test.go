package upload

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
)

func TestACloneYieldsAndTheOriginalsBackupHeals(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		original := newFixture(t)
		shared := original.writeSegments(3)
		clone := original.clone()
		clone.propose(register.Put("key", "of the clone"))
		clone.start()
		disputed := original.writeSegments(1)
		pass(2 * pollInterval)

		require.Contains(t, original.status().Fork, "a full backup follows")
		require.Contains(t, clone.status().Fork, "needs a new backup.url")
		for _, f := range []*fixture{original, clone} {
			require.True(t, f.offers(shared.Time))
			require.False(t, f.offers(disputed.Time))
		}
		_, err := clone.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.ErrorContains(t, err, "another server")

		original.writeSegments(2)
		pass(quietPeriod + roundInterval)
		for range 2 {
			require.True(t, original.offers(original.writeSegments(1).Time))
			require.False(t, original.offers(disputed.Time))
			require.Empty(t, original.status().Fork)
			require.Empty(t, original.status().Lost)
			original.restart()
		}
		require.Contains(t, clone.status().Fork, "needs a new backup.url")
	})
}

func TestACloneOfAnIdleClusterPrunesNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		original := newFixture(t)
		original.keepFor.Store(int64(24 * time.Hour))
		pass(2*fullEvery + time.Minute)
		before, _ := original.stored()

		clone := original.clone()
		clone.propose(register.Put("key", "of the clone"))
		clone.start()
		original.propose(register.Append("ticks", "."))
		pass(5 * time.Minute)

		after, _ := original.stored()
		require.Subset(t, after.Bases, before.Bases)
		require.NotEmpty(t, clone.status().Fork)
	})
}

func TestACloneOfALocalSwitchIsNoticedByBoth(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		original := newServer(t, t.TempDir(), false /* hasLog */)
		original.propose(state.SetClusterVersion(state.MaxClusterVersion))
		original.start()
		clone := original.clone()
		clone.start()
		clone.write()
		file, err := clone.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.NoError(t, err)
		original.write()
		original.write()
		pass(2 * roundInterval)

		for _, f := range []*fixture{original, clone} {
			require.NotEmpty(t, f.status().Fork)
			require.False(t, f.offers(file.Manifest.Taken))
		}

		pass(quietPeriod)
		require.Empty(t, original.status().Fork)
		require.Len(t, original.status().Periods, 2)
		require.Contains(t, clone.status().Fork, "needs a new backup.url")
	})
}

func TestALateSegmentOfThePreviousLeaderIsNoFork(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := f.writeSegments(1)
		f.writeSegments(2)

		late := backuprepo.Segment{First: first.Last, Last: first.Last + 1, Time: first.Time.Add(time.Millisecond)}
		content := &backuprepo.Content{}
		content.Chain, _ = f.node.ChainAt(late.Last)
		for index := late.First; index <= late.Last; index++ {
			content.Entries = append(content.Entries, backuprepo.Entry{Index: index, Term: 1, Data: f.node.entries[index-1]})
		}
		require.NoError(t, f.uploader.repo().PutSegment(t.Context(), late, content))
		pass(roundInterval)

		require.Empty(t, f.status().Fork)
		require.Len(t, f.status().Periods, 1)
	})
}
