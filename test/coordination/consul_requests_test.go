package coordination

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	consul "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func (s *consulServer) expect(t *testing.T, request string, status int, text string) {
	t.Helper()
	res := s.send(t, request)
	require.Equal(t, status, res.status, "%s: %v", request, res)
	require.Contains(t, res.body, text, request)
}

func (s *consulServer) awaitStatus(t *testing.T, service, check, status string, meanwhile ...string) {
	t.Helper()
	wait.NoError(t, "the status of a check", func() error {
		for _, request := range meanwhile {
			s.expect(t, request, 200, "")
		}
		if got := statuses(t, s, service); got[check] != status {
			return fmt.Errorf("the checks are %v, want %s %s", got, check, status)
		}
		return nil
	})
}

// consulRoutes returns the method and a sample path of every route. It reads them from the source,
// because the gateway does not export its table.
func consulRoutes(t *testing.T) (all [][2]string) {
	t.Helper()
	source, err := os.ReadFile("../../server/consul/routes.go")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(source), "var routes = []route{")
	require.True(t, found, "the table of routes has moved")
	table, _, _ = strings.Cut(table, "\n}")

	methods := map[string]string{"get": http.MethodGet, "put": http.MethodPut, "del": http.MethodDelete}
	for _, row := range regexp.MustCompile(`\n\t\{\s*(get|put|del),\s+"([^"]+)"`).FindAllStringSubmatch(table, -1) {
		path := "/v1/" + row[2]
		if strings.HasSuffix(path, "/") {
			path += "a"
		}
		all = append(all, [2]string{methods[row[1]], path})
	}
	require.NotEmpty(t, all)
	require.Len(t, all, strings.Count(table, "\n\t{"), "a route was not recognized")
	return all
}

func TestNoRouteIgnoresAParameter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		for _, route := range consulRoutes(t) {
			request := route[0] + " " + strings.TrimPrefix(route[1], "/v1/")
			s.expect(t, request+"?colour=red", 400, `"colour" is not a parameter`)
			s.expect(t, request+"?dc=nowhere", 500, "No path to datacenter")
			s.expect(t, request+"?dc=dc1&dc=eu", 400, "dc:")
			s.expect(t, request+"?dc=%zz", 400, "cannot be decoded")
			s.expect(t, request+"?wait=30", 400, "wait:")
			for _, name := range []string{"ns", "partition", "peer", "sameness-group"} {
				s.expect(t, request+"?"+name+"=team", 501, name+"=team")
			}
		}

		s.expect(t, `PUT agent/service/register {"Name":"web","Namespace":"team"}`, 501, "Namespace=team")
		s.expect(t, `PUT agent/check/register {"Name":"c","TTL":"1m","Partition":"team"}`, 501, "Partition=team")
		s.expect(t, `PUT txn [{"KV":{"Verb":"set","Key":"a","Namespace":"team"}}]`, 501, "Namespace=team")
		s.expect(t, `PUT session/create {"Namespace":"team"}`, 501, "Namespace=team")
		c := consulClient(t, addr, "")
		c.AddHeader("X-Consul-Namespace", "team")
		_, err := c.KV().Delete("a", nil)
		require.ErrorContains(t, err, "X-Consul-Namespace=team")
	})
}

func TestDatacentersAreIsolated(t *testing.T) {
	n, addr := startGateway(t)
	admin := n.Client()
	_, err := admin.Areas().Create(t.Context(), "eu", "", "")
	require.NoError(t, err)
	s := newConsulServer(t, addr)

	t.Run("keys", func(t *testing.T) {
		s.expect(t, "PUT kv/shop/db?flags=1 here", 200, "true")
		s.expect(t, "GET kv/shop/db?dc=eu", 404, "")
		s.expect(t, "PUT kv/shop/db?dc=eu&flags=2 there", 200, "true")
		s.expect(t, "GET kv/?keys&dc=eu", 200, `["shop/db"]`)
		s.expect(t, "GET kv/?keys", 200, `["shop/db"]`)
		s.expect(t, `PUT txn?dc=eu [{"KV":{"Verb":"get-tree"}}]`, 200, `"Key":"shop/db","Flags":2`)

		s.expect(t, "DELETE kv/?recurse", 200, "true")
		s.expect(t, "GET kv/?recurse&dc=eu", 200, `"Key":"shop/db","Flags":2`)
		s.expect(t, "PUT kv/shop/db here", 200, "true")
		s.expect(t, "DELETE kv/?recurse&dc=eu", 200, "true")
		s.expect(t, "GET kv/shop/db?dc=eu", 404, "")
		s.expect(t, "GET kv/shop/db?raw", 200, "here")
	})

	t.Run("sessions", func(t *testing.T) {
		var session struct{ ID string }
		require.NoError(t, json.Unmarshal([]byte(s.send(t, "PUT session/create?dc=eu").body), &session))
		s.expect(t, "GET session/list", 200, "[]")
		s.expect(t, "PUT session/renew/"+session.ID, 404, "")
		s.expect(t, "PUT kv/lock?acquire="+session.ID, 500, "invalid session")
		s.expect(t, "PUT session/destroy/"+session.ID, 200, "true")
		s.expect(t, "PUT kv/lock?dc=eu&acquire="+session.ID, 200, "true")
	})

	t.Run("services", func(t *testing.T) {
		s.expect(t, `PUT agent/service/register {"Name":"web","Port":1}`, 200, "")
		s.expect(t, "PUT agent/service/deregister/web?dc=eu", 404, "Unknown service")
		s.expect(t, `PUT agent/service/register?dc=eu {"Name":"web","Port":2}`, 200, "")
		s.expect(t, "GET health/service/web?dc=eu", 200, `"Port":2`)
		s.expect(t, "PUT agent/service/deregister/web?dc=eu", 200, "")
		s.expect(t, "GET agent/service/web", 200, `"Port":1`)
	})
}

func TestConsulChecks(t *testing.T) {
	t.Parallel()
	_, addr := startGateway(t)
	s := newConsulServer(t, addr)

	virtual.Run(t, "a TTL ends whatever else the service does", func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		const register = `PUT agent/service/register {"Name":"shop","Check":{"TTL":"1h"}}`
		s.expect(t, register, 200, "")
		s.expect(t, `PUT agent/check/register {"Name":"disk","ServiceID":"shop","TTL":"1s","Status":"passing"}`, 200, "")
		s.awaitStatus(t, "shop", "disk", "critical", register, "PUT agent/check/pass/service:shop")
		require.Equal(t, "passing", statuses(t, s, "shop")["service:shop"])
	})

	t.Run("an id moves to the service that registers it", func(t *testing.T) {
		s.expect(t, `PUT agent/service/register {"Name":"shop","Check":{"TTL":"1h"}}`, 200, "")
		s.expect(t, `PUT agent/check/register {"Name":"disk","ServiceID":"shop","TTL":"1h"}`, 200, "")
		s.expect(t, `PUT agent/service/register {"Name":"cart","Check":{"CheckID":"disk","TTL":"1h"}}`, 200, "")
		require.NotContains(t, statuses(t, s, "shop"), "disk")
		require.Contains(t, statuses(t, s, "cart"), "disk")
	})

	t.Run("concurrent registrations are all kept", func(t *testing.T) {
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				_, _ = s.try(t.Context(), fmt.Sprintf(`PUT agent/check/register {"Name":"c%d","ServiceID":"cart","TTL":"1h"}`, i))
			})
		}
		all.Wait()
		require.Len(t, statuses(t, s, "cart"), 21)
	})

	t.Run("localhost is the client's machine", func(t *testing.T) {
		web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/moved" {
				http.Redirect(w, r, "http://"+r.Host+"/", http.StatusFound)
			}
		}))
		require.NoError(t, web.Listener.Close())
		var err error
		web.Listener, err = net.Listen("tcp", "127.0.0.2:0")
		require.NoError(t, err)
		web.Start()
		defer web.Close()
		_, port, _ := net.SplitHostPort(web.Listener.Addr().String())

		from := &http.Transport{DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext}
		defer from.CloseIdleConnections()
		c, err := consul.NewClient(&consul.Config{Address: addr, HttpClient: &http.Client{Transport: from}})
		require.NoError(t, err)
		require.NoError(t, c.Agent().ServiceRegister(&consul.AgentServiceRegistration{Name: "remote", Checks: consul.AgentServiceChecks{
			{CheckID: "http", HTTP: "http://localhost:" + port + "/moved", Interval: "1s"}, {CheckID: "tcp", TCP: "127.0.0.1:" + port, Interval: "1s"},
		}}))
		s.awaitStatus(t, "remote", "http", "passing")
		s.awaitStatus(t, "remote", "tcp", "passing")
	})

	virtual.Run(t, "the hash of a service blocks", func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		s.expect(t, `PUT agent/service/register {"Name":"shop","Check":{"TTL":"1h"}}`, 200, "")

		hash := s.send(t, "GET agent/service/shop").header.Get("X-Consul-ContentHash")
		s.expect(t, "GET agent/service/shop?wait=1ms&hash="+hash, 200, hash)
		changed := make(chan consulResponse, 1)
		go func() {
			res, _ := s.try(t.Context(), "GET agent/service/shop?hash="+hash)
			changed <- res
		}()
		synctest.Wait()
		s.expect(t, `PUT agent/service/register {"Name":"shop","Port":7}`, 200, "")
		require.Contains(t, (<-changed).body, `"Port":7`)
	})

	t.Run("filters with loops", func(t *testing.T) {
		tags, err := json.Marshal(strings.Split(strings.Repeat("t,", 99)+"last", ","))
		require.NoError(t, err)
		s.expect(t, `PUT agent/service/register {"Name":"tagged","Meta":{"k":"v"},"Tags":`+string(tags)+`}`, 200, "")
		for filter, want := range map[string]string{
			`any Service.Tags as t { t == last }`: "tagged", `all Service.Tags as t { t == "t" }`: "[]", `Service.Tags.99 == last`: "tagged",
			`all Service.Meta as k, v { k == "k" and v == "v" }`: "tagged", `any Checks as c { c.Colour == red }`: "unknown field",
			strings.Repeat(`any Service.Tags as t { `, 3) + `t == "x" } } }`: "iterations",
		} {
			require.Contains(t, s.send(t, "GET health/service/tagged?filter="+url.QueryEscape(filter)).body, want, filter)
		}
	})
}

func TestGetTreeReadsMoreKeysThanMaxTxnOps(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		for i := range 130 {
			s.expect(t, fmt.Sprintf("PUT kv/tree/%03d v", i), 200, "true")
		}
		s.expect(t, `PUT txn [{"KV":{"Verb":"get-tree","Key":"tree/"}}]`, 200, `"Key":"tree/129"`)
	})
}
