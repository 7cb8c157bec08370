package check

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"nekoq/naming/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func TestRun(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/busy":
			w.WriteHeader(429)
		case "/broken":
			w.WriteHeader(500)
		case "/moved":
			http.Redirect(w, r, "/", http.StatusFound)
		case "/slow":
			<-r.Context().Done()
		case "/strict":
			if r.Method != "POST" || r.Header.Get("X-Key") != "k" {
				w.WriteHeader(403)
			}
		}
	}))
	defer web.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, state := grpc.NewServer(), health.NewServer()
	grpc_health_v1.RegisterHealthServer(server, state)
	state.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	go func() { _ = server.Serve(ln) }()
	defer server.Stop()
	closed := ports.Addr(t)
	secure := httptest.NewUnstartedServer(server)
	secure.EnableHTTP2, secure.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	secure.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName != "shop.example" {
			return nil, errors.New("another name")
		}
		return nil, nil
	}}
	secure.StartTLS()
	defer secure.Close()
	overTLS, unverified := api.CheckOptions{TLS: true, TLSServerName: "shop.example"}, new(bool)

	at, rpc := web.Listener.Addr().String(), ln.Addr().String()
	r := New(nil)
	for _, x := range []struct {
		check          api.Check
		at             string
		status, output string
	}{
		{api.Check{Type: "http"}, at, api.Passing, "HTTP 200"},
		{api.Check{Type: "http", Target: "/busy"}, at, api.Warning, "HTTP 429"},
		{api.Check{Type: "http", Target: web.URL + "/broken"}, "", api.Critical, "HTTP 500"},
		{api.Check{Type: "http", Target: "/slow", Timeout: operation.Duration(50 * time.Millisecond)}, at, api.Critical, "no response within 50ms"},
		{api.Check{Type: "http", Target: "/strict", Method: "POST", Headers: map[string][]string{"x-key": {"k"}}}, at, api.Passing, "HTTP 200"},
		{api.Check{Type: "http", Target: "/moved"}, at, api.Critical, "HTTP 302"},
		{api.Check{Type: "http", Target: "/moved", CheckOptions: api.CheckOptions{FollowRedirects: true}}, at, api.Passing, "HTTP 200"},
		{api.Check{Type: "tcp", TLSVerify: unverified, CheckOptions: overTLS}, secure.Listener.Addr().String(), api.Passing, ""},
		{api.Check{Type: "tcp", TLSVerify: unverified, CheckOptions: api.CheckOptions{TLS: true}}, secure.Listener.Addr().String(), api.Critical, "remote error: tls: internal error"},
		{api.Check{Type: "grpc", TLSVerify: unverified, CheckOptions: overTLS}, secure.Listener.Addr().String(), api.Passing, "serving"},
		{api.Check{Type: "tcp"}, at, api.Passing, ""},
		{api.Check{Type: "tcp"}, closed, api.Critical, "the connection was refused"},
		{api.Check{Type: "grpc"}, rpc, api.Passing, "serving"},
		{api.Check{Type: "grpc", Target: rpc + "/down"}, "", api.Critical, "not serving"},
		{api.Check{Type: "grpc", Target: rpc + "/none"}, "", api.Critical, `the server does not know the service "none"`},
	} {
		if x.check.Timeout == 0 {
			x.check.Timeout = operation.Duration(wait.Timeout)
		}
		status, output := r.Run(context.Background(), &x.check, x.at)
		require.Equal(t, []string{x.status, x.output}, []string{status, output}, "%+v", x.check)
	}
}

// Consecutive failures make an instance critical, and consecutive passes make it healthy. The more it
// flaps, the more passes it needs.
func TestDebounceAndFlapDamping(t *testing.T) {
	c := &api.Check{Passes: 1, Failures: 2}
	j, now := Debouncer{Status: api.Passing}, time.Unix(0, 0)
	add := func(status string) string {
		now = now.Add(time.Second)
		got, _, _ := j.Add(c, now, status, "")
		return got
	}
	require.Equal(t, api.Passing, add(api.Critical), "one failure is none")
	require.Equal(t, api.Passing, add(api.Passing))
	tries := []int{}
	for range 5 {
		add(api.Critical)
		require.Equal(t, api.Critical, add(api.Critical))
		n := 1
		for add(api.Passing) != api.Passing {
			n++
		}
		tries = append(tries, n)
	}
	require.Equal(t, []int{1, 1, 3, 5, 7}, tries)
	now = now.Add(flapWindow)
	add(api.Critical)
	add(api.Critical)
	require.Equal(t, api.Passing, add(api.Passing), "it was calm for long")
}

func TestWarningPrecedesCritical(t *testing.T) {
	c := &api.Check{Passes: 2, Failures: 3, CheckOptions: api.CheckOptions{WarnAfter: 2, Undamped: true}}
	j := Debouncer{Status: api.Passing}
	for range 5 { // flapping changes nothing
		var got []string
		for _, result := range []string{api.Critical, api.Critical, api.Passing, api.Critical, api.Critical, api.Critical, api.Passing, api.Passing} {
			status, _, _ := j.Add(c, time.Unix(0, 0), result, "")
			got = append(got, status)
		}
		require.Equal(t, []string{api.Passing, api.Warning, api.Warning, api.Warning, api.Warning, api.Critical, api.Critical, api.Passing}, got)
	}
}

func TestLocalhost(t *testing.T) {
	for _, x := range []struct {
		client, target, want string
		isNodeLocal          bool
	}{
		{"", "localhost:80", "localhost:80", false},
		{"10.0.0.1", "LocalHost:80", "10.0.0.1:80", false},
		{"10.0.0.1", "127.0.1.1:80", "10.0.0.1:80", false},
		{"10.0.0.1", ":80", "10.0.0.1:80", false},
		{"10.0.0.1", "0.0.0.0:80", "10.0.0.1:80", false},
		{"fd00::1", "[::1]:80", "[fd00::1]:80", false},
		{"10.0.0.1", "db:80", "db:80", false},
		{"127.0.0.1", "[::1]:80", "[::1]:80", true},
		{"127.0.0.1", "10.0.0.2:80", "10.0.0.2:80", false},
		{"127.0.0.2", "127.0.0.1:80", "127.0.0.2:80", true},
		{"127.0.0.2", "127.0.0.3:80", "127.0.0.3:80", true},
	} {
		c := &api.Check{Type: "tcp", Target: x.target, CheckOptions: api.CheckOptions{Localhost: x.client}}
		require.Equal(t, x.want, resolveLocalhost(c, x.target), "%+v", x)
		require.Equal(t, x.isNodeLocal, IsNodeLocal(c, ""), "%+v", x)
	}
}

func TestSecretsReachNeitherAnotherOriginNorTheOutput(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if secrets := r.Header.Get("X-Api-Key") + r.Referer(); secrets != "" {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			_, _ = io.WriteString(conn, secrets+"\r\n")
		}
	}))
	defer echo.Close()
	redirect := httptest.NewServer(http.RedirectHandler(echo.URL, http.StatusFound))
	defer redirect.Close()

	for target, want := range map[string]string{redirect.URL: "HTTP 200", echo.URL: `malformed HTTP response "(hidden)"`} {
		c := &api.Check{Type: "http", Target: target, Headers: map[string][]string{"X-Api-Key": {"tiger"}}, Timeout: operation.Duration(time.Minute)}
		c.FollowRedirects = true
		_, output := New(nil).Run(t.Context(), c, "")
		require.Contains(t, output, want)
	}
}
