package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
)

func (f *fixture) siteMode() SiteMode {
	v := f.View()
	defer v.Release()
	return SiteOf(v).Mode
}

func TestSiteRejectsWritesAfterAHandover(t *testing.T) {
	f := open(t, Options{Mode: Logged})
	f.apply(SetClusterVersion(clusterversion.Sites))
	for _, mode := range []SiteMode{SiteHandingOver, SiteHandedOver, SiteReplaced} {
		results := f.apply(put("a", "before"), SetSite(SiteActive, mode), put("a", "after"), ClockTick(0))
		require.NoError(t, results[1].Err)
		require.Equal(t, errs.Unavailable, errs.CodeOf(results[2].Err))
		require.NoError(t, results[3].Err)

		f.flush()
		f.reopen()
		require.Equal(t, mode, f.siteMode())
		require.Equal(t, errs.Unavailable, errs.CodeOf(f.apply(del("a"))[0].Err))
		value, _ := f.get("a")
		require.Equal(t, "before", value)
		require.NoError(t, f.apply(SetSite(mode, SiteActive), del("a"))[1].Err)
	}
}

func TestSiteIsHeldByARestoreAndResumedOnce(t *testing.T) {
	reg, resumed := testRegistry(), 0
	reg.OnResumed(func(*Tx) error { resumed++; return nil })
	f := open(t, Options{Registry: reg, Mode: Logged})
	revision, err := f.FinishRestore(Restoration{Taken: time.Unix(1, 0), Now: time.Unix(2, 0), Held: true}, 1000)
	require.NoError(t, err)
	require.Greater(t, revision, uint64(1000))
	f.index++

	require.NoError(t, f.apply(put("a", "1"))[0].Err)
	require.Equal(t, errs.FailedPrecond, errs.CodeOf(f.apply(SetSite(SiteActive, SiteHandingOver))[0].Err))
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(f.apply(SetSite(SiteHeld, 99))[0].Err))
	require.Equal(t, SiteHeld, f.siteMode())

	for range 2 {
		require.NoError(t, f.apply(SetSite(SiteHeld, SiteActive))[0].Err)
	}
	require.Equal(t, SiteActive, f.siteMode())
	require.Equal(t, 1, resumed)
}

func TestEntryIsPeriodicOnlyIfAllItsCommandsAre(t *testing.T) {
	f := open(t, Options{Mode: Logged})
	require.True(t, f.IsPeriodic(command.AppendBatch(nil, []command.Command{ClockTick(0)})))
	require.False(t, f.IsPeriodic(command.AppendBatch(nil, []command.Command{put("a", "1"), ClockTick(0)})))
}
