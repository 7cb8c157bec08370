package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/backup/api"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func noticeCodesOf(t *testing.T, c *client.Client) (codes []string) {
	for _, n := range call(t, c, &peerapi.GetAttention, &peerapi.NodeRequest{}).Notices {
		codes = append(codes, n.Code)
	}
	return codes
}

func TestAPromotionWithoutTheStoreStopsTheOldSiteLater(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		s, second := u.startStandby(), u.startStandby()
		s.requireFollows("kept")
		endOutage := u.outage()
		_, err := s.promote(true)
		require.NoError(t, err)

		// The new site is held, and has no backup.url.
		u.withCopy(s.dataDir, func(c *client.Client) {
			time.Sleep(70 * time.Second)
			require.Contains(t, noticeCodesOf(t, c), "old_site_not_fenced")
			require.Contains(t, noticeCodesOf(t, u.c), "promotion_unchecked")

			endOutage()
			time.Sleep(20 * time.Second)
			require.NotContains(t, noticeCodesOf(t, c), "old_site_not_fenced")
		})
		u.requireRejects("replaced by its standby")
		require.ErrorContains(t, second.read().Check(), "another standby was promoted")

		u.outage()
		require.ErrorContains(t, u.handover(api.HandoverRequest{Undo: true, Force: true}), "already promoted")
	})
}

func TestAForcedUndoAsksEveryNodeAboutAPromotion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 3)
		require.NoError(t, u.handover(api.HandoverRequest{}))
		u.outage()

		followers := u.cluster.Followers()
		followers[0].App.Site().Fence()
		require.ErrorContains(t, u.handover(api.HandoverRequest{Undo: true, Force: true}), "already promoted")
		u.requireRejects("handed over")

		followers[0].App.Site().ForgetPromotion()
		followers[1].Kill()
		_, err := client.Call(wait.Context(t), u.c, &api.Handover, &api.HandoverRequest{Undo: true, Force: true})
		require.NoError(t, err, "it waits until the node counts as down")
	})
}
