package binary_test

import (
	"context"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// The leader is killed repeatedly while clients write unique values and permissions keep changing.
func TestSoakLeaderKilledUnderLoad(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startCluster(t, 3, process.WithAMQP)
	stopChanges, requireConfirmed := c.alternatePermissions(), c.publishWithConfirms()
	stop, h := c.writers(64), c.record("hot", 6)
	end := time.Now().Add(soak(t, 25*time.Second))
	kills := 0
	for ; kills < 5 || time.Now().Before(end); kills++ {
		pause(t.Context(), 2*time.Second)
		l := c.Leader()
		l.Kill()
		began := time.Now()
		next := c.Leader()
		took := time.Since(began)
		t.Logf("%s killed, %s leads after %v", l.ID, next.ID, took)
		c.Restart(l)
	}
	pause(t.Context(), 2*time.Second)
	stopChanges()
	a := stop()
	h.requireLinearizable(t)
	c.WaitReady()
	a.requireOnAllNodes(c)
	requireConfirmed()
	c.RequireEqualHashes()
	require.GreaterOrEqual(t, kills, 5)
}

// A leader that is frozen for 3 s under load never returns a stale value.
func TestSoakFrozenLeader(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startCluster(t, 3)
	h := c.record("frozen", 9)
	freezes := 4
	if soak(t, 0) > 0 {
		freezes = 20
	}
	for range freezes {
		pause(t.Context(), time.Second)
		l := c.Leader()
		require.NoError(t, l.Freeze())
		pause(t.Context(), 3*time.Second)
		require.NoError(t, l.Thaw())
		c.WaitReady()
	}
	pause(t.Context(), time.Second)
	h.requireLinearizable(t)
	c.RequireEqualHashes()
}

// All three nodes are repeatedly killed at once, and no acknowledged write or confirmed message is lost.
func TestSoakAllKilledAtOnce(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startCluster(t, 3, process.WithAMQP)
	stop, requireConfirmed := c.writers(32), c.publishWithConfirms()
	for range 3 {
		pause(t.Context(), 1500*time.Millisecond)
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			require.NoError(t, n.Start())
		}
		c.WaitReady()
	}
	pause(t.Context(), time.Second)
	a := stop()
	a.requireOnAllNodes(c)
	requireConfirmed()
	c.RequireEqualHashes()
}

// All nodes are killed right after they become voters, and the first node is not restarted.
func TestNewClusterKilledAtOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for _, n := range c.Nodes {
		c.write(n, "PUT", "/v1/warehouse/kv/before", "x") // so that its log lists all voters
	}
	for _, n := range c.Nodes {
		n.Kill()
	}

	c.Nodes = c.Nodes[1:]
	for _, n := range c.Nodes {
		require.NoError(t, n.Start())
	}
	c.WaitReady()
	c.write(c.Nodes[0], "PUT", "/v1/warehouse/kv/after", "x")
}

// Each node in turn is stopped gracefully and restarted under load.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	stop, h := c.writers(32), c.record("rolling", 6)
	for _, n := range c.Nodes {
		pause(t.Context(), time.Second)
		n.Terminate()
		require.Zero(t, n.ExitCode(), n.Logs())
		c.Restart(n)
	}
	pause(t.Context(), time.Second)
	a := stop()
	h.requireLinearizable(t)
	a.requireOnAllNodes(c)
	c.RequireEqualHashes()
}

// reportsNoLeader repeats a request until it fails with no_leader. The server's deadline is only 100 ms before
// its caller's, so on a busy machine the reason can come too late. The request must then time out.
func reportsNoLeader(t *testing.T, request func() error) {
	t.Helper()
	wait.NoError(t, "the request fails with no_leader", func() error {
		err := request()
		if errs.Has(err, errs.NoLeader) {
			return nil
		}
		require.Contains(t, []errs.Code{errs.DeadlineExceeded, errs.OutcomeUnknown, errs.Unavailable}, errs.CodeOf(err), "%v", err)
		return err
	})
}

// With two of three nodes down, stale reads succeed and report their lag, while writes and linearizable
// reads fail. test/simulation checks that they fail by their deadline.
func TestNoQuorum(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	_, err := c.Client.KV().Put(t.Context(), "before", []byte("here"))
	require.NoError(t, err)
	keep := c.Follower()
	for _, n := range c.Nodes {
		cl := c.ConnectTo(n.Native)
		_, err := cl.KV().Get(t.Context(), "before") // every node has it
		require.NoError(t, err)
	}
	for _, n := range c.Nodes {
		if n != keep {
			n.Kill()
		}
	}
	cl := c.ConnectTo(keep.Native)
	got, err := cl.KV().Get(t.Context(), "before", client.Stale())
	require.NoError(t, err)
	require.Equal(t, "here", string(got.Value))

	for name, do := range map[string]func(ctx context.Context) error{
		"put": func(ctx context.Context) error { _, err := cl.KV().Put(ctx, "after", []byte("x")); return err },
		"get": func(ctx context.Context) error { _, err := cl.KV().Get(ctx, "before"); return err },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		err := do(ctx)
		cancel()
		require.Error(t, err, name)
		require.Contains(t, []errs.Code{errs.NoLeader, errs.OutcomeUnknown, errs.DeadlineExceeded, errs.Unavailable}, errs.CodeOf(err), "%s: %v", name, err)
	}
	// The server's deadline expires first, so the caller learns the reason. A watch that cannot start
	// reports an error too.
	short, err := client.New(client.Config{Endpoints: []string{keep.Native}, TLS: keep.TLS, Token: keep.Token, Timeout: 2 * time.Second, NoDiscovery: true})
	require.NoError(t, err)
	defer short.Close()
	reportsNoLeader(t, func() error { _, err := short.KV().Get(t.Context(), "before"); return err })
	reportsNoLeader(t, func() error { _, err := short.KV().Put(t.Context(), "after", []byte("x")); return err })
	_, err = short.KV().Watch(t.Context(), "before", client.AfterRevision(1))
	require.Contains(t, []errs.Code{errs.NoLeader, errs.Unavailable}, errs.CodeOf(err), "%v", err)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, keep.URL("/v1/warehouse/kv/after"), http.NoBody)
	require.NoError(t, err)
	req.Header.Set("Request-Timeout", "1s")
	res, err := keep.Do(req)
	require.NoError(t, err)
	res.Body.Close()
	require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)

	for _, n := range c.Nodes { // and it heals
		if n != keep {
			require.NoError(t, n.Start())
		}
	}
	c.WaitReady()
	_, err = cl.KV().Put(t.Context(), "after", []byte("x"))
	require.NoError(t, err)
	c.RequireEqualHashes()
}

// A fourth node joins, catches up and is promoted; the first is removed.
func TestJoinAndRemove(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, process.StableLeader()...)
	stop := c.writers(16)
	n4, err := process.JoinNekoq(process.Options{Bin: bin, Dir: c.Dir, Set: process.StableLeader()}, "n4", c.Nodes[:2])
	require.NoError(t, err)
	invited, err := client.Call(t.Context(), c.Client, &peerapi.Invite, &peerapi.InviteRequest{ID: n4.ID})
	require.NoError(t, err)
	c.Join(n4, invited.Token)
	c.Nodes = append(c.Nodes, n4)
	n4.WaitReady(t)
	c.AwaitRole("n4", "voter")
	n1 := c.Nodes[0]
	c.write(n4, "DELETE", "/v1/system/cluster/members/n1", "")
	c.Nodes = c.Nodes[1:]
	wait.NoError(t, "the removed node is not ready", func() error {
		_, err := n1.Get(t.Context(), "/readyz")
		if err == nil {
			return errs.New(errs.Conflict, "the removed node still says that it is ready")
		}
		return nil
	})
	n1.Kill()
	pause(t.Context(), time.Second)
	a := stop()
	a.requireOnAllNodes(c)
	c.RequireEqualHashes()
	// The removed node does not come back under its old identity.
	require.NoError(t, n1.Start())
	wait.NoError(t, "the removed node does not serve", func() error {
		if !harness.Running(n1) {
			return nil
		}
		b, err := n1.Get(t.Context(), "/v1/system/cluster")
		if err == nil {
			return errs.New(errs.Conflict, "it answers: %s", b)
		}
		return nil
	})
	n1.Kill()
}

// SIGTERM drains requests, and acknowledged writes survive the restart.
func TestGracefulStopOfLocalSwitch(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	stop := c.writers(16)
	pause(t.Context(), time.Second)
	require.NoError(t, c.Nodes[0].Signal(syscall.SIGTERM))
	wait.Receive(t, "the process exits", c.Nodes[0].Done())
	require.Zero(t, c.Nodes[0].ExitCode(), c.Nodes[0].Logs())
	c.Restart(c.Nodes[0])
	pause(t.Context(), 300*time.Millisecond)
	stop().requireOnAllNodes(c)
}

// The data directory of a LocalSwitch survives kill -9.
func TestKillLocalSwitch(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	stop := c.writers(16)
	for range 4 {
		pause(t.Context(), 700*time.Millisecond)
		c.Nodes[0].Kill()
		c.Restart(c.Nodes[0])
	}
	stop().requireOnAllNodes(c)
}
