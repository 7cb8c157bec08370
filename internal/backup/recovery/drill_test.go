package recovery

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
	"nekoq/services/seal"
	"nekoq/services/state"
)

func ignore([]string) {}

// follow runs a follower in virtual time until the test ends.
func (o *original) follow(dir string) {
	ctx, cancel := context.WithCancel(o.t.Context())
	tool := *o.tool
	tool.Warnf = func(string, ...any) {}
	var following sync.WaitGroup
	following.Go(func() {
		assert.NoError(o.t, tool.Follow(ctx, dir, o.url, "", func() (*seal.Keyring, error) { return o.repo.Keys, nil }))
	})
	o.t.Cleanup(func() {
		cancel()
		following.Wait()
	})
}

// statusAfter returns the status of a standby after some virtual time.
func (o *original) statusAfter(d time.Duration, dir string) *Standby {
	time.Sleep(d)
	synctest.Wait()
	status, err := ReadStandby(dir)
	require.NoError(o.t, err)
	return status
}

func TestADrillLeavesTheClusterAndItsStandbyAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOriginalWithStreams(t)
		o.uploadStreams(api.Manifest{}, streamA)
		dir, into := t.TempDir(), t.TempDir()
		o.follow(dir)
		require.NoError(t, o.statusAfter(2*time.Second, dir).Check())

		var losses []string
		_, err := o.tool.Drill(t.Context(), dir, into, nil, func(all []string) { losses = all })
		require.NoError(t, err)
		require.Contains(t, losses[0], "There was no handover")
		o.requireRestored(into, "x", state.SiteHeld)
		require.Equal(t, "A@2", streamsIn(into))
		require.Empty(t, o.marker())
		require.Zero(t, o.lineageIn(into))

		// The standby fetches a handover at once, and even then a drill is held.
		require.NoError(t, o.statusAfter(2*time.Second, dir).Check())
		o.uploadStreams(api.Manifest{}, streamA)
		o.handOver()
		require.True(t, o.statusAfter(2*followInterval, dir).LosesNothing)
		drilled, err := o.tool.Drill(t.Context(), dir, t.TempDir(), nil, ignore)
		require.NoError(t, err)
		o.requireRestored(drilled.Promoted.Dir, "xx", state.SiteHeld)
		require.Empty(t, o.marker())

		require.Empty(t, o.promoteAnyway(dir))
		require.Equal(t, "A@3", streamsIn(dir))
		_, err = o.tool.Drill(t.Context(), dir, t.TempDir(), nil, ignore)
		require.ErrorContains(t, err, "already promoted")
	})
}

func TestADrillNeedsADirectoryOfItsOwn(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	link := filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Symlink(filepath.Join(dir, Unpromoted), link))

	for into, want := range map[string]string{
		dir:                        "outside of the standby's",
		filepath.Join(dir, "a/b"):  "outside of the standby's",
		filepath.Join(link, "new"): "outside of the standby's",
		o.newStandby():             "is not empty",
	} {
		_, err := o.tool.Drill(t.Context(), dir, into, nil, ignore)
		require.ErrorContains(t, err, want)
	}
}

func TestAnInterruptedDrillIsRepeatedAndNeverFences(t *testing.T) {
	o := newOriginalWithStreams(t)
	o.uploadStreams(api.Manifest{}, streamA)
	dir := o.newStandby()
	o.fetch(dir, true /* bulk */)
	repeated, promoted := t.TempDir(), t.TempDir()
	require.NoError(t, copyStandby(t.Context(), dir, repeated))
	require.NoError(t, copyStandby(t.Context(), dir, promoted))

	require.ErrorContains(t, o.tool.prepareStandby(t.Context(), promoted, o.url, "", o.repo.Keys), "copy of a drill")
	_, err := o.tool.Promote(t.Context(), promoted, nil, decline)
	require.ErrorContains(t, err, "copy of a drill")

	o.loseStore()
	_, err = o.tool.Drill(t.Context(), dir, repeated, nil, ignore)
	require.NoError(t, err)
	require.Equal(t, "A@2", streamsIn(repeated))
}

func TestADrillThatIsKilledAfterItsLastStepIsCompleted(t *testing.T) {
	o := newOriginal(t)
	dir, into := o.newStandby(), t.TempDir()
	first, err := o.tool.Drill(t.Context(), dir, into, nil, ignore)
	require.NoError(t, err)

	again, err := o.tool.Drill(t.Context(), dir, into, nil, ignore)
	require.NoError(t, err)
	require.Equal(t, first.Promoted.Revision, again.Promoted.Revision)
	_, err = o.tool.Drill(t.Context(), o.newStandby(), into, nil, ignore)
	require.ErrorContains(t, err, "delete the copy of an earlier drill")
}

func TestAStatusThatWasNeverSavedDoesNotOccupyADirectory(t *testing.T) {
	o := newOriginal(t)
	interrupted := func() string {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, unsavedStandbyFile), nil, 0o600))
		return dir
	}

	require.NoError(t, o.tool.prepareStandby(t.Context(), interrupted(), o.url, "", o.repo.Keys))
	_, err := o.tool.Drill(t.Context(), o.newStandby(), interrupted(), nil, ignore)
	require.NoError(t, err)
}

func gaugesOf(t *testing.T, dir string) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(StandbyCollector(dir))
	families, err := registry.Gather()
	require.NoError(t, err)

	gauges := map[string]float64{}
	for _, f := range families {
		gauges[strings.TrimPrefix(f.GetName(), "nekoq_standby_")] = f.GetMetric()[0].GetGauge().GetValue()
	}
	return gauges
}

func TestTheMetricsShowTheStatusOfAStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOriginalWithStreams(t)
		o.uploadStreams(api.Manifest{}, streamA, streamB)
		o.uploadStreams(api.Manifest{LeftOut: []string{"B"}}, streamA)
		dir := t.TempDir()
		require.Equal(t, 1.0, gaugesOf(t, dir)["failing"])

		o.follow(dir)
		o.statusAfter(2*time.Second, dir)
		want := map[string]float64{
			"current_timestamp_seconds": float64(minute(3).Unix()),
			"streams_timestamp_seconds": float64(minute(2).Unix()),
			"failing":                   0,
			"missing_streams":           0,
			"handed_over":               0,
			"loses_nothing":             0,
			"replaced":                  0,
		}
		require.Equal(t, want, gaugesOf(t, dir))

		require.NoError(t, o.repo.MarkPromoted(t.Context(), "other"))
		o.statusAfter(2*markerInterval, dir)
		want["failing"] = 1
		want["replaced"] = 1
		require.Equal(t, want, gaugesOf(t, dir))
	})
}
