package doors

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/handoff"
)

const (
	balancerAddr = "10.0.0.5:4000"
	localAddr    = "127.0.0.1:4000"
	clientAddr   = "192.0.2.7:5555"

	v1Header    = "PROXY TCP4 192.0.2.7 10.0.0.9 5555 1883\r\n"
	v2Signature = "\r\n\r\n\x00\r\nQUIT\n"
	v2Addresses = "\xc0\x00\x02\x07\x0a\x00\x00\x09\x15\xb3\x07\x5b"
	v2Header    = v2Signature + "\x21\x11\x00\x0c" + v2Addresses
)

// balancedPort is a port whose connections come from any address that the test names.
type balancedPort struct {
	net.Listener
	t     *testing.T
	inner *handoff.Listener
	conns chan net.Conn
}

type connFrom struct {
	net.Conn
	peer net.Addr
}

func (c connFrom) RemoteAddr() net.Addr { return c.peer }

func openBalancedPort(t *testing.T, setting string) *balancedPort {
	p := &balancedPort{t: t, inner: handoff.NewListener(&net.TCPAddr{}), conns: make(chan net.Conn, 1)}
	cfg := DefaultConfig()
	cfg.ProxyProtocolFrom = []string{"10.0.0.0/28", "127.0.0.1"}
	guard := New(cfg, slog.New(slog.DiscardHandler))
	guard.Listen = func(string) (net.Listener, error) { return p.inner, nil }

	var err error
	p.Listener, err = guard.Door("test").Listen(setting, "")
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close() })

	go func() {
		for conn, err := p.Accept(); err == nil; conn, err = p.Accept() {
			p.conns <- conn
		}
	}()
	return p
}

// dial connects, and sends each piece in a write of its own.
func (p *balancedPort) dial(from string, pieces ...string) net.Conn {
	client, server := net.Pipe()
	p.t.Cleanup(func() { _ = client.Close() })
	require.True(p.t, p.inner.Deliver(p.t.Context(), connFrom{server, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from))}))

	go func() {
		for _, piece := range pieces {
			_, _ = io.WriteString(client, piece)
		}
	}()
	return client
}

func TestProxyHeaderGivesTheClientAddress(t *testing.T) {
	const payload = "POST /"
	for name, c := range map[string]struct{ from, header, want string }{
		"version 1":       {balancerAddr, v1Header, clientAddr},
		"IPv6":            {balancerAddr, "PROXY TCP6 2001:db8::1 2001:db8::2 5555 1\r\n", "[2001:db8::1]:5555"},
		"version 2":       {balancerAddr, v2Header, clientAddr},
		"extension":       {balancerAddr, v2Signature + "\x21\x11\x02\x0f" + v2Addresses + "\x04\x02\x00" + strings.Repeat("\x00", 512), clientAddr},
		"mapped balancer": {"[::ffff:10.0.0.5]:4000", v1Header, clientAddr},
		"UNKNOWN":         {balancerAddr, "PROXY UNKNOWN\r\n", balancerAddr},
		"LOCAL":           {balancerAddr, v2Signature + "\x20\x11\x00\x0c" + v2Addresses, balancerAddr},
		"UDP":             {balancerAddr, v2Signature + "\x21\x12\x00\x0c" + v2Addresses, balancerAddr},
		"loopback":        {balancerAddr, "PROXY TCP4 127.0.0.1 10.0.0.9 1 1\r\n", balancerAddr},
		"mapped loopback": {balancerAddr, "PROXY TCP6 ::ffff:127.0.0.1 ::1 1 1\r\n", balancerAddr},
		"unspecified":     {balancerAddr, "PROXY TCP4 0.0.0.0 10.0.0.9 1 1\r\n", balancerAddr},
		"local balancer":  {localAddr, v2Header, clientAddr},
		"local client":    {localAddr, "", localAddr},
	} {
		whole := c.header + payload
		for _, pieces := range [][]string{{whole}, strings.Split(whole, "")} {
			synctest.Test(t, func(t *testing.T) {
				port := openBalancedPort(t, "mq.mqtt.listen")
				port.dial(c.from, pieces...)
				synctest.Wait()
				require.Len(t, port.conns, 1, name)
				conn := <-port.conns
				require.Equal(t, c.want, conn.RemoteAddr().String(), name)

				time.Sleep(2 * proxyHeaderTimeout) // the deadline of the header is gone
				first, err := conn.(*proxiedConn).Peek()
				require.NoError(t, err, name)
				require.Equal(t, payload[0], first, name)
				requireReads(t, conn, payload)
			})
		}
	}
}

func requireReads(t *testing.T, conn net.Conn, want string) {
	got := make([]byte, len(want))
	_, err := io.ReadFull(conn, got)
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func TestProxyHeaderIsTrustedOnlyFromBalancersOnClientPorts(t *testing.T) {
	for setting, from := range map[string]string{"http.listen": "10.0.0.16:4000", "cluster.listen": balancerAddr, "mq.nats.routes.listen": balancerAddr} {
		synctest.Test(t, func(t *testing.T) {
			port := openBalancedPort(t, setting)
			port.dial(from, v1Header)

			conn := <-port.conns
			require.Equal(t, from, conn.RemoteAddr().String())
			requireReads(t, conn, v1Header)
		})
	}
}

func TestBadProxyHeaderClosesOnlyItsConnection(t *testing.T) {
	for name, sent := range map[string][]string{
		"silent":     nil,
		"missing":    {"GET / HTTP/1.1\r\n\r\n"},
		"incomplete": {v1Header[:20]},
		"malformed":  {"PROXY TCP4 nobody\r\n"},
		"long line":  {"PROXY " + strings.Repeat("x", 200)},
		"too large":  {v2Signature + "\x21\x11\x10\x01" + strings.Repeat("\x00", 4097)},
	} {
		synctest.Test(t, func(t *testing.T) {
			port := openBalancedPort(t, "http.listen")
			bad := port.dial(balancerAddr, sent...)
			port.dial(balancerAddr, v1Header)
			synctest.Wait()
			require.Len(t, port.conns, 1, name)
			require.Equal(t, clientAddr, (<-port.conns).RemoteAddr().String(), name)

			_, err := bad.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF, name)
			require.Empty(t, port.conns, name)
		})
	}
}

func TestSilentLocalClientIsGreeted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		port := openBalancedPort(t, "mq.nats.listen")
		client := port.dial(localAddr)

		conn := <-port.conns
		go func() { _, _ = io.WriteString(client, "CONNECT") }()
		requireReads(t, conn, "CONNECT")
	})
}

func TestOldestPendingHeaderGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		port := openBalancedPort(t, "mq.nats.listen")
		oldest := port.dial(balancerAddr)
		for range maxPendingHeaders {
			port.dial(balancerAddr)
		}
		synctest.Wait()

		_, err := io.WriteString(oldest, v1Header)
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestBalancerAddressesAreValidated(t *testing.T) {
	cfg := DefaultConfig()
	cfg.ProxyProtocolFrom = []string{"10.0.0.5", "2001:db8::/64", "balancer.test"}
	require.Len(t, cfg.Validate(), 1)
}
