package sidecar

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestServeOpensOnePortForEachService(t *testing.T) {
	s := openSidecar(t, t.TempDir(), newCluster(provider(t, echoToken)))
	env, err := s.Serve(shop, []string{"orders", "order-api.v2", "orders"}, appUser, nil)
	require.NoError(t, err)
	require.Len(t, env, 2)
	require.Regexp(t, `^http://127\.0\.0\.1:\d+$`, env["ORDER_API_V2_URL"])
	require.NotEqual(t, env["ORDERS_URL"], env["ORDER_API_V2_URL"])

	other, err := s.Serve(api.AppRef{Name: "shop"}, []string{"orders"}, appUser, nil)
	require.NoError(t, err)
	require.NotEqual(t, env["ORDERS_URL"], other["ORDERS_URL"], "an app of another area has its own port")

	require.Equal(t, env["ORDERS_URL"], serveOrders(t, s))
	_, err = app(t).Get(env["ORDER_API_V2_URL"])
	require.Error(t, err, "the app no longer uses this service")

	s.Remove(shop)
	_, err = app(t).Get(env["ORDERS_URL"])
	require.Error(t, err)
	require.Equal(t, "token-1", get(t, other["ORDERS_URL"]).body)

	_, err = s.Serve(shop, []string{"a-b", "a.b"}, appUser, nil)
	require.ErrorContains(t, err, `"a-b" and "a.b" both give the variable A_B_URL`)
	s.Close()
	_, err = s.Serve(shop, []string{"orders"}, appUser, nil)
	require.Equal(t, errs.ShuttingDown, errs.CodeOf(err))
}

func TestPortAndTokenSurviveRestartWithoutCluster(t *testing.T) {
	for name, token := range map[string]string{"authentication enabled": "token-1", "authentication disabled": ""} {
		t.Run(name, func(t *testing.T) {
			dir, c := t.TempDir(), newCluster(provider(t, echoToken))
			c.issued.Store(&token)
			s := openSidecar(t, dir, c)
			url := serveOrders(t, s)
			require.Equal(t, token, call(t, http.MethodGet, url, nil, "X-Token", "the app's own").body)
			s.Close()

			c.issued.Store(nil)
			require.Equal(t, url, serveOrders(t, openSidecar(t, dir, c)))
			res := get(t, url)
			require.Equal(t, http.StatusOK, res.status)
			require.Equal(t, token, res.body)
		})
	}
}

func TestTokensArePrivateAndDeletedWithTheirApp(t *testing.T) {
	dir := t.TempDir()
	s := openSidecar(t, dir, newCluster(provider(t, echoToken)))
	awaitBody(t, serveOrders(t, s), "token-1")

	path := filepath.Join(dir, "sidecar.json")
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())

	s.Remove(shop)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NotContains(t, string(content), "token-1")
}

func TestStartsWithTakenPortOrDamagedFile(t *testing.T) {
	dir, c := t.TempDir(), newCluster(provider(t, echoToken))
	s := openSidecar(t, dir, c)
	old := serveOrders(t, s)
	s.Close()

	squatter, err := net.Listen("tcp", strings.TrimPrefix(old, "http://"))
	require.NoError(t, err)
	defer squatter.Close()
	s = openSidecar(t, dir, c)
	require.NotEqual(t, old, serveOrders(t, s))
	awaitBody(t, serveOrders(t, s), "token-1")
	s.Close()

	require.NoError(t, os.WriteFile(filepath.Join(dir, "sidecar.json"), []byte("{"), 0o600))
	awaitBody(t, serveOrders(t, openSidecar(t, dir, c)), "token-1")
}

func TestTokenIsRenewed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := newCluster(provider(t, echoToken))
		c.lifetime = 400 * time.Millisecond
		url := serveOrders(t, openSidecar(t, t.TempDir(), c))
		awaitBody(t, url, "token-1")

		c.issued.Store(new("token-2"))
		awaitBody(t, url, "token-2")
	})
}

func TestFollowsInstances(t *testing.T) {
	c := newCluster()
	url := serveOrders(t, openSidecar(t, t.TempDir(), c))
	res := get(t, url)
	requireProblem(t, res, http.StatusServiceUnavailable, errs.Unavailable, "orders has no available instance in area prod")
	require.Equal(t, "1", res.header.Get("Retry-After"))

	for _, name := range []string{"first", "second"} {
		c.updates <- instancesAt(provider(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) }))
		awaitBody(t, url, name)
	}
}

func TestRequestWithoutFirstTokenNamesTheCause(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := newCluster(provider(t, echoToken))
		c.issued.Store(nil)
		s := openSidecar(t, t.TempDir(), c)
		url := serveOrders(t, s)

		// A request whose context has ended does not wait for startTimeout.
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		r := s.routes[routeKey{shop, "orders"}]
		wait.For(t, "a response that names the cause", func() bool {
			w := httptest.NewRecorder()
			r.forward(w, httptest.NewRequestWithContext(ended, http.MethodGet, url, nil))
			return w.Code == http.StatusServiceUnavailable &&
				strings.Contains(w.Body.String(), "no access token of app prod/shop for orders yet") && strings.Contains(w.Body.String(), "no server responds")
		})

		c.issued.Store(new("token-1"))
		awaitBody(t, url, "token-1")
	})
}

func TestRequestMayHaveManyHeaders(t *testing.T) {
	orders := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get("X-999"))
	}))
	orders.Config.MaxHeaderValueCount = 2000
	orders.Start()
	t.Cleanup(orders.Close)
	s := openSidecar(t, t.TempDir(), newCluster(orders.Listener.Addr().String()))

	var headers []string
	for i := range 1000 {
		headers = append(headers, "X-"+strconv.Itoa(i), "arrived")
	}
	require.Equal(t, "arrived", call(t, http.MethodGet, serveOrders(t, s), nil, headers...).body)
}
