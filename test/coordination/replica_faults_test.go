package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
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
			require.Less(t, time.Since(start), 100*time.Millisecond)
			return revision
		}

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
