// Package loopback gives a test listeners, dialers and HTTP clients on its own network: the in-memory one
// inside virtual.Test, and TCP otherwise. A fixture that uses it works on both clocks. Test code only.
package loopback

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/virtual"
)

// HostName is the name of the test's own host in the virtual network.
const HostName = "test"

// Host opens ports and connections. Its Dial fits client.Config.Dialer and grpc.WithContextDialer.
type Host interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// For returns the test's own host.
func For(t testing.TB) Host {
	if network := virtual.Network(t); network != nil {
		return network.NewHost(HostName)
	}
	return tcp{}
}

type tcp struct{}

func (tcp) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

func (tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// Addr reserves an address until the test ends.
func Addr(t testing.TB) string {
	t.Helper()
	if network := virtual.Network(t); network != nil {
		return network.Reserve()
	}
	return ports.Addr(t)
}

// Listen listens on a reserved address until the test ends.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	ln, err := For(t).Listen(Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// Transport returns a new HTTP transport, whose idle connections close when the test ends.
func Transport(t testing.TB) *http.Transport {
	host := For(t)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// Client returns an HTTP client with a new Transport.
func Client(t testing.TB) *http.Client { return &http.Client{Transport: Transport(t)} }

// Server serves HTTP until the test ends.
func Server(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	server := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler}}
	server.Start()
	server.Client().Transport = Transport(t)
	t.Cleanup(server.Close)
	return server
}
