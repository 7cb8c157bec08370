package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestReadyNodesServeDiscovery(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		readyAfter, start := naming.DefaultConfig().ReadyAfter, time.Now()
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { n.Config.Naming.ReadyAfter = readyAfter }})
		requireServing := func() {
			for _, n := range c.Nodes {
				_, err := server.Find[*naming.Service](n.WaitReady().App).List(t.Context(), &api.ListRequest{})
				require.NoError(t, err)
			}
		}

		requireServing()
		require.Less(t, time.Since(start), readyAfter, "a new cluster has no clients to wait for")

		restart := func() time.Duration {
			time.Sleep(time.Second) // the nodes replicate and save the instances
			for _, n := range c.Nodes {
				n.Stop()
			}
			start = time.Now()
			for _, n := range c.Nodes {
				n.Start()
			}
			requireServing()
			return time.Since(start)
		}
		requireInstance := func(service string) {
			for _, n := range c.Nodes {
				found, err := server.Find[*naming.Service](n.App).Query(t.Context(), &api.QueryRequest{Service: service})
				require.NoError(t, err)
				require.Len(t, found.Instances, 1, service)
			}
		}
		register := func(service string, times api.Times) {
			instances := []api.Registration{{Service: service, InstanceSpec: api.InstanceSpec{ID: "a", Addresses: []string{"127.0.0.1"}, Port: 1}}}
			_, err := server.Find[*naming.Service](c.Nodes[0].App).Register(t.Context(), &api.RegisterRequest{Times: times, Instances: instances})
			require.NoError(t, err)
		}

		register("saved", api.Times{Forever: true})
		require.Less(t, restart(), readyAfter/3, "no instance depends on a client")
		requireInstance("saved")

		_, err := c.Client().Naming().Register(t.Context(), api.Registration{Service: "alive", InstanceSpec: api.InstanceSpec{Port: 1}})
		require.NoError(t, err)
		require.Less(t, restart(), readyAfter, "the wait ends when the clients are back")
		requireInstance("alive")

		register("silent", api.Times{})
		require.GreaterOrEqual(t, restart(), readyAfter, "a client may still come back")
	})
}
