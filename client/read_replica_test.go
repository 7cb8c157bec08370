package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
)

func TestAClientOfReadReplicasUsesAVoterOnlyWhileAllAreDown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		addrs := map[string]string{"voter": loopback.Addr(t), "r1": loopback.Addr(t), "r2": loopback.Addr(t)}
		start := func(name string) (stop func()) {
			info := wire.ServerInfo{NodeID: name, ClusterID: "c", Leader: "voter", LeaderEndpoint: addrs["voter"], Endpoints: []string{addrs["voter"]}}
			if name != "voter" {
				info.ReadReplica, info.Voters, info.Endpoints = true, info.Endpoints, []string{addrs["r1"], addrs["r2"]}
			}
			ln, err := loopback.For(t).Listen(addrs[name])
			require.NoError(t, err)
			srv := wire.NewServer(newFakeNode(t, f, name).mux(), wire.ServerOptions{Hello: func() wire.ServerInfo { return info }})
			done := make(chan error, 1)
			go func() { done <- srv.Serve(ln) }()
			return func() {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				defer cancel()
				_ = srv.Shutdown(ctx)
				require.NoError(t, <-done)
			}
		}
		defer start("voter")()
		stopFirst, stopSecond := start("r1"), start("r2")

		c, err := New(Config{Endpoints: []string{addrs["r1"]}})
		require.NoError(t, err)
		c.cfg.Dialer = loopback.For(t).Dial // set late, because New turns discovery off for a custom dialer
		defer func() { _ = c.Close() }()
		read := func() string {
			out, err := c.read(t.Context(), mRead, nil)
			require.NoError(t, err)
			return string(out)
		}
		staysOn := func(name string) {
			for range 3 {
				require.Equal(t, name, read())
				time.Sleep(leaderPollInterval)
			}
		}

		staysOn("r1")
		stopFirst()
		staysOn("r2")
		stopSecond()
		staysOn("voter")

		defer start("r1")()
		wait.For(t, "the client returns", func() bool { return read() == "r1" })
		staysOn("r1")
	})
}
