package sidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/client"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	traces "nekoq/traces/api"
)

func TestMain(m *testing.M) { leaks.Main(m) }

var shop = api.AppRef{Area: "prod", Name: "shop"}

// onlyUser is the Users of an app with one user.
type onlyUser int

func (u onlyUser) Has(uid int) bool { return uid == int(u) }

var appUser = onlyUser(os.Geteuid())

// fakeCluster has the same instances for every service. The tests in test/hosts use a real one.
type fakeCluster struct {
	instances []client.Instance
	updates   chan []client.Instance
	lifetime  time.Duration
	issued    atomic.Pointer[string] // nil while no token can be had
}

// newCluster returns a cluster whose first instance is preferred to the others.
func newCluster(addresses ...string) *fakeCluster {
	c := &fakeCluster{instances: instancesAt(addresses...), updates: make(chan []client.Instance), lifetime: time.Hour}
	c.issued.Store(new("token-1"))
	return c
}

func instancesAt(addresses ...string) []client.Instance {
	list := make([]client.Instance, len(addresses))
	for i, address := range addresses {
		at := netip.MustParseAddrPort(address)
		list[i].Addresses, list[i].Port = []string{at.Addr().String()}, int(at.Port())
		if i > 0 {
			list[i].Status = "critical"
		}
	}
	return list
}

func (c *fakeCluster) watch(ctx context.Context, _ routeKey, update func([]client.Instance)) error {
	for list := c.instances; ; {
		update(list)
		select {
		case list = <-c.updates:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *fakeCluster) token(context.Context, routeKey) (*api.AppToken, error) {
	token := c.issued.Load()
	if token == nil {
		return nil, errs.New(errs.Unavailable, "no server responds")
	}
	return &api.AppToken{Token: *token, ExpiresIn: operation.Duration(c.lifetime)}, nil
}

func openSidecar(t testing.TB, dir string, c cluster) *Sidecar {
	t.Helper()
	s, err := open(dir, c, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(s.Close)

	if virtual.Network(t) != nil || runtime.GOOS != "linux" {
		s.ownerOf = func(net.Conn) (int, error) { return int(appUser), nil }
	}
	if virtual.Network(t) != nil {
		s.store.listenOn = func(port int) (net.Listener, error) { return loopback.For(t).Listen(fmt.Sprint("127.0.0.1:", port)) }
		s.transports = newTransports(loopback.Transport(t).DialContext)
	}
	return s
}

// serveOrders returns the URL at which shop calls orders.
func serveOrders(t testing.TB, s *Sidecar) string {
	t.Helper()
	env, err := s.Serve(shop, []string{"orders"}, appUser, nil)
	require.NoError(t, err)
	return env["ORDERS_URL"]
}

// sidecarFor returns the URL of a new sidecar for these instances.
func sidecarFor(t testing.TB, addresses ...string) string {
	t.Helper()
	return serveOrders(t, openSidecar(t, t.TempDir(), newCluster(addresses...)))
}

// tracedSidecarFor is sidecarFor with spans, which arrive on the channel.
func tracedSidecarFor(t testing.TB, addresses ...string) (string, <-chan ptrace.Span) {
	t.Helper()
	spans := make(chan ptrace.Span, 100)
	export := func(_ context.Context, r *traces.ExportRequest) (*traces.Exported, error) {
		batch, err := new(ptrace.ProtoUnmarshaler).UnmarshalTraces(r.Traces)
		for _, resource := range batch.ResourceSpans().All() {
			for _, span := range resource.ScopeSpans().At(0).Spans().All() {
				spans <- span
			}
		}
		return &traces.Exported{Rate: 1}, err
	}
	telemetry := relay.New(relay.Options{Export: export, Logger: slog.New(slog.DiscardHandler)}).Add(shop.Name, "key")
	t.Cleanup(telemetry.Close)

	env, err := openSidecar(t, t.TempDir(), newCluster(addresses...)).Serve(shop, []string{"orders"}, appUser, telemetry)
	require.NoError(t, err)
	return env["ORDERS_URL"], spans
}

// awaitSpan waits for a span with the value of an attribute.
func awaitSpan(t testing.TB, spans <-chan ptrace.Span, key, value string) {
	t.Helper()
	for {
		span := wait.Receive(t, "a span with "+key+" = "+value, spans)
		if got, ok := span.Attributes().Get(key); ok && got.AsString() == value {
			return
		}
	}
}

// provider starts an instance and returns its address.
func provider(t testing.TB, handler http.HandlerFunc) string {
	return loopback.Server(t, handler).Listener.Addr().String()
}

func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = w.Write(body)
}

func echoToken(w http.ResponseWriter, r *http.Request) {
	_, _ = io.WriteString(w, r.Header.Get("X-Token"))
}

// app returns a client that never retries, because it uses each connection once.
func app(t testing.TB) *http.Client {
	transport := loopback.Transport(t)
	transport.DisableKeepAlives, transport.DisableCompression = true, true
	return &http.Client{Timeout: wait.Timeout, Transport: transport}
}

type response struct {
	status int
	header http.Header
	body   string
}

// call sends a request with the given header names and values.
func call(t testing.TB, method, url string, body io.Reader, header ...string) response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, body)
	require.NoError(t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Host = req.Header.Get("Host")

	res, err := app(t).Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	content, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return response{res.StatusCode, res.Header, string(content)}
}

func get(t testing.TB, url string) response {
	t.Helper()
	return call(t, http.MethodGet, url, nil)
}

// chunked returns a body of unknown length.
func chunked(content string) io.Reader { return io.MultiReader(strings.NewReader(content)) }

func requireProblem(t *testing.T, res response, status int, code errs.Code, detail string) {
	t.Helper()
	require.Equal(t, status, res.status, res.body)
	require.Equal(t, "application/problem+json", res.header.Get("Content-Type"))
	require.Equal(t, "nekoq-sidecar", res.header.Get("Proxy-Status"))
	var p problem
	require.NoError(t, json.Unmarshal([]byte(res.body), &p))
	require.Equal(t, code, p.Code)
	require.Contains(t, p.Detail, detail)
}

// awaitBody polls until url responds with this body.
func awaitBody(t *testing.T, url, want string) {
	t.Helper()
	wait.For(t, "the response "+want, func() bool { return get(t, url).body == want })
}
