package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestJoinTokenListsLiveNodesFirst(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		admin := &securityAdmin{env: f.env, roster: f.roster, health: f.health}
		f.hear("n3", api.Report{})
		require.Equal(t, []string{"stored:1", "stored:3", "stored:2"}, admin.tokenAddresses(f.roster.current()))
	})
}

func TestOnlyTheLeaderOfASecureClusterInvites(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		admin := &securityAdmin{env: f.env, cluster: f.cluster}
		_, err := admin.inviteAsLeader(t.Context(), inviteRequest{})
		require.ErrorContains(t, err, "nekoq cluster secure")

		f.leader = "n2"
		_, err = admin.inviteAsLeader(t.Context(), inviteRequest{})
		require.Equal(t, errs.NoLeader, errs.CodeOf(err))
	})
}
