package memnet_test

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"

	"nekoq/services/testkit/memnet"
)

// pair is a connection from host a to host b.
type pair struct {
	*memnet.Network
	a, b           *memnet.Host
	addr           string
	client, server net.Conn
}

func connect(t *testing.T) *pair {
	network := memnet.New()
	p := &pair{Network: network, a: network.NewHost("a"), b: network.NewHost("b"), addr: network.Reserve()}
	ln, err := p.b.Listen(p.addr)
	require.NoError(t, err)
	p.client, err = p.a.Dial(t.Context(), p.addr)
	require.NoError(t, err)
	p.server, err = ln.Accept()
	require.NoError(t, err)
	return p
}

// transfer sends a text, and returns how long it took to arrive.
func transfer(t *testing.T, from, to net.Conn) time.Duration {
	start := time.Now()
	_, err := from.Write([]byte("hello"))
	require.NoError(t, err)
	got, err := io.ReadAll(io.LimitReader(to, 5))
	require.NoError(t, err)
	require.Equal(t, "hello", string(got))
	return time.Since(start)
}

func TestConnConformance(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		p := connect(t)
		p.SetLatency(0)
		return p.client, p.server, p.Close, nil
	})
}

func TestDelayAffectsOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		p.Delay("a", "b", time.Second)
		require.Equal(t, time.Second+memnet.DefaultLatency, transfer(t, p.client, p.server))
		require.Equal(t, memnet.DefaultLatency, transfer(t, p.server, p.client))
	})
}

func TestDropHoldsBytesAndDialsUntilHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		p.Drop("a", "b")
		require.Equal(t, memnet.DefaultLatency, transfer(t, p.server, p.client))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := p.a.Dial(ctx, p.addr)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		time.AfterFunc(time.Hour, p.Heal)
		require.Equal(t, time.Hour, transfer(t, p.client, p.server))
	})
}

func TestCutLosesBytesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		_, err := p.client.Write([]byte("lost"))
		require.NoError(t, err)
		p.Cut("b", "a")
		_, err = p.a.Dial(t.Context(), p.addr)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)

		p.Heal()
		got, err := io.ReadAll(p.server)
		require.ErrorIs(t, err, syscall.ECONNRESET)
		require.Empty(t, got)
		_, err = p.a.Dial(t.Context(), p.addr)
		require.NoError(t, err)
	})
}

func TestCrashFreesPortsAndSilencesTheHost(t *testing.T) {
	p := connect(t)
	restarted := p.NewHost("b")
	_, err := restarted.Listen(p.addr)
	require.ErrorIs(t, err, syscall.EADDRINUSE)

	p.b.Crash()
	_, err = io.ReadAll(p.client)
	require.ErrorIs(t, err, syscall.ECONNRESET)
	_, err = restarted.Listen(p.addr)
	require.NoError(t, err)
	_, err = p.b.Dial(t.Context(), p.addr)
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
}

func TestWriteBlocksWithoutAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		require.NoError(t, p.client.SetWriteDeadline(time.Now().Add(time.Hour)))
		n, err := p.client.Write(make([]byte, 4<<20))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, 1<<20, n)
	})
}

func TestWritesFailWhenTheCloseHasArrived(t *testing.T) {
	for name, holdBack := range map[string]func(*pair){
		"delayed": func(p *pair) { p.SetLatency(time.Second) },
		"dropped": func(p *pair) {
			p.Drop("b", "a")
			time.AfterFunc(time.Second, p.Heal)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := connect(t)
				holdBack(p)
				start := time.Now()
				require.NoError(t, p.server.Close())

				_, err := p.client.Write(make([]byte, 4<<20))
				require.ErrorIs(t, err, syscall.EPIPE)
				require.Equal(t, time.Second, time.Since(start))

				_, err = p.client.Read(make([]byte, 1))
				require.ErrorIs(t, err, io.EOF)
				require.Equal(t, time.Second, time.Since(start), "a read must not block after a write has failed")
			})
		})
	}
}
