package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/backup/api"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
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
