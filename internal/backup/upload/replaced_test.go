package upload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/site"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

func TestANodeThatDoesNotLeadStopsToo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.endTerm()
		require.NoError(t, f.uploader.repo().MarkPromoted(t.Context(), "standby"))
		pass(pollInterval)

		require.Equal(t, state.SiteReplaced, f.guard.Mode())
		require.Equal(t, state.SiteReplaced, f.uploader.mode(t.Context()))
	})
}

func TestAHandedOverClusterNoticesThePromotionAndKeepsItsMode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.NoError(t, f.uploader.Handover(t.Context(), false /* undo */))
		require.NoError(t, f.uploader.repo().MarkPromoted(t.Context(), "standby"))
		pass(pollInterval)
		require.True(t, f.uploader.SawPromotion())
		require.Equal(t, state.SiteHandedOver, f.uploader.mode(t.Context()))

		require.NoError(t, f.uploader.repo().UnmarkPromoted(t.Context()))
		pass(pollInterval)
		require.False(t, f.uploader.SawPromotion())
	})
}

func TestAMarkerThatCannotBeReadIsReportedAndStopsNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		pass(2 * maxUnchecked)
		_, err := f.uploader.Unchecked()
		require.NoError(t, err)

		require.NoError(t, f.store.Put(t.Context(), f.uploader.repo().Path("promoted"), strings.NewReader("noise"), 5))
		pass(pollInterval)
		_, err = f.uploader.Unchecked()
		require.ErrorContains(t, err, "shop/promoted is damaged")
		require.NoError(t, f.guard.CheckServing())
	})
}

// promote lets the node see the marker.
func (f *fixture) promote() {
	require.NoError(f.t, f.uploader.repo().MarkPromoted(f.t.Context(), "standby"))
	pass(pollInterval)
}

func (f *fixture) abandonPromotion() {
	require.NoError(f.t, f.uploader.repo().UnmarkPromoted(f.t.Context()))
	pass(pollInterval)
}

// restartUnmounted restarts the node with an empty directory in the place of its store. mount brings that back.
func (f *fixture) restartUnmounted() (mount func()) {
	restartWith := func(store objectstore.Store) {
		f.stop()
		f.store.Store = store
		f.start()
		pass(pollInterval)
	}
	empty, err := objectstore.Open("file://"+f.t.TempDir(), nil)
	require.NoError(f.t, err)

	mounted := f.store.Store
	restartWith(empty)
	return func() {
		restartWith(mounted)
	}
}

// newFencedFixture returns a node that has seen the marker without a quorum.
func newFencedFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.node.noQuorum.Store(true)
	f.promote()
	require.Equal(t, state.SiteReplaced, f.guard.Mode())
	require.Equal(t, state.SiteActive, f.uploader.mode(t.Context()))
	return f
}

func TestAFenceWithoutAQuorumOutlastsARestartWithoutTheStore(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFencedFixture(t)
		f.restartUnmounted()
		require.Equal(t, state.SiteReplaced, f.guard.Mode())

		f.node.noQuorum.Store(false)
		_, err := f.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.NoError(t, err, "a backup does not make the directory the store")
		pass(pollInterval)
		require.Equal(t, state.SiteReplaced, f.uploader.mode(t.Context()), "the other nodes learn of it")
		require.ErrorContains(t, f.uploader.Handover(t.Context(), true /* undo */), "from before the promotion")
	})
}

func TestDeletingTheMarkerEndsAFenceOnlyWithAQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFencedFixture(t)
		f.abandonPromotion()
		require.Equal(t, state.SiteReplaced, f.guard.Mode())

		f.node.noQuorum.Store(false)
		pass(pollInterval)
		require.Equal(t, state.SiteActive, f.guard.Mode())
		f.restartUnmounted()
		require.Equal(t, state.SiteActive, f.guard.Mode())
	})
}

func TestANodeThatWasAwayDoesNotStopAClusterThatHasUndoneThePromotion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFencedFixture(t)
		f.stop()
		f.node.noQuorum.Store(false)
		f.propose(state.SetSite(state.SiteActive, state.SiteReplaced))
		f.propose(state.SetSite(state.SiteReplaced, state.SiteActive))

		f.restartUnmounted()
		require.Equal(t, state.SiteActive, f.guard.Mode())
		require.Equal(t, state.SiteActive, f.uploader.mode(t.Context()))
	})
}

func TestAHandedOverNodeRemembersThePromotionUntilItIsAbandoned(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.NoError(t, f.uploader.Handover(t.Context(), false /* undo */))
		f.promote()

		mount := f.restartUnmounted()
		require.True(t, f.uploader.SawPromotion())
		require.Equal(t, state.SiteHandedOver, f.guard.Mode())

		mount()
		require.NoError(t, f.uploader.repo().UnmarkPromoted(t.Context()))
		require.NoError(t, f.uploader.Handover(t.Context(), true /* undo */))
		f.restartUnmounted()
		require.False(t, f.uploader.SawPromotion())
		require.Equal(t, state.SiteActive, f.guard.Mode())
	})
}

func TestAFenceWorksWithoutItsFile(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.node.noQuorum.Store(true)
		require.NoError(t, os.Remove(f.dataDir))
		f.promote()
		require.Equal(t, state.SiteReplaced, f.guard.Mode())

		require.NoError(t, os.Mkdir(f.dataDir, 0o700))
		pass(pollInterval)
		record, err := site.LoadPromotion(f.dataDir)
		require.NoError(t, err)
		require.True(t, record.AppliesTo("shop", state.Site{}), "the write is repeated")
		require.False(t, record.AppliesTo("recovered", state.Site{}))

		require.NoError(t, os.WriteFile(filepath.Join(f.dataDir, "promotion.json"), []byte("noise"), 0o600))
		mount := f.restartUnmounted()
		require.Equal(t, state.SiteActive, f.guard.Mode())
		mount()
		require.Equal(t, state.SiteReplaced, f.guard.Mode())
	})
}
