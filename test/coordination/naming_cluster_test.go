package naming_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/app"
	"nekoq/services/errs"
	"nekoq/services/testkit/ports"
)

// cluster is three real nodes within the test, which reach each other through fault proxies.
type cluster struct {
	t     *testing.T
	dir   string
	peers []string
	at    []string
	nodes [3]atomic.Pointer[app.App] // nil while it is down

	cables  [3][3]*cable // for the connections that the first node opens to the second
	changes []func(*configs.Config)
}

func startCluster(t *testing.T, changes ...func(*configs.Config)) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), changes: changes}
	for i := range c.nodes {
		c.at = append(c.at, ports.Addr(t))
		c.peers = append(c.peers, fmt.Sprintf("n%d=%s", i+1, c.at[i]))
		for from := range c.nodes {
			c.cables[from][i] = newCable(t, c.at[i])
		}
	}

	for i := range c.nodes {
		c.start(i)
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	for i := range c.nodes {
		c.await("ready", func() bool { return c.service(i).Ready(t.Context()) == nil })
	}
	return c
}

func (c *cluster) start(i int) {
	cfg := configs.Default()
	cfg.Mode, cfg.Insecure, cfg.Node.ID = configs.ModeCluster, true, fmt.Sprintf("n%d", i+1)
	cfg.Node.DataDir = filepath.Join(c.dir, cfg.Node.ID)
	cfg.Services = configs.Services{Naming: true, Warehouse: true}
	cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.DNS.Listen = "127.0.0.1:0", "127.0.0.1:0", "", ""
	cfg.Cluster.Peer.Listen, cfg.Cluster.Peer.Advertise, cfg.Cluster.Peer.Peers = c.at[i], c.at[i], c.peers
	cfg.Naming.ReadyAfter = 2 * time.Second
	for _, change := range c.changes {
		change(&cfg)
	}

	a, err := app.New(cfg, app.Deps{Log: io.Discard, DialPeer: func(ctx context.Context, addr string) (net.Conn, error) {
		return dialTCP(ctx, c.cables[i][slices.Index(c.at, addr)].addr)
	}})
	require.NoError(c.t, err)
	require.NoError(c.t, a.Start(c.t.Context()))
	c.nodes[i].Store(a)
}

func (c *cluster) stop(i int) {
	a := c.nodes[i].Swap(nil)
	if a == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	require.NoError(c.t, a.Stop(ctx))
}

func (c *cluster) service(i int) *naming.Service { return app.Find[*naming.Service](c.nodes[i].Load()) }

func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	require.Eventually(c.t, ok, 60*time.Second, 10*time.Millisecond, what)
}

func (c *cluster) register(i int, client, service string, ids ...string) {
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

func (c *cluster) count(i int, service string) int {
	a, err := c.service(i).Query(c.t.Context(), &api.QueryRequest{Service: service})
	if err != nil {
		return -1
	}
	return len(a.Instances)
}

// row: nekoq 6, 7, ayb 7, 8, 9, 10: any node takes a registration and all show it; with two of
// three gone the last one goes on; back again, all agree.
func TestCluster(t *testing.T) {
	c := startCluster(t)
	everywhere := func(service string, n int) {
		t.Helper()
		for i := range c.nodes {
			c.await(fmt.Sprintf("%d of %s on node %d", n, service, i+1), func() bool { return c.count(i, service) == n })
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

	t.Run("rolling restart", func(t *testing.T) { rollingRestart(t, c) })

	// Each node is an instance of nekoq, and is withdrawn when it stops.
	everywhere("nekoq", 3)
	forever := registration("", "kept", "stays", "ends")
	forever.Forever = true
	_, err = c.service(0).Register(t.Context(), forever)
	require.NoError(t, err)
	everywhere("kept", 2)
	c.stop(0)
	c.await("the stopped node is withdrawn", func() bool { return c.count(2, "nekoq") == 2 })
	c.stop(1)
	c.register(2, "p3", "web", "d")
	_, err = c.service(2).Deregister(t.Context(), &api.DeregisterRequest{Service: "web", ID: "c"})
	require.NoError(t, err)
	require.NoError(t, c.service(2).Ready(t.Context()), "without a majority")
	require.Equal(t, 2, c.count(2, "web"))
	_, err = c.service(2).Deregister(t.Context(), &api.DeregisterRequest{Service: "kept", ID: "ends"})
	require.NoError(t, err)
	c.stop(2)

	// What lives without heartbeats comes from the disks, and of what ended it is enough that one
	// node knows it.
	for i := range c.nodes {
		c.start(i)
	}
	everywhere("kept", 1)
	everywhere("nekoq", 3)
	require.Zero(t, c.count(0, "web"))
}

// Every node is restarted in turn while a thousand instances come and go: nobody who follows the
// service ever sees an empty list.
func rollingRestart(t *testing.T, c *cluster) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	live := func(turn int) *naming.Service {
		for i := range c.nodes {
			if a := c.nodes[(turn+i)%len(c.nodes)].Load(); a != nil {
				if s := app.Find[*naming.Service](a); s != nil && s.Ready(ctx) == nil {
					return s
				}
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
		c.await("the service is known", func() bool { return c.count(i, "shop") == steady })
	}

	// The steady client beats at another node each time, and registers again when it is told to.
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
	for first := range c.nodes {
		running.Go(func() {
			for ctx.Err() == nil {
				if s := live(first); s != nil {
					follow(ctx, t, s, &lists)
				}
				pause(ctx, 10*time.Millisecond)
			}
		})
	}

	for i := range c.nodes {
		c.stop(i)
		c.start(i)
		c.await("ready again", func() bool { return c.service(i).Ready(ctx) == nil })
		require.GreaterOrEqual(t, c.count(i, "shop"), steady, "a node that is ready has everything")
	}
	c.await("a thousand flaps", func() bool { return flaps.Load() > 1000 })
	require.Greater(t, lists.Load(), int64(3), "the followers followed")
}

// indexes are what each index stood for, on all nodes: equal indexes mean equal contents.
var indexes sync.Map

func contents(a *api.Instances) (text string) {
	for i := range a.Instances {
		text += a.Instances[i].ID + " " + a.Instances[i].Token + " " + a.Instances[i].Status + ","
	}
	return text
}

// follow takes lists until the node stops.
func follow(ctx context.Context, t *testing.T, s *naming.Service, lists *atomic.Int64) {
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
