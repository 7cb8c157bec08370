package server_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/upload"
	"nekoq/server"
	"nekoq/services/backup/api"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func (u *uploading) inspectStopped() *server.Survivor {
	found, err := server.LookAtSurvivor(u.first.Config, io.Discard)
	require.NoError(u.t, err)
	return found
}

func (u *uploading) requireNoRecovery(reason string) {
	u.t.Helper()
	_, err := server.Recover(u.t.Context(), u.first.Config, io.Discard)
	require.ErrorContains(u.t, err, reason)

	found := u.inspectStopped()
	require.Contains(u.t, found.Refusal, reason)
	require.Equal(u.t, u.repo.Cluster, found.ClusterID)
}

func TestAReplacedSiteIsNotRecovered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		u.first.Stop()
		require.NoError(t, u.repo.MarkPromoted(t.Context(), "standby"))
		u.requireNoRecovery("replaced by its standby")

		end := u.outage()
		require.Contains(t, strings.Join(u.inspectStopped().Warnings, "\n"), "unknown whether a standby was promoted")
		end()

		// Once the node has recorded the promotion, it needs no marker.
		u.first.Start()
		time.Sleep(15 * time.Second)
		u.first.Stop()
		u.outage()
		u.requireNoRecovery("replaced by its standby")
	})
}

func TestAHandedOverSiteIsNotRecovered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		u := startUploading(t, 1)
		require.NoError(t, u.handover(api.HandoverRequest{}))
		u.first.Stop()
		u.requireNoRecovery("stopped for a handover")
	})
}

func TestAHeldSiteStaysHeldAfterARecovery(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) { n.Config.Backup.External = false }}).Nodes[0]
		require.NoError(t, upload.SetMode(t.Context(), n.App.Replica(), state.SiteActive, state.SiteHeld))
		n.Stop()
		_, err := server.Recover(t.Context(), n.Config, io.Discard)
		require.NoError(t, err)

		attention := expectStatus(t, n.Start().WaitReady().App, 200, "GET /v1/system/attention")
		require.Contains(t, attention, "cluster_held")
		require.NotContains(t, attention, "no_backup")
	})
}
