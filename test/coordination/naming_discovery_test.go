package coordination

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

type namingFixture struct {
	*testing.T
	node   *nodes.Node
	client *client.Client
}

// startNaming starts a node on a network without latency, so that requests race with its background work.
func startNaming(t *testing.T) namingFixture {
	t.Helper()
	virtual.Network(t).SetLatency(0)
	n := nodes.Local(t)
	return namingFixture{t, n, n.Client()}
}

func call[Q, A any](w namingFixture, c *operation.Call[Q, A], q *Q) *A {
	w.Helper()
	a, err := client.Call(w.Context(), w.client, c, q)
	require.NoError(w, err)
	return a
}

func requireRejected[Q, A any](w namingFixture, c *operation.Call[Q, A], q *Q, code errs.Code, field string) {
	w.Helper()
	_, err := client.Call(w.Context(), w.client, c, q)
	require.Equal(w, code, errs.CodeOf(err), "%v", err)
	if field != "" {
		require.Contains(w, errs.From(err).Details[0].Field, field)
	}
}

func (w namingFixture) register(service, area, id string, change func(*api.Registration)) api.RegisteredInstance {
	w.Helper()
	r := api.Registration{Service: service, Area: area, InstanceSpec: api.InstanceSpec{ID: id, Addresses: []string{"10.0.0.1"}, Port: 80}}
	if change != nil {
		change(&r)
	}
	return call(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{r}}).Instances[0]
}

func (w namingFixture) ids(service string, f api.Filter) string {
	w.Helper()
	var ids []string
	for _, x := range call(w, &api.Query, &api.QueryRequest{Service: service, Filter: f}).Instances {
		ids = append(ids, x.ID)
	}
	return strings.Join(ids, " ")
}

func TestDiscovery(t *testing.T) {
	in := func(name string, f func(w namingFixture)) {
		virtual.Run(t, name, func(t *testing.T) {
			w := startNaming(t)
			for _, area := range [][2]string{{"eu", ""}, {"eu.north", "eu"}, {"us", ""}} {
				_, err := w.client.Areas().Create(t.Context(), area[0], area[1], "")
				require.NoError(t, err)
			}
			f(w)
		})
	}

	// An instance with all fields set is listed at once and unchanged. Registering it twice creates no duplicate.
	in("register", func(w namingFixture) {
		weight := 2.5
		full := api.Registration{Service: "Shop.Cart", InstanceSpec: api.InstanceSpec{
			ID: "cart-1", Addresses: []string{"10.1.2.3", "fd00::1", "*", "cart.local"}, Port: 8080, Ports: []api.Port{{Name: "grpc", Port: 9000}}, Weight: &weight,
			Tags: []string{"main", "blue"}, Version: "1.4.2", Zone: "a", Metadata: map[string]string{"k": "v", "big": strings.Repeat("x", 16000)}, Data: "<data>",
		}}
		first := call(w, &api.Register, &api.RegisterRequest{Client: "p1", Instances: []api.Registration{full}}).Instances[0]
		again := call(w, &api.Register, &api.RegisterRequest{Client: "p1", Instances: []api.Registration{full}}).Instances[0]
		require.Equal(w, first, again, "the same registration changes nothing")

		got := call(w, &api.Query, &api.QueryRequest{Service: "shop.CART"})
		require.Equal(w, "Shop.Cart", got.Service, "names are compared without case and shown as they were")
		require.Len(w, got.Instances, 1)
		full.Addresses[2] = "127.0.0.1"
		require.Equal(w, full.InstanceSpec, got.Instances[0].InstanceSpec)
		require.Equal(w, api.Passing, got.Instances[0].Status)

		beat := call(w, &api.Heartbeat, &api.HeartbeatRequest{Client: "p1", Tokens: []string{first.Token}})
		require.Equal(w, 1, beat.Instances)
		require.Equal(w, operation.Duration(5*time.Second), beat.Interval)
		require.Equal(w, 1, call(w, &api.Deregister, &api.DeregisterRequest{Service: "shop.cart", ID: "cart-1"}).Instances)
		require.Equal(w, 0, call(w, &api.Deregister, &api.DeregisterRequest{Service: "shop.cart", ID: "cart-1"}).Instances)
		requireRejected(w, &api.Heartbeat, &api.HeartbeatRequest{Client: "p1", Tokens: []string{first.Token}}, errs.RegisterAgain, "client")
		require.Empty(w, w.ids("shop.cart", api.Filter{}))
	})

	// A query returns the instances of the nearest level that has any. Areas are otherwise isolated.
	in("areas", func(w namingFixture) {
		w.register("web", "", "root", nil)
		require.Equal(w, "root", w.ids("web", api.Filter{Area: "eu.north"}))
		w.register("web", "eu", "europe", nil)
		require.Equal(w, "europe", w.ids("web", api.Filter{Area: "eu.north"}))
		require.Equal(w, "root", w.ids("web", api.Filter{Area: "us"}))
		require.Empty(w, w.ids("web", api.Filter{Area: "eu.north", Exact: true}))
		call(w, &api.Deregister, &api.DeregisterRequest{Service: "web", Area: "eu", ID: "europe"})
		require.Equal(w, "root", w.ids("web", api.Filter{Area: "eu.north"}))
		requireRejected(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{{Service: "web", Area: "nowhere"}}}, errs.NotFound, "area")
	})

	// Queries filter on tags, versions, health, zones and expressions.
	in("filters", func(w namingFixture) {
		for id, say := range map[string]api.InstanceSpec{
			"a": {Tags: []string{"x", "y"}, Version: "1.2.0", Zone: "one", Metadata: map[string]string{"shard": "7"}},
			"b": {Tags: []string{"x"}, Version: "2.0.0", Zone: "two"},
			"c": {Disabled: true},
		} {
			w.register("db", "", id, func(r *api.Registration) {
				r.Tags, r.Version, r.Zone, r.Metadata, r.Disabled = say.Tags, say.Version, say.Zone, say.Metadata, say.Disabled
			})
		}
		for want, f := range map[string]api.Filter{
			"a b": {}, "a": {Tags: []string{"x", "y"}}, "b": {NoTags: []string{"y"}}, "b a": {Zone: "two"}, "a b c": {Disabled: true},
		} {
			require.Equal(w, want, w.ids("db", f))
		}
		require.Equal(w, "a", w.ids("db", api.Filter{Versions: ">=1,<2"}))
		require.Equal(w, "b", w.ids("db", api.Filter{Zone: "two", ZoneOnly: true}))
		require.Equal(w, "a", w.ids("db", api.Filter{Where: `metadata.shard == "7"`}))
		requireRejected(w, &api.Query, &api.QueryRequest{Service: "db", Filter: api.Filter{Where: "x"}}, errs.InvalidArgument, "where")
		many := call(w, &api.QueryMany, &api.ManyRequest{Services: []string{"db", "none"}})
		require.Len(w, many.Services[0].Instances, 2)
		require.Empty(w, many.Services[1].Instances)
	})

	// An operator's override takes precedence over the instance's own values, outlives its registration,
	// and can be removed.
	in("edits", func(w namingFixture) {
		w.register("api", "", "one", nil)
		w.register("api", "", "two", func(r *api.Registration) { r.Port = 81 })
		yes, half := true, 0.5
		edit := call(w, &api.SetEdit, &api.EditRequest{Service: "api", ID: "one", EditSpec: api.EditSpec{Offline: &yes}, Reason: "broken"})
		require.NotEmpty(w, edit.Actor)
		call(w, &api.SetEdit, &api.EditRequest{Service: "api", ID: "10.0.0.1:81", EditSpec: api.EditSpec{Weight: &half, Metadata: map[string]string{"a": "b"}}})
		require.Equal(w, "two", w.ids("api", api.Filter{}))
		call(w, &api.Deregister, &api.DeregisterRequest{Service: "api", ID: "one"})
		w.register("api", "", "one", nil)
		all := call(w, &api.Query, &api.QueryRequest{Service: "api", Filter: api.Filter{Disabled: true}}).Instances
		require.True(w, all[0].Disabled)
		require.Equal(w, "broken", all[0].Edited.Reason)
		require.Equal(w, half, *all[1].Weight)
		require.Equal(w, "b", all[1].Metadata["a"])
		call(w, &api.DeleteEdit, &api.UneditRequest{Service: "api", ID: "one"})
		require.Equal(w, "one two", w.ids("api", api.Filter{}))
	})

	in("persistent", func(w namingFixture) {
		persist := func(r *api.Registration) { r.Persistent = true }
		w.register("legacy", "", "old", persist)
		w.register("legacy", "", "new", nil)
		require.Equal(w, "new old", w.ids("legacy", api.Filter{}))
		requireRejected(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{{Service: "legacy", InstanceSpec: api.InstanceSpec{ID: "old"}}}}, errs.Conflict, "id")
		require.Equal(w, 1, call(w, &api.Deregister, &api.DeregisterRequest{Service: "legacy", ID: "old"}).Instances)
		require.Equal(w, "new", w.ids("legacy", api.Filter{}))
	})

	in("definitions and the list", func(w namingFixture) {
		for _, service := range []string{"api", "db", "legacy", "web"} {
			w.register(service, "", "one", nil)
		}
		call(w, &api.SetService, &api.SetServiceRequest{Service: "Billing", ServiceSpec: api.ServiceSpec{Owner: "money", Protect: 0.5}})
		w.register("listed", "us", "one", func(r *api.Registration) { r.Tags = []string{"t"} })
		list := call(w, &api.List, &api.ListRequest{Search: "i"})
		require.Equal(w, "money", list.Services[1].Owner)
		page := &api.ListRequest{Page: operation.Page{Limit: 1}, Prefix: "L"}
		names := ""
		for {
			got := call(w, &api.List, page)
			names += got.Services[0].Name + " "
			if page.PageToken = got.NextPageToken; page.PageToken == "" {
				break
			}
		}
		require.Equal(w, "legacy listed ", names)
		require.Equal(w, "listed", call(w, &api.List, &api.ListRequest{Tag: "t"}).Services[0].Name)
		call(w, &api.DeleteService, &api.DeleteServiceRequest{Service: "billing"})
		requireRejected(w, &api.DeleteService, &api.DeleteServiceRequest{Service: "billing"}, errs.NotFound, "service")
	})

	in("bad input", func(w namingFixture) {
		many, below := map[string]string{"k": strings.Repeat("x", 17000)}, -1.0
		for field, spec := range map[string]api.InstanceSpec{
			"ports.name": {Ports: []api.Port{{Name: "a", Port: 1}, {Name: "A", Port: 2}}}, "weight": {Weight: &below}, "checks.type": {Checks: []api.Check{{Type: "ftp"}}},
			"addresses": {Addresses: []string{"a b"}}, "port": {Port: 70000}, "id": {ID: "a\n"},
		} {
			requireRejected(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{{Service: "x", InstanceSpec: spec}}}, errs.InvalidArgument, field)
		}
		requireRejected(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{{Service: "x", InstanceSpec: api.InstanceSpec{Metadata: many}}}}, errs.TooLarge, "metadata")
		requireRejected(w, &api.Register, &api.RegisterRequest{Instances: []api.Registration{{Service: "x"}, {Service: "-"}}}, errs.InvalidArgument, "instances[1].service")
		require.Empty(w, w.ids("x", api.Filter{}), "one that is refused refuses all")
	})

	in("checks that report", func(w namingFixture) {
		w.register("batch", "", "one", func(r *api.Registration) {
			r.Checks = []api.Check{{Type: "ttl", Interval: operation.Duration(time.Minute)}}
		})
		status := func() string {
			return call(w, &api.Query, &api.QueryRequest{Service: "batch"}).Instances[0].Status
		}
		require.Equal(w, api.Passing, status())
		call(w, &api.Report, &api.ReportRequest{Service: "batch", ID: "one", Status: api.Critical, Output: "disk full"})
		require.Equal(w, api.Critical, status())
		require.Empty(w, w.ids("batch", api.Filter{Healthy: true}))
		call(w, &api.Report, &api.ReportRequest{Service: "batch", ID: "one", Status: api.Passing})
		require.Equal(w, api.Passing, status())
		changes := call(w, &api.GetHistory, &api.HistoryRequest{Service: "batch"}).Changes
		require.Equal(w, "check ttl: disk full", changes[1].Reason)
		require.Equal(w, "registered", changes[2].Status)
		requireRejected(w, &api.Report, &api.ReportRequest{Service: "batch", ID: "none", Status: api.Passing}, errs.RegisterAgain, "")
	})

	// Servers probe the instances, and update the status and its reason.
	in("active checks", func(w namingFixture) {
		var broken atomic.Bool
		server := loopback.Server(w, http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
			if broken.Load() {
				rw.WriteHeader(500)
			}
		}))
		host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
		number, _ := strconv.Atoi(port)
		check := api.Check{Type: "http", Target: "/health", Interval: operation.Duration(time.Second), Failures: 1}
		for service, c := range map[string][]api.Check{"asked": {check}, "by-definition": nil} {
			w.register(service, "", "one", func(r *api.Registration) { r.Addresses, r.Port, r.Checks = []string{host}, number, c })
		}
		call(w, &api.SetService, &api.SetServiceRequest{Service: "by-definition", ServiceSpec: api.ServiceSpec{Check: &check}})
		for _, state := range []string{api.Passing, api.Critical} {
			broken.Store(state == api.Critical)
			for _, service := range []string{"asked", "by-definition"} {
				wait.For(w, service+" is "+state, func() bool {
					x := call(w, &api.Query, &api.QueryRequest{Service: service}).Instances[0]
					return x.Status == state && len(x.Results) == 1 && x.Results[0].Node == "local"
				})
				listed := call(w, &api.List, &api.ListRequest{Prefix: service}).Services[0]
				require.Equal(w, state == api.Passing, listed.Healthy == 1, "the list of services says so too")
			}
		}
		require.Equal(w, "check http: HTTP 500", call(w, &api.GetHistory, &api.HistoryRequest{Service: "asked"}).Changes[0].Reason)
	})

	// With too few healthy instances, callers get the last good list without the deregistered ones.
	in("protection", func(w namingFixture) {
		call(w, &api.SetService, &api.SetServiceRequest{Service: "vital", ServiceSpec: api.ServiceSpec{Protect: 0.6}})
		report := func(id, status string) {
			call(w, &api.Report, &api.ReportRequest{Service: "vital", ID: id, Status: status})
		}
		for _, id := range []string{"a", "b", "c"} {
			w.register("vital", "", id, func(r *api.Registration) {
				r.Checks = []api.Check{{Type: "ttl", Interval: operation.Duration(time.Minute)}}
			})
		}
		require.Equal(w, "a b c", w.ids("vital", api.Filter{Healthy: true}))
		report("a", api.Critical)
		require.Equal(w, "b c", w.ids("vital", api.Filter{Healthy: true}), "two of three are enough")
		report("b", api.Critical)
		got := call(w, &api.Query, &api.QueryRequest{Service: "vital", Filter: api.Filter{Healthy: true}})
		require.True(w, got.Protected)
		require.Equal(w, "b c", w.ids("vital", api.Filter{Healthy: true}))
		call(w, &api.Deregister, &api.DeregisterRequest{Service: "vital", ID: "b"})
		require.Equal(w, "c", w.ids("vital", api.Filter{Healthy: true}))
	})

	in("rest", func(w namingFixture) {
		w.register("db", "", "a", nil)
		w.register("db", "", "b", nil)
		w.register("db", "", "c", func(r *api.Registration) { r.Disabled = true })
		get := func(url string) (map[string]any, int) {
			req, _ := http.NewRequestWithContext(w.Context(), "GET", w.node.URL(url), nil)
			res, err := loopback.Client(w).Do(req)
			require.NoError(w, err)
			defer res.Body.Close()
			b, _ := io.ReadAll(res.Body)
			out := map[string]any{}
			require.NoError(w, json.Unmarshal(b, &out), "%s", b)
			return out, res.StatusCode
		}
		a, status := get("/v1/naming/services/db/instances")
		require.Equal(w, 200, status)
		require.Len(w, a["instances"], 2)
		same, _ := get("/v1/naming/services/db/instances?wait=20ms&index=" + a["index"].(string))
		require.Equal(w, a, same, "a long poll without news gives the list as it is")
		_, status = get("/v1/naming/services/db/instances?tagg=x")
		require.Equal(w, 400, status)
	})
}

// A thousand rapid changes cause few notifications and end in the correct list. A watcher that is up to
// date is not notified.
func TestDiscoveryWatchCoalescesRapidChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		virtual.Network(t).SetLatency(100 * time.Microsecond) // or all changes happen in one instant
		stream, err := client.Watch(t.Context(), w.client, &api.Watch, func() *api.WatchRequest {
			return &api.WatchRequest{QueryRequest: api.QueryRequest{Service: "web", Subscriber: "shop"}}
		})
		require.NoError(t, err)
		defer stream.Close()
		next := func() *api.Instances {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			m, err := stream.Next(ctx)
			require.NoError(t, err)
			return m
		}
		first := next()
		require.Empty(t, first.Instances)
		require.Equal(t, "shop", call(w, &api.ListSubscribers, &api.SubscribersRequest{Service: "web"}).Subscribers[0].Name)

		const changes = 1000
		for i := range changes {
			w.register("web", "", "one", func(r *api.Registration) { r.Port = 1 + i })
		}
		notices, last := 0, first
		for len(last.Instances) == 0 || last.Instances[0].Port != changes {
			before := last.Index
			last = next()
			require.Greater(t, last.Index, before, "the index never goes back")
			notices++
		}
		require.Less(t, notices, changes/10)

		call(w, &api.Deregister, &api.DeregisterRequest{Service: "web", ID: "one"})
		require.Empty(t, next().Instances)
	})
}
