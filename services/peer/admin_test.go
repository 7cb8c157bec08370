package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestRemovalMustLeaveALiveQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		admin := &memberAdmin{env: f.env, attached: f.attached, roster: f.roster, health: f.health, pinger: f.pinger}
		f.hear("n2", api.Report{})

		require.NoError(t, admin.checkRemoval(voter(3), false /* force */))
		require.ErrorContains(t, admin.checkRemoval(voter(2), false /* force */), "(down: n3), but a quorum needs 2")
		require.NoError(t, admin.checkRemoval(voter(2), true /* force */))

		f.hear("n3", api.Report{Lag: &api.Lag{Behind: true}})
		require.ErrorContains(t, admin.checkRemoval(voter(2), false /* force */), "(behind: n3), but writes need 2")
		require.NoError(t, admin.checkRemoval(voter(2), true /* force */))
		require.NoError(t, admin.checkRemoval(voter(3), false /* force */))

		f.reports["n3"] = api.Report{ID: "n3", Lag: &api.Lag{Known: true}}
		require.NoError(t, admin.checkRemoval(voter(2), false /* force */), "it has caught up since the last ping")
	})
}
