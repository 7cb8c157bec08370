package upload

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

func TestANodeThatDoesNotLeadStopsToo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.endTerm()
		require.NoError(t, f.uploader.repo().MarkPromoted(t.Context(), "standby"))
		pass(pollInterval)

		require.True(t, f.node.fenced.Load())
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
		require.False(t, f.node.fenced.Load())
	})
}
