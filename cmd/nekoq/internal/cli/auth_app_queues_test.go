package cli

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/internal/clusterversion"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestAuthAppGrantsWriteOnQueuesOnlyToDeclare(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		out := s.has("auth app shop --enqueue out --consume in", "allow publish queue/out", "allow read,consume queue/in", "allow write reply")
		require.NotContains(t, out, "write queue")
		s.has("auth app shop", "role shop: unchanged")

		for _, flag := range []struct{ on, off string }{{"--declare", "--declare=false"}, {"--celery", "--celery="}} {
			s.has("auth app shop "+flag.on, "+ allow write queue/out", "+ allow read,write queue/in")
			s.has("auth app shop", "role shop: unchanged")
			require.NotContains(t, s.has("auth app shop "+flag.off, "+ allow publish queue/out", "+ allow read,consume queue/in"), "  allow read,write queue")
		}
	})
}

// setAppWithWrite stores the role of "auth app shop --enqueue out --consume in" as release 0.7.0 did.
func setAppWithWrite(s shell, c *client.Client) {
	s.has("auth app shop")
	roles, err := client.Call(s.t.Context(), c, &access.ListRoles, &operation.Empty{})
	require.NoError(s.t, err)

	role := roles.Roles[slices.IndexFunc(roles.Roles, func(r access.Role) bool { return r.Name == "shop" })]
	rules := append(role.Rules, "allow write queue/out", "allow read,write queue/in", "allow write reply")
	_, err = client.Call(s.t.Context(), c, &access.SetRole, &access.SetRoleRequest{Role: "shop", Description: role.Description, Rules: rules})
	require.NoError(s.t, err)
}

func TestAuthAppKeepsWriteUntilItsFlagIsGiven(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		setAppWithWrite(s, clientOf(t, s.sw))
		s.has("auth app shop", "role shop: unchanged")
		require.NotContains(t, s.has("auth app shop --call stock --rule="), "- allow")

		s.has("auth app shop --consume in", "+ allow read,consume queue/in", "- allow read,write queue/in", "\n allow write queue/out")
		s.has("auth app shop", "role shop: unchanged")
		s.has("auth app shop --enqueue=", "- allow write queue/out")
	})
}

func TestAuthAppGrantsNoQueueDuringAnUpgrade(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
			n.Deps.ClusterVersion = clusterversion.QueueActions - 1
		}})
		s := shell{t, cluster.Leader().App}
		setAppWithWrite(s, clientOf(t, s.sw))

		s.fails("auth app shop --enqueue out --consume in", exit.Conflict, "cluster version 7; finish the upgrade first")
		s.has("auth app shop", "role shop: unchanged")
		s.has("auth app shop --call stock", "+ allow read service/default/stock")
		s.fails("auth app mailer --enqueue out", exit.Conflict, "cluster version 7")
		require.NotContains(t, s.has("auth role list"), "mailer")
	})
}
