package coordination

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func lagOf(t *testing.T, n *nodes.Node) replica.Lag {
	return replica.LagOf(t.Context(), n.App.Replica())
}

func getFrom(t *testing.T, n *nodes.Node, path string) *http.Response {
	res, err := loopback.Client(t).Get(n.URL(path))
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	return res
}

func TestIdleNodesAreCurrent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		leader := c.Leader()
		for range 20 {
			time.Sleep(730 * time.Millisecond)
			require.Equal(t, replica.Lag{Known: true}, lagOf(t, leader))
			for _, n := range c.Running(leader) {
				require.True(t, lagOf(t, n).IsCurrent())
				require.Less(t, lagOf(t, n).Age, 2*time.Second)
			}
		}
	})
}

// A follower whose disk hangs still has a leader, and its pings still work.
func TestVoterWithASlowDiskSaysThatItIsBehind(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startConsulCluster(t)
		n := c.Followers()[0]
		consul := newConsulServer(t, n.Config.Consul.Listen)
		consul.expect(t, "PUT kv/a 1", 200, "true")

		// Only the leader's own state has the leader's consistency.
		time.Sleep(1500 * time.Millisecond)
		const level = "X-Consul-Effective-Consistency"
		require.Equal(t, "stale", consul.send(t, "GET health/service/a").header.Get(level))
		require.Equal(t, "consistent", consul.send(t, "GET health/service/a?consistent").header.Get(level))
		require.Equal(t, "leader", newConsulServer(t, c.Leader().Config.Consul.Listen).send(t, "GET health/service/a").header.Get(level))

		resume := n.Disk.Stall()
		defer resume()
		_, err := c.Client(c.Leader()).KV().Put(t.Context(), "b", nil)
		require.NoError(t, err)
		began := time.Now()

		// Waits end when the node falls behind.
		index := consul.send(t, "GET kv/a?stale").header.Get("X-Consul-Index")
		blocked := consul.send(t, "GET kv/a?stale&wait=1m&index="+index)
		require.Less(t, time.Since(began), 30*time.Second)
		age, err := strconv.Atoi(blocked.header.Get("X-Consul-LastContact"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, age, 5000)

		res := getFrom(t, n, "/v1/warehouse/areas?stale=true")
		require.Equal(t, "true", res.Header.Get("Nekoq-Behind"))
		require.Equal(t, "true", res.Header.Get("Nekoq-Leader-Known"))
		require.NotEqual(t, "0", res.Header.Get("Nekoq-Lag-Entries"))
		require.Equal(t, http.StatusServiceUnavailable, getFrom(t, n, "/readyz").StatusCode)

		catalog := consul.send(t, "GET catalog/services?cached").header
		require.Equal(t, "stale", catalog.Get("X-Consul-Effective-Consistency"))
		require.NotEmpty(t, catalog.Get("Age"))
		require.NotEqual(t, http.StatusOK, consul.send(t, "GET kv/a?max_stale=2s").status)

		// It is no spare.
		leader := c.Client(c.Leader())
		status, err := leader.ClusterStatus(t.Context())
		require.NoError(t, err)
		require.Zero(t, status.Quorum.MayFail)
		_, err = leader.RemoveMember(t.Context(), c.Running(n, c.Leader())[0].ID(), false /* force */)
		require.ErrorContains(t, err, "behind: "+n.ID())

		resume()
		n.WaitReady()
		require.Empty(t, getFrom(t, n, "/v1/warehouse/areas?stale=true").Header.Get("Nekoq-Behind"))
	})
}

// A rolling restart waits for each node's readiness, which must not depend on a write.
func TestRestartedNodesOfAnIdleClusterBecomeReady(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		for _, n := range c.Nodes {
			n.Stop()
			n.Start().WaitReady()
		}

		// The SDKs that speak REST probe the client port.
		res, err := loopback.Client(t).Get("http://" + c.Nodes[0].Config.Native.Listen + "/readyz")
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)

		status, err := c.Client().ClusterStatus(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, status.Quorum.MayFail)
	})
}

func TestClientLeavesANodeThatIsCutOff(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				ctx, c := t.Context(), nodes.NewCluster(t, nodes.Options{})
				n := c.Leader()
				if role == "follower" {
					n = c.Followers()[0]
				}
				_, err := c.Client(n).KV().Put(ctx, "a", []byte("old"))
				require.NoError(t, err)

				// The watch starts on n, because the client reaches no other node yet.
				var reachesAll atomic.Bool
				cfg, network := c.ClientConfig(), loopback.For(t)
				cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
					if addr != n.Config.Native.Listen && !reachesAll.Load() {
						return nil, syscall.ECONNREFUSED
					}
					return network.Dial(ctx, addr)
				}
				cfg.AnyNode = true
				kv := nodes.Connect(t, cfg).KV()
				watch, err := kv.Watch(ctx, "a")
				require.NoError(t, err)
				defer watch.Close()

				reachesAll.Store(true)
				c.Isolate(n)
				_, err = c.Client(c.Leader(n)).KV().Put(ctx, "a", []byte("new"))
				require.NoError(t, err)

				waitCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
				defer cancel()
				events, err := watch.Next(waitCtx)
				require.NoError(t, err)
				require.Equal(t, "new", string(events[0].KV.Value))

				requireStaleValue(t, kv, "new")
				requireStaleValue(t, c.Client(n).KV(), "old")

				// The CLI makes one request, which starts at a random endpoint.
				cfg.FailFast = true
				for range 10 {
					requireStaleValue(t, nodes.Connect(t, cfg).KV(), "new")
				}
			})
		})
	}
}

func TestClientStaysWhenNoNodeIsCurrent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), nodes.NewCluster(t, nodes.Options{})
		var warnings atomic.Int32
		cfg := c.ClientConfig()
		cfg.OnBehind = func(string) { warnings.Add(1) }
		sdk := nodes.Connect(t, cfg)
		_, err := sdk.KV().Put(ctx, "a", []byte("old"))
		require.NoError(t, err)
		instances, err := sdk.Naming().Watch("web", client.InstanceFilter{})
		require.NoError(t, err)
		defer instances.Close()
		_, err = instances.Next(ctx)
		require.NoError(t, err)

		c.Isolate(c.Nodes[0])
		c.Isolate(c.Nodes[1])
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 1, warnings.Load(), "for the watch")
		requireStaleValue(t, sdk.KV(), "old")
		require.Equal(t, errs.NotReady, errs.CodeOf(instances.Err()))
		require.EqualValues(t, 1, warnings.Load())

		// Discovery stays ready without a quorum, and the status agrees with /readyz.
		n := c.Nodes[2]
		require.Equal(t, http.StatusOK, getFrom(t, n, "/readyz?service=naming").StatusCode)
		require.Equal(t, http.StatusServiceUnavailable, getFrom(t, n, "/readyz").StatusCode)
		status, err := c.Client(n).ClusterStatus(ctx)
		require.NoError(t, err)
		for _, member := range status.Nodes {
			require.False(t, member.Ready, member.ID)
		}

		c.Heal()
		c.WaitReady()
		time.Sleep(time.Second)
		require.NoError(t, instances.Err())
	})
}

func requireStaleValue(t *testing.T, kv *client.KV, want string) {
	t.Helper()
	got, err := kv.Get(t.Context(), "a", client.Stale())
	require.NoError(t, err)
	require.Equal(t, want, string(got.Value))
}
