package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	naming "nekoq/naming/api"
	access "nekoq/services/access/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestFaultsOfAReadReplicaStayLocal(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		r, leader := c.AddReplica(), c.Leader()
		admin := c.Client(leader)
		read := func(n *nodes.Node) (uint64, error) {
			return replica.Read(t.Context(), n.App.Replica(), replica.Linearizable, (*state.View).Revision)
		}
		changeAccess := func(role string) uint64 {
			start := time.Now()
			_, err := client.Call(t.Context(), admin, &access.SetRole, &access.SetRoleRequest{Role: role})
			require.NoError(t, err)
			revision, err := read(leader)
			require.NoError(t, err)
			require.Less(t, time.Since(start), 150*time.Millisecond)
			return revision
		}

		c.Slow(r, 10*time.Millisecond)
		before, _ := leader.App.Machine().Applied()
		changeAccess("near")
		applied, _ := r.App.Machine().Applied()
		require.Greater(t, applied, before)

		c.Slow(r, 100*time.Millisecond)
		written := changeAccess("distant")
		seen, err := read(r)
		require.NoError(t, err)
		require.GreaterOrEqual(t, seen, written)

		c.Isolate(r)
		changeAccess("isolated")
		wait.For(t, "the replica is not ready", func() bool { return r.App.Ready(t.Context()) != nil })
		c.Heal()
		r.WaitReady()

		for _, voter := range c.Running(leader, r) {
			c.Isolate(voter)
		}
		_, err = read(r)
		require.Error(t, err, "the leader and a replica are no majority")
		c.Heal()
		c.WaitReady()
	})
}

func TestCutOffNodesStopUsingOldPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const maxAge = 10 * time.Second
		c := nodes.NewCluster(t, nodes.Options{Secure: true, Setup: func(n *nodes.Node) { n.Config.Auth.MaxPolicyAge = maxAge }})
		r := c.AddReplica()
		voter := c.Running(c.Leader(), r)[0]
		clients := []*client.Client{c.Client(r), c.Client(voter)}
		list := func(from *client.Client) error {
			_, err := client.Call(t.Context(), from, &naming.List, &naming.ListRequest{})
			return err
		}
		for _, from := range clients {
			require.NoError(t, list(from))
		}

		c.Isolate(r)
		c.Isolate(voter)
		time.Sleep(maxAge + 2*time.Second)
		for _, from := range clients {
			require.ErrorContains(t, list(from), "auth.max_policy_age")
		}
		c.Heal()
		c.WaitReady()
	})
}
