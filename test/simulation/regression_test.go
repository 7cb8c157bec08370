package simulation

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/numgen/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// The tests in this file cover bugs that the simulation has found.

func TestNodeWithIDLeasesStopsCleanlyWithoutAQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		last := c.Leader()
		ids := c.Client(last).Numgen()
		for _, kind := range []string{"id128", "snowflake", "segment"} {
			_, err := ids.Create(t.Context(), api.CreateRequest{Name: kind, Kind: kind})
			require.NoError(t, err)
			_, err = ids.Next(t.Context(), kind)
			require.NoError(t, err)
		}

		for _, n := range c.Followers() {
			n.Stop()
		}
		last.Stop() // fails the test on an error
	})
}

func TestDeregistrationOutlivesTheOnlyNodeThatKnewOfIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		node := c.Nodes[0]
		register := func(via *client.Client, id string) *client.Registered {
			spec := client.InstanceSpec{ID: id, Addresses: []string{"127.0.0.1"}, Port: 80}
			instance, err := via.Naming().Register(t.Context(), client.Registration{Service: "Web", InstanceSpec: spec})
			require.NoError(t, err)
			return instance
		}
		owner, other := c.Client(node), c.Client(c.Nodes[1])
		register(other, "foreign")
		register(owner, "kept")
		closed := register(owner, "closed")
		time.Sleep(time.Second) // all nodes have the instances

		c.Cut(node)
		require.NoError(t, closed.Close(t.Context()))
		time.Sleep(6 * time.Second) // a heartbeat confirms that the instance is gone
		node.Kill()
		c.Heal()
		node.Start()

		awaitInstances(t, other, []string{"foreign", "kept"})
	})
}
