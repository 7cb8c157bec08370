package upload

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
)

func TestAWriteIsUploadedAtOnceAndHousekeepingWithTheHeartbeat(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		write := f.write()
		pass(uploadInterval)
		require.Equal(t, write, f.restorable())

		periodic := f.propose(register.Append("ticks", "."))
		pass(heartbeatInterval / 2)
		require.Equal(t, write, f.restorable())
		require.Zero(t, f.status().Lag)

		pass(heartbeatInterval / 2)
		require.Equal(t, periodic, f.restorable())
	})
}

func TestAnOutageKeepsTheLogAndShowsAsLag(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.store.down.Store(true)
		write := f.write()
		pass(uploadInterval + 20*time.Second)
		require.EqualValues(t, 20*time.Second, f.status().Lag)
		require.Contains(t, f.status().Error, "the store is down")
		require.Less(t, f.node.retained.Load(), write)

		f.store.down.Store(false)
		pass(2 * pollInterval)
		require.Equal(t, write, f.restorable())
		require.Zero(t, f.status().Lag)
		require.Empty(t, f.status().Error)
		require.Equal(t, write, f.node.retained.Load())
	})
}

func TestABacklogIsCutIntoSegmentsWithTheirOwnTimeAndHash(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		written := time.Now().UTC()
		half := register.Put("key", strings.Repeat("x", backuprepo.SegmentBytes/2))
		f.propose(half)
		cut := f.propose(half)
		last := f.write()
		pass(uploadInterval)
		require.Equal(t, last, f.restorable())

		_, segments := f.stored()
		full := segments[len(segments)-2]
		require.Equal(t, cut, full.Last)
		require.Equal(t, written, full.Time)

		content, err := f.uploader.repo().GetSegment(t.Context(), full)
		require.NoError(t, err)
		chain, _ := f.node.ChainAt(cut)
		require.Equal(t, chain, content.Chain)
	})
}

func TestAFullBackupClosesAGap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		write := f.write()
		f.node.trim(write)
		pass(2 * uploadInterval)

		require.Equal(t, write, f.restorable())
		require.Len(t, f.status().Periods, 2)
		require.False(t, f.status().Gap)
	})
}

func TestANewLeaderContinuesTheStoredLog(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.endTerm()
		var last uint64
		for range 300 { // more than it first looks back
			last = f.write()
		}
		f.beginTerm()

		require.Equal(t, last, f.restorable())
		require.Len(t, f.status().Periods, 1)
	})
}

func TestANewLeaderDoesNotContinueAnotherHistory(t *testing.T) {
	for name, c := range map[string]struct {
		last    uint64
		content backuprepo.Content
	}{
		"a longer log":  {last: 9},
		"another hash":  {last: 2, content: backuprepo.Content{Chain: 1}},
		"another entry": {last: 2, content: backuprepo.Content{Entries: []backuprepo.Entry{{Index: 2, Data: []byte("other")}}}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t)
			f.endTerm()
			f.write()
			other := backuprepo.Segment{First: 2, Last: c.last, Time: time.Now()}
			require.NoError(t, f.uploader.repo().PutSegment(t.Context(), other, &c.content))

			f.beginTerm()
			require.Contains(t, f.status().Error, "does not fit this node's log")
		})
	}
}

func TestALostFullBackupIsReportedAndReplaced(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		c, _ := f.stored()
		require.NoError(t, f.store.Delete(t.Context(), f.uploader.repo().Path(c.Newest().Name())))
		write := f.write()
		pass(2 * pollInterval)

		require.Contains(t, f.status().Lost, c.Newest().Name())
		require.Equal(t, write, f.restorable())
	})
}

func TestPruningKeepsEveryMomentWithinKeepFor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for range 5 {
			f.write()
			pass(fullEvery / 2)
		}

		c, _ := f.stored()
		require.Len(t, c.Periods(), 1)
		require.WithinDuration(t, virtual.Start.Add(fullEvery), c.Periods()[0].From, uploadInterval)
		require.Empty(t, f.status().Lost)
	})
}

func TestAPromotedStandbyStopsTheCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.NoError(t, f.uploader.repo().MarkPromoted(t.Context(), "standby"))
		pass(pollInterval)

		require.Error(t, f.guard.CheckServing())
		require.Equal(t, state.SiteReplaced, f.uploader.mode(t.Context()))
	})
}

func TestAHandoverCanBeUndoneUntilThePromotion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx := t.Context()
		f := newFixture(t)
		require.NoError(t, f.uploader.Handover(ctx, false /* undo */))
		require.Equal(t, state.SiteHandedOver, f.uploader.mode(ctx))
		applied, _ := f.node.Applied()
		require.Equal(t, applied, f.restorable())

		require.NoError(t, f.uploader.Handover(ctx, true /* undo */))
		require.Equal(t, state.SiteActive, f.uploader.mode(ctx))

		require.NoError(t, f.uploader.Handover(ctx, false /* undo */))
		require.NoError(t, f.uploader.repo().MarkPromoted(ctx, "standby"))
		require.ErrorIs(t, f.uploader.Handover(ctx, true /* undo */), ErrReplaced)
		require.Error(t, f.uploader.mode(ctx).CheckWritable())
	})
}

func TestRequestsRightAfterAResumeWaitForTheTerm(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		holdAndResume := func() {
			f.propose(state.SetSite(state.SiteActive, state.SiteHeld))
			f.restart()
			f.propose(state.SetSite(state.SiteHeld, state.SiteActive))
		}

		holdAndResume()
		_, err := f.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.NoError(t, err)

		holdAndResume()
		f.uploader.Check(t.Context())
		require.NotEmpty(t, f.status().Periods)
	})
}
