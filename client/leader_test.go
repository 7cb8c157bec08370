package client

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
)

// Requests go to the leader, move when the leader changes, and go to any live node when the leader is down.
func TestFollowsTheLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		var leader atomic.Pointer[string]
		addrs := map[string]string{}
		stop := map[string]func(){}
		for _, name := range []string{"a", "b"} {
			n := newFakeNode(t, f, name)
			ln := loopback.Listen(t)
			addrs[name] = ln.Addr().String()
			mux := n.mux()
			info := func() wire.ServerInfo {
				l := *leader.Load()
				return wire.ServerInfo{NodeID: name, ClusterID: "c", Leader: l, LeaderEndpoint: addrs[l], Endpoints: []string{addrs[l]}}
			}
			mux.Unary(wire.MethodHello, "hello", func(_ context.Context, _, dst []byte) ([]byte, error) {
				b, err := json.Marshal(info())
				return append(dst, b...), err
			})
			srv := wire.NewServer(mux, wire.ServerOptions{Hello: info})
			done := make(chan error, 1)
			go func() { done <- srv.Serve(ln) }()
			stop[name] = func() {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				defer cancel()
				_ = srv.Shutdown(ctx)
				require.NoError(t, <-done)
			}
		}
		defer stop["b"]()
		set := func(name string) { leader.Store(&name) }
		set("b")
		// Only one node is named: the leader is found through it.
		c, err := New(Config{Endpoints: []string{addrs["a"]}})
		require.NoError(t, err)
		c.cfg.Dialer = loopback.For(t).Dial // set late, because New turns discovery off for a custom dialer
		defer func() { _ = c.Close() }()
		reaches := func(want string) {
			t.Helper()
			wait.For(t, "requests reach "+want, func() bool {
				out, err := c.read(t.Context(), mRead, nil)
				return err == nil && string(out) == want
			})
		}
		reaches("b")
		set("a")
		reaches("a")
		stop["a"]()
		out, err := c.read(t.Context(), mRead, nil)
		require.NoError(t, err)
		require.Equal(t, "b", string(out))
	})
}
