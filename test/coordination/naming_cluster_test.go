package coordination

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// namingCluster is three nodes that reach each other through fault proxies. Unlike the virtual
// network, a proxy can corrupt bytes, and refuse connections in one direction only.
type namingCluster struct {
	t        *testing.T
	nodes    []*nodes.Node
	services [3]atomic.Pointer[naming.Service] // nil while the node is down
	cables   [3][3]*cable                      // for the connections that the first node opens to the second
}

func startNamingCluster(t *testing.T, changes ...func(*configs.Config)) *namingCluster {
	c, host := &namingCluster{t: t}, loopback.For(t)
	var peers []string
	c.nodes = nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		n.Config.Services = configs.Services{Naming: true, Warehouse: true}
		n.Config.Naming.ReadyAfter = 2 * time.Second
		for _, change := range changes {
			change(&n.Config)
		}

		i := len(peers)
		peers = append(peers, n.Config.Cluster.Peer.Listen)
		for from := range c.cables {
			c.cables[from][i] = newCable(t, peers[i])
		}
		n.Deps.DialPeer = func(ctx context.Context, addr string) (net.Conn, error) {
			return host.Dial(ctx, c.cables[i][slices.Index(peers, addr)].addr)
		}
	}}).Nodes

	for i, n := range c.nodes {
		c.services[i].Store(server.Find[*naming.Service](n.App))
		wait.For(t, "discovery is ready", func() bool { return c.service(i).Ready(t.Context()) == nil })
	}
	t.Cleanup(func() { // before the proxies close
		for i := range c.nodes {
			c.stop(i)
		}
	})
	return c
}

func (c *namingCluster) start(i int) {
	c.services[i].Store(server.Find[*naming.Service](c.nodes[i].Start().App))
}

func (c *namingCluster) stop(i int) {
	c.services[i].Store(nil)
	c.nodes[i].Stop()
}

func (c *namingCluster) service(i int) *naming.Service { return c.services[i].Load() }

func (c *namingCluster) register(i int, client, service string, ids ...string) {
	c.t.Helper()
	_, err := c.service(i).Register(c.t.Context(), registration(client, service, ids...))
	require.NoError(c.t, err)
}

func registration(client, service string, ids ...string) *api.RegisterRequest {
	r := &api.RegisterRequest{Client: client}
	for _, id := range ids {
		r.Instances = append(r.Instances, api.Registration{Service: service, InstanceSpec: api.InstanceSpec{ID: id, Port: 80}})
	}
	return r
}

func (c *namingCluster) count(i int, service string) int {
	a, err := c.service(i).Query(c.t.Context(), &api.QueryRequest{Service: service})
	if err != nil {
		return -1
	}
	return len(a.Instances)
}

// Any node accepts a registration, and all nodes list it. One node keeps serving while the other two are
// down, and all converge when they return.
func TestDiscoveryConvergesAndServesWithoutAMajority(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t)
		everywhere := func(service string, n int) {
			t.Helper()
			for i := range c.nodes {
				wait.For(t, fmt.Sprintf("%d of %s on node %d", n, service, i+1), func() bool { return c.count(i, service) == n })
			}
		}
		c.register(0, "p1", "web", "a", "b")
		c.register(1, "p2", "web", "c")
		everywhere("web", 3)
		_, err := c.service(2).Deregister(t.Context(), &api.DeregisterRequest{Service: "web", ID: "a"})
		require.NoError(t, err)
		everywhere("web", 2)
		_, err = c.service(2).Heartbeat(t.Context(), &api.HeartbeatRequest{Client: "p1"})
		require.NoError(t, err, "any node takes the heartbeats")

		rollingRestart(t, c)

		// Each node is an instance of nekoq, and is withdrawn when it stops.
		everywhere("nekoq", 3)
		forever := registration("", "kept", "stays", "ends")
		forever.Forever = true
		_, err = c.service(0).Register(t.Context(), forever)
		require.NoError(t, err)
		everywhere("kept", 2)
		c.stop(0)
		wait.For(t, "the stopped node is withdrawn", func() bool { return c.count(2, "nekoq") == 2 })
		c.stop(1)
		c.register(2, "p3", "web", "d")
		_, err = c.service(2).Deregister(t.Context(), &api.DeregisterRequest{Service: "web", ID: "c"})
		require.NoError(t, err)
		require.NoError(t, c.service(2).Ready(t.Context()), "without a majority")
		require.Equal(t, 2, c.count(2, "web"))
		_, err = c.service(2).Deregister(t.Context(), &api.DeregisterRequest{Service: "kept", ID: "ends"})
		require.NoError(t, err)
		c.stop(2)

		// Instances without heartbeats are restored from disk. A deregistration holds even if only one
		// node knows of it.
		for i := range c.nodes {
			c.start(i)
		}
		everywhere("kept", 1)
		everywhere("nekoq", 3)
		require.Zero(t, c.count(0, "web"))
	})
}

func TestRegisteringAgainOnAnotherNodeLeavesTheSuccessor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t)
		register := func(node int, client string, tokens ...string) (token string) {
			request := registration(client, "web", "a")
			request.Tokens = tokens
			registered, err := c.service(node).Register(t.Context(), request)
			require.NoError(t, err)
			time.Sleep(time.Second)
			return registered.Instances[0].Token
		}
		heartbeat := func(node int, client, token string) errs.Code {
			_, err := c.service(node).Heartbeat(t.Context(), &api.HeartbeatRequest{Client: client, Tokens: []string{token}})
			return errs.CodeOf(err)
		}

		old := register(0, "old")
		time.Sleep(time.Minute) // it expires
		successor := register(1, "new")
		require.Equal(t, errs.RegisterAgain, heartbeat(0, "old", old))
		c.stop(0)

		expired := old
		for _, node := range []int{1, 1, 2} { // as if responses were lost
			old = register(node, "old", expired)
			require.Empty(t, heartbeat(node, "new", successor))
		}
		require.Equal(t, errs.Conflict, heartbeat(2, "old", old))

		register(1, "old")
		require.Equal(t, errs.Conflict, heartbeat(1, "new", successor), "a deliberate registration takes it over")
	})
}

// rollingRestart restarts each node in turn while 1,000 instances register and deregister. No watcher of
// the service may see an empty list.
func rollingRestart(t *testing.T, c *namingCluster) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	live := func(turn int) *naming.Service {
		for i := range c.nodes {
			if s := c.service((turn + i) % len(c.nodes)); s != nil && s.Ready(ctx) == nil {
				return s
			}
		}
		return nil
	}
	const steady = 20
	ids := make([]string, steady)
	for i := range ids {
		ids[i] = fmt.Sprintf("steady-%02d", i)
	}
	c.register(0, "steady", "shop", ids...)
	for i := range c.nodes {
		wait.For(t, "the service is known", func() bool { return c.count(i, "shop") == steady })
	}

	// The long-lived client sends each heartbeat to a different node, and registers again when the node
	// asks for that.
	running.Go(func() {
		for turn := 0; ctx.Err() == nil; turn++ {
			if s := live(turn); s != nil {
				if _, err := s.Heartbeat(ctx, &api.HeartbeatRequest{Client: "steady"}); errs.Has(err, errs.RegisterAgain) {
					_, _ = s.Register(ctx, registration("steady", "shop", ids...))
				}
			}
			pause(ctx, 100*time.Millisecond)
		}
	})
	flaps := atomic.Int64{}
	running.Go(func() {
		for turn := 0; ctx.Err() == nil; turn++ {
			id := fmt.Sprintf("flap-%d", turn%50)
			if s := live(turn); s != nil {
				if _, err := s.Register(ctx, registration("flaps", "shop", id)); err == nil {
					_, _ = s.Deregister(ctx, &api.DeregisterRequest{Service: "shop", ID: id})
					flaps.Add(1)
				}
			}
			pause(ctx, time.Millisecond)
		}
	})
	lists := atomic.Int64{}
	var indexes sync.Map // the contents of each index, which must be the same on all nodes
	for first := range c.nodes {
		running.Go(func() {
			for ctx.Err() == nil {
				if s := live(first); s != nil {
					follow(ctx, t, s, &lists, &indexes)
				}
				pause(ctx, 10*time.Millisecond)
			}
		})
	}

	for i := range c.nodes {
		c.stop(i)
		c.start(i)
		wait.For(t, "ready again", func() bool { return c.service(i).Ready(ctx) == nil })
		require.GreaterOrEqual(t, c.count(i, "shop"), steady, "a node that is ready has everything")
	}
	wait.For(t, "a thousand flaps", func() bool { return flaps.Load() > 1000 })
	require.Greater(t, lists.Load(), int64(3), "the followers followed")
}

func contents(a *api.Instances) (text string) {
	for i := range a.Instances {
		text += a.Instances[i].ID + " " + a.Instances[i].Token + " " + a.Instances[i].Status + ","
	}
	return text
}

// follow takes lists until the node stops.
func follow(ctx context.Context, t *testing.T, s *naming.Service, lists *atomic.Int64, indexes *sync.Map) {
	w, err := s.Watch(ctx, &api.WatchRequest{QueryRequest: api.QueryRequest{Service: "shop"}})
	if err != nil {
		return
	}
	defer w.Close()
	for {
		a, err := w.Next(ctx)
		if err != nil {
			return
		}
		if text := contents(a); text != "" {
			if before, known := indexes.LoadOrStore(a.Index, text); known && before != text {
				t.Errorf("index %d stands for %s and for %s", a.Index, before, text)
			}
		}
		if len(a.Instances) < 20 {
			t.Errorf("a list of %d instances", len(a.Instances))
			return
		}
		lists.Add(1)
	}
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
