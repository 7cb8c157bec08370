package coordination

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/naming/api"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// cable is a fault proxy with the address at which it listens.
type cable struct {
	*faultproxy.Link
	addr string
}

func newCable(t *testing.T, to string) *cable {
	ln, host := loopback.Listen(t), loopback.For(t)
	link := faultproxy.New(func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, to) })
	go link.Serve(ln)

	t.Cleanup(func() {
		require.NoError(t, ln.Close())
		link.Close()
	})
	return &cable{link, ln.Addr().String()}
}

// injectOutboundFault applies a fault to everything that the first node sends, regardless of which side
// opened the connection.
func (c *namingCluster) injectOutboundFault(fault func(*cable, faultproxy.Direction)) {
	for other := 1; other < len(c.nodes); other++ {
		fault(c.cables[0][other], faultproxy.Out)
		fault(c.cables[other][0], faultproxy.Back)
	}
}

func (c *namingCluster) partition(a int, others ...int) {
	for _, b := range others {
		c.cables[a][b].Cut()
		c.cables[b][a].Cut()
	}
}

func (c *namingCluster) heal() {
	for from := range c.cables {
		for _, link := range c.cables[from] {
			link.Heal()
		}
	}
}

func (c *namingCluster) deregister(i int, service, id string) {
	c.t.Helper()
	_, err := c.service(i).Deregister(c.t.Context(), &api.DeregisterRequest{Service: service, ID: id})
	require.NoError(c.t, err)
}

// listIDs returns the IDs of the healthy instances that a node lists, in order.
func (c *namingCluster) listIDs(i int, service string) (ids []string) {
	list, err := c.service(i).Query(c.t.Context(), &api.QueryRequest{Service: service, Filter: api.Filter{Healthy: true}})
	if err != nil {
		return nil // it does not know the service yet
	}
	for _, instance := range list.Instances {
		ids = append(ids, instance.ID)
	}
	slices.Sort(ids)
	return ids
}

// awaitEverywhere waits until all nodes list these instances as healthy, and no others at all.
func (c *namingCluster) awaitEverywhere(service string, ids ...string) {
	c.t.Helper()
	wait.Within(c.t, time.Minute, "all nodes agree", func() error {
		for i := range c.nodes {
			if healthy, all := c.listIDs(i, service), c.count(i, service); !slices.Equal(healthy, ids) || all != len(ids) {
				return fmt.Errorf("node %d has %d instances, of which %v are healthy; want %v", i+1, all, healthy, ids)
			}
		}
		return nil
	})
}

// forbidReturn follows a node that has dropped an instance, and fails the test if it is ever listed there again.
func (c *namingCluster) forbidReturn(i int, service, id string) {
	watch, err := c.service(i).Watch(c.t.Context(), &api.WatchRequest{QueryRequest: api.QueryRequest{Service: service}})
	require.NoError(c.t, err)
	done := make(chan struct{})
	c.t.Cleanup(func() { <-done })

	go func() {
		defer close(done)
		defer watch.Close()
		for {
			list, err := watch.Next(c.t.Context())
			if err != nil {
				assert.Error(c.t, c.t.Context().Err(), "the watch ended before the test: %v", err)
				return
			}
			for _, instance := range list.Instances {
				assert.NotEqual(c.t, id, instance.ID, "it has come back on node %d", i+1)
			}
		}
	}()
}

// withoutExpiry keeps instances that miss their heartbeats, so that only a deregistration removes them.
func withoutExpiry(cfg *configs.Config) {
	cfg.Naming.UnhealthyAfter, cfg.Naming.RemoveAfter, cfg.Naming.LostAfter = time.Hour, time.Hour, time.Hour
}

// During a fault each node registers an instance and deregisters one of its neighbour. Nodes that reach
// each other agree meanwhile, all agree after healing, and nothing that was deregistered comes back.
func TestNodesAgreeAfterNetworkFaults(t *testing.T) {
	for _, fault := range []struct {
		name     string
		begin    func(*namingCluster)
		together []int // the nodes that still get each other's changes
	}{
		{"split in two", func(c *namingCluster) { c.partition(0, 1, 2) }, []int{1, 2}},
		{"split in three", func(c *namingCluster) { c.partition(0, 1, 2); c.partition(1, 2) }, nil},
		{"two meet only over the third", func(c *namingCluster) { c.partition(0, 1) }, []int{0, 1, 2}},
		{"bytes pass one way", func(c *namingCluster) { c.injectOutboundFault((*cable).Stall) }, []int{1, 2}},
		{"connections open one way", func(c *namingCluster) { c.cables[1][0].Cut(); c.cables[2][0].Cut() }, []int{1, 2}},
		{"garbage", func(c *namingCluster) { c.injectOutboundFault((*cable).Garble) }, []int{1, 2}},
		{"slow peer", func(c *namingCluster) {
			c.injectOutboundFault(func(link *cable, d faultproxy.Direction) { link.Delay(d, 500*time.Millisecond) })
		}, []int{0, 1, 2}},
	} {
		virtual.Run(t, fault.name, func(t *testing.T) {
			c := startNamingCluster(t, withoutExpiry)
			added := func(node int) string { return fmt.Sprint("new", node) }
			removed := func(node int) string { return fmt.Sprint("old", (node+1)%3) }
			for i := range c.nodes {
				c.register(i, fmt.Sprint("client", i), "web", fmt.Sprint("old", i))
			}
			c.register(0, "steady", "web", "steady")
			c.awaitEverywhere("web", "old0", "old1", "old2", "steady")

			fault.begin(c)
			for i := range c.nodes {
				c.register(i, fmt.Sprint("client", i), "web", added(i))
				c.deregister(i, "web", removed(i))
				c.forbidReturn(i, "web", removed(i))
				require.Subset(t, c.listIDs(i, "web"), []string{added(i), "steady"})
			}

			for _, at := range fault.together {
				for _, from := range fault.together {
					wait.For(t, fmt.Sprintf("node %d has the changes of node %d", at+1, from+1), func() bool {
						ids := c.listIDs(at, "web")
						return slices.Contains(ids, added(from)) && !slices.Contains(ids, removed(from))
					})
				}
			}
			if !slices.Contains(fault.together, 0) {
				require.NotContains(t, c.listIDs(1, "web"), added(0), "the fault has no effect")
			}

			c.heal()
			c.awaitEverywhere("web", "new0", "new1", "new2", "steady")
		})
	}
}

// The instances of a node that is partitioned for long are hidden. They return with the node, except for
// those that it has deregistered meanwhile.
func TestPartitionedNodeReturnsWithItsInstances(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t, withoutExpiry, func(cfg *configs.Config) { cfg.Naming.LostAfter = 3 * time.Second })
		c.register(0, "far", "web", "ends", "returns")
		c.register(1, "near", "web", "stays")
		c.awaitEverywhere("web", "ends", "returns", "stays")

		c.partition(0, 1, 2)
		c.deregister(0, "web", "ends")
		c.forbidReturn(0, "web", "ends")
		wait.For(t, "the lost node's instances are hidden", func() bool { return slices.Equal(c.listIDs(1, "web"), []string{"stays"}) })
		c.forbidReturn(1, "web", "ends")

		c.heal()
		c.awaitEverywhere("web", "returns", "stays")
	})
}

// The network drops a client's packets without closing its connection. The client's instances expire, and
// it keeps its cached list. After the partition it registers again all instances that it has not
// withdrawn.
func TestClientRecoversFromSilentPartition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t, func(cfg *configs.Config) {
			cfg.Naming.HeartbeatInterval, cfg.Naming.UnhealthyAfter, cfg.Naming.RemoveAfter = 100*time.Millisecond, time.Second, 2*time.Second
		})
		link := newCable(t, c.nodes[0].App.NativeAddr().String())
		program := nodes.Connect(t, client.Config{Endpoints: []string{link.addr}, NoDiscovery: true})

		offer := func(id string) *client.Registered {
			offered, err := program.Naming().Register(t.Context(), client.Registration{Service: "web", InstanceSpec: client.InstanceSpec{ID: id, Port: 80}})
			require.NoError(t, err)
			return offered
		}
		resolves := func(instances int) bool {
			list, err := program.Naming().Resolve(t.Context(), "web", client.InstanceFilter{})
			return err == nil && len(list.Instances) == instances
		}
		offer("returns")
		withdrawn := offer("withdrawn")
		c.awaitEverywhere("web", "returns", "withdrawn")
		wait.For(t, "the client has the list", func() bool { return resolves(2) })

		link.Stall(faultproxy.Out)
		link.Stall(faultproxy.Back)
		for i := range c.nodes {
			wait.For(t, "the silent client's instances end", func() bool { return c.count(i, "web") == 0 })
			c.forbidReturn(i, "web", "withdrawn")
		}
		require.True(t, resolves(2), "the client keeps its list")

		shortly, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		require.Error(t, withdrawn.Close(shortly), "no server can answer")

		link.Heal()
		c.awaitEverywhere("web", "returns")
		wait.For(t, "the client has the new list", func() bool { return resolves(1) })
	})
}

// An instance without heartbeats is deregistered on one side of a partition, and then registered
// unchanged on the other.
func TestLaterRegistrationWinsAfterAPartition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t, withoutExpiry)
		register := func() string {
			made, err := c.service(0).Register(t.Context(), &api.RegisterRequest{
				Times: api.Times{Forever: true}, Instances: []api.Registration{{Service: "web", InstanceSpec: api.InstanceSpec{ID: "p", Port: 80}}},
			})
			require.NoError(t, err)
			return made.Instances[0].Token
		}
		first := register()
		c.awaitEverywhere("web", "p")

		c.partition(0, 1, 2)
		c.deregister(1, "web", "p")
		wait.For(t, "the node notices the cut", func() bool { return register() != first })

		c.heal()
		c.awaitEverywhere("web", "p")
	})
}
