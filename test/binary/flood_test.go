package binary_test

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// flood keeps connecting to addr from a host outside the cluster. Each connection sends only one of the
// greetings, and the newest connections stay open. flood returns once enough are open, and continues
// until stop is called.
func flood(t *testing.T, addr string, open int, greetings ...string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	var made atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() {
		pace := time.NewTicker(time.Millisecond)
		defer pace.Stop()
		var conns []net.Conn
		for ; ctx.Err() == nil; <-pace.C {
			conn, err := dialer.DialContext(ctx, "tcp", addr)
			if err != nil {
				continue
			}
			_ = conn.(*net.TCPConn).SetLinger(0) // or the ports of this host would run out
			_, _ = conn.Write([]byte(greetings[int(made.Add(1))%len(greetings)]))
			if conns = append(conns, conn); len(conns) > open {
				_ = conns[0].Close()
				conns = conns[1:]
			}
		}

		for _, conn := range conns {
			_ = conn.Close()
		}
	})
	t.Cleanup(wg.Wait)

	wait.For(t, "the flood has its size", func() bool { return made.Load() >= int64(open) })
	return func() { cancel(); wg.Wait() }
}

// Unauthenticated clients open more connections to the route and WebSocket ports than the nodes'
// open-file limit allows. The nodes keep serving, and a node that starts meanwhile establishes its
// routes.
func TestConnectionFloodOnNATSPorts(t *testing.T) {
	const files = 512
	c := prepareCluster(t, 3)
	limited := filepath.Join(c.Dir, "limited")
	writeScript(t, limited, fmt.Sprintf("#!/bin/sh\nulimit -n %d\nexec %q \"$@\"\n", files, bin))
	for _, n := range c.Nodes {
		n.UseBinary(limited)
	}
	c.Start()
	first, second := c.Nodes[0], c.Nodes[1]
	c.awaitRoute(first, second)

	// Both are flooded, since a route may be made from either side.
	const halfOfTLS = "\x16\x03\x01"
	flood(t, first.Routes, files+100, "", halfOfTLS)
	flood(t, second.Routes, files+100, "", halfOfTLS)
	web, err := process.FreePorts(1)
	require.NoError(t, err)
	second.Kill()
	require.NoError(t, second.Start("--set", "mq.websocket.listen="+web[0]))
	c.awaitRoute(first, second)

	stop := flood(t, web[0], files+100, "", halfOfTLS)
	for _, n := range c.Nodes {
		c.write(n, "PUT", "/v1/warehouse/kv/"+n.ID, "flooded")
		require.Less(t, c.metric(n, "process_open_fds"), float64(files*3/4))
		require.NotContains(t, n.Logs(), "too many open files")
		require.Less(t, strings.Count(n.Logs(), "handshake error"), 300)
	}

	stop()
	connectNATS(t, second, "wss://"+web[0])
}

// awaitRoute waits until a client of one node gets a reply from a client of another.
func (c *cluster) awaitRoute(from, to *process.Nekoq) {
	c.T.Helper()
	asker, answerer := connectNATS(c.T, from, from.NATS), connectNATS(c.T, to, to.NATS)
	defer asker.Close()
	defer answerer.Close()

	_, err := answerer.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(nil) })
	require.NoError(c.T, err)
	wait.NoError(c.T, "a NATS route", func() error {
		_, err := asker.Request("echo", nil, time.Second)
		return err
	})
}
