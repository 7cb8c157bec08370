package coordination

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	door "nekoq/server/consul"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// startGateway starts a node with the Consul listener.
func startGateway(t *testing.T, changes ...func(*configs.Config)) (n *nodes.Node, addr string) {
	t.Helper()
	addr = loopback.Addr(t)
	if network := virtual.Network(t); network != nil {
		network.SetLatency(0) // requests race with the node's background work
	}
	return nodes.Local(t, append(changes, func(cfg *configs.Config) {
		cfg.Consul.Listen, cfg.Consul.RequestTimeout = addr, wait.Timeout
	})...), addr
}

// consulClient returns a client that appears to run on its own machine.
func consulClient(t *testing.T, addr, machine string) *consul.Client {
	t.Helper()
	c, err := consul.NewClient(&consul.Config{Address: addr, HttpClient: loopback.Client(t)})
	require.NoError(t, err)
	if machine != "" {
		c.AddHeader(door.AgentHeader, machine)
	}
	return c
}

// This test uses the real clock, because DNS needs a socket.
func TestConsulServices(t *testing.T) {
	n, addr := startGateway(t, func(cfg *configs.Config) { cfg.DNS.Listen = "127.0.0.1:0" })
	resolver := n.App.DNSAddr().String()
	one, two := consulClient(t, addr, "m1"), consulClient(t, addr, "m2")

	// Both machines use the instance ID "web", as is usual with Consul.
	for i, c := range []*consul.Client{one, two} {
		require.NoError(t, c.Agent().ServiceRegister(&consul.AgentServiceRegistration{
			ID: "web", Name: "web", Tags: []string{"http", fmt.Sprint("m", i+1)}, Address: fmt.Sprintf("10.0.0.%d", i+1), Port: 8080,
			Meta:            map[string]string{"version": fmt.Sprint(i + 1)},
			TaggedAddresses: map[string]consul.ServiceAddress{"grpc": {Address: "grpc://10.0.0.1:9000?isSecure=false", Port: 9000}}, // as Kratos does
			Weights:         &consul.AgentWeights{Passing: 3, Warning: 1},
			Check:           &consul.AgentServiceCheck{TTL: "1h", Notes: "said by itself", DeregisterCriticalServiceAfter: "600s"},
		}))
	}
	health := func(passing bool, q *consul.QueryOptions) ([]*consul.ServiceEntry, *consul.QueryMeta) {
		t.Helper()
		list, meta, err := two.Health().Service("web", "", passing, q)
		require.NoError(t, err)
		return list, meta
	}
	list, meta := health(false, nil)
	require.Len(t, list, 2)
	require.True(t, meta.KnownLeader)
	require.NotEqual(t, list[0].Node.ID, list[1].Node.ID)
	require.Equal(t, "web", list[0].Service.ID)
	require.Equal(t, "m1", list[0].Node.Node)
	require.Equal(t, "grpc://10.0.0.1:9000?isSecure=false", list[0].Service.TaggedAddresses["grpc"].Address)
	require.Equal(t, 3, list[0].Service.Weights.Passing)
	require.Equal(t, consul.HealthCritical, list[0].Checks.AggregatedStatus(), "nobody has said yet that it is well")

	// A heartbeat applies to the machine that sends it, and wakes blocking queries.
	seen := make(chan int, 1)
	go func() {
		got, _, err := two.Health().Service("web", "", true, &consul.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: wait.Timeout})
		if err != nil {
			seen <- -1
			return
		}
		seen <- len(got)
	}()
	require.NoError(t, one.Agent().UpdateTTL("service:web", "well", consul.HealthPassing))
	require.Equal(t, 1, wait.Receive(t, "the blocking query", seen))
	list, _ = health(true, nil)
	require.Len(t, list, 1)
	require.Equal(t, "10.0.0.1", list[0].Service.Address)
	resolve := func() (n int) {
		t.Helper()
		m := new(dns.Msg)
		m.SetQuestion("web.service.dc1.consul.", dns.TypeSRV)
		answer, _, err := (&dns.Client{Timeout: wait.Timeout}).Exchange(m, resolver)
		require.NoError(t, err)
		return len(answer.Answer)
	}
	require.Equal(t, 1, resolve())
	require.NoError(t, two.Agent().UpdateTTL("service:web", "well", consul.HealthPassing))
	require.Equal(t, 2, resolve())

	// An unknown check returns the error that makes Consul's clients register again.
	err := consulClient(t, addr, "m3").Agent().UpdateTTL("service:web", "", consul.HealthPassing)
	require.ErrorContains(t, err, "404")
	require.ErrorContains(t, err, `Unknown check ID "service:web"`)

	t.Run("filters", func(t *testing.T) {
		for filter, want := range map[string]int{
			`Service.Meta.version == "2"`: 1, `"http" in Service.Tags`: 2, `Service.Meta.none == "x"`: 0, `Node.Node matches "^m"`: 2, `"m1" in Service.Tags and Service.Port == 8080`: 1,
		} {
			list, _ := health(false, &consul.QueryOptions{Filter: filter})
			require.Len(t, list, want, filter)
		}
		_, _, err := one.Health().Service("web", "", false, &consul.QueryOptions{Filter: `Service.Colour == 1`})
		require.ErrorContains(t, err, "400")
		tagged, _, err := one.Health().ServiceMultipleTags("web", []string{"http", "m2"}, false, nil)
		require.NoError(t, err)
		require.Len(t, tagged, 1)
		near, _ := health(false, &consul.QueryOptions{Near: "_agent"})
		require.Equal(t, "m2", near[0].Node.Node)

		names, _, err := one.Catalog().Services(&consul.QueryOptions{Filter: `ServiceMeta.version == "2"`})
		require.NoError(t, err)
		require.Equal(t, map[string][]string{"web": {"http", "m2"}}, names)
	})

	t.Run("catalogue", func(t *testing.T) {
		names, meta, err := one.Catalog().Services(nil)
		require.NoError(t, err)
		require.Equal(t, []string{"http", "m1", "m2"}, names["web"])
		_, again, err := one.Catalog().Services(&consul.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: time.Millisecond})
		require.NoError(t, err)
		require.Equal(t, meta.LastIndex, again.LastIndex)

		flat, _, err := one.Catalog().Service("web", "", nil)
		require.NoError(t, err)
		list, _ := health(false, nil)
		for i := range flat { // Traefik pairs them by their place
			require.Equal(t, list[i].Node.ID, flat[i].ID)
		}
		nodes, _, err := one.Catalog().Nodes(nil)
		require.NoError(t, err)
		require.Len(t, nodes, 2)
		node, _, err := one.Catalog().Node("m2", nil)
		require.NoError(t, err)
		require.Equal(t, 8080, node.Services["web"].Port)
		gone, _, err := one.Catalog().Node("m9", nil)
		require.NoError(t, err)
		require.Nil(t, gone)
		checks, _, err := one.Health().State(consul.HealthPassing, nil)
		require.NoError(t, err)
		require.Len(t, checks, 4) // of two machines and two services
		dcs, err := one.Catalog().Datacenters()
		require.NoError(t, err)
		require.Equal(t, []string{"dc1"}, dcs)
		self, err := one.Agent().Self()
		require.NoError(t, err)
		require.Equal(t, "dc1", self["Config"]["Datacenter"])
		leader, err := one.Status().Leader()
		require.NoError(t, err)
		require.Equal(t, "127.0.0.1:8300", leader)
	})

	t.Run("maintenance", func(t *testing.T) {
		require.NoError(t, one.Agent().EnableServiceMaintenance("web", "moving"))
		passing, _ := health(true, nil)
		require.Len(t, passing, 1)
		status, info, err := one.Agent().AgentHealthServiceByID("web")
		require.NoError(t, err)
		require.Equal(t, consul.HealthCritical, status)
		require.Equal(t, consul.HealthMaint, info.AggregatedStatus)
		require.NoError(t, one.Agent().UpdateTTL("service:web", "still well", consul.HealthPassing))
		passing, _ = health(true, nil)
		require.Len(t, passing, 1)
		require.NoError(t, one.Agent().DisableServiceMaintenance("web"))
		passing, _ = health(true, nil)
		require.Len(t, passing, 2, "the other check has kept its result")
	})

	t.Run("checks of the server", func(t *testing.T) {
		require.NoError(t, one.Agent().ServiceRegister(&consul.AgentServiceRegistration{Name: "door", Port: 1}))
		require.NoError(t, one.Agent().CheckRegister(&consul.AgentCheckRegistration{
			Name: "alive", ServiceID: "door", AgentServiceCheck: consul.AgentServiceCheck{HTTP: "http://" + addr + "/v1/status/leader", Interval: "1s"},
		}))
		checks, err := one.Agent().Checks()
		require.NoError(t, err)
		require.Equal(t, "http", checks["alive"].Type)
		require.ErrorContains(t, one.Agent().UpdateTTL("alive", "", consul.HealthPassing), "does not have associated TTL")
		err = one.Agent().CheckRegister(&consul.AgentCheckRegistration{Name: "s", ServiceID: "door", AgentServiceCheck: consul.AgentServiceCheck{Args: []string{"true"}, Interval: "1s"}})
		require.ErrorContains(t, err, "501")
		require.NoError(t, one.Agent().CheckDeregister("alive"))
	})

	// Consul's own watch package sees the last instance disappear.
	plan, err := watch.Parse(map[string]any{"type": "service", "service": "web"})
	require.NoError(t, err)
	counts := make(chan int, 10)
	plan.Handler = func(_ uint64, v any) { counts <- len(v.([]*consul.ServiceEntry)) }
	done := make(chan error, 1)
	go func() { done <- plan.RunWithClientAndHclog(one, nil) }()
	require.Equal(t, 2, wait.Receive(t, "an update", counts))
	require.NoError(t, two.Agent().ServiceDeregister("web"))
	require.Equal(t, 1, wait.Receive(t, "an update", counts))
	plan.Stop()
	require.NoError(t, wait.Receive(t, "the end of the watch", done))
	services, err := one.Agent().Services()
	require.NoError(t, err)
	require.Contains(t, services, "web", "the other machine's is untouched")
}

func TestConsulKeys(t *testing.T) {
	run := func(name string, f func(t *testing.T, c *consul.Client, kv *consul.KV)) {
		virtual.Run(t, name, func(t *testing.T) {
			_, addr := startGateway(t)
			c := consulClient(t, addr, "")
			for _, p := range []*consul.KVPair{{Key: "app/db", Value: []byte("x")}, {Key: "app/flags/on"}, {Key: "top", Value: []byte("1")}} {
				_, err := c.KV().Put(p, nil)
				require.NoError(t, err)
			}
			f(t, c, c.KV())
		})
	}

	run("reads and writes", func(t *testing.T, c *consul.Client, kv *consul.KV) {
		ok, _, err := kv.CAS(&consul.KVPair{Key: "app/db", Value: []byte("y"), ModifyIndex: 1 << 40}, nil)
		require.NoError(t, err)
		require.False(t, ok)
		have, meta, err := kv.Get("app/db", nil)
		require.NoError(t, err)
		have.Value, have.Flags = []byte("y"), 1<<63+5
		ok, _, err = kv.CAS(have, nil)
		require.NoError(t, err)
		require.True(t, ok)
		now, _, err := kv.Get("app/db", &consul.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: time.Minute})
		require.NoError(t, err)
		require.Equal(t, []byte("y"), now.Value)
		require.EqualValues(t, uint64(1<<63+5), now.Flags)
		require.Equal(t, have.CreateIndex, now.CreateIndex)
		require.Greater(t, now.ModifyIndex, have.ModifyIndex)

		keys, _, err := kv.Keys("", "/", nil)
		require.NoError(t, err)
		require.Equal(t, []string{"app/", "top"}, keys, "what the door keeps for itself is not among them")
		all, _, err := kv.List("app/", nil)
		require.NoError(t, err)
		require.Len(t, all, 2)
		none, _, err := kv.Get("nothing", nil)
		require.NoError(t, err)
		require.Nil(t, none)
		_, err = kv.Put(&consul.KVPair{Key: ".consul/session/x"}, nil)
		require.ErrorContains(t, err, "403")
	})

	run("transactions", func(t *testing.T, c *consul.Client, kv *consul.KV) {
		_, err := kv.Put(&consul.KVPair{Key: "app/db", Value: []byte("y"), Flags: 5}, nil)
		require.NoError(t, err)
		ok, res, _, err := kv.Txn(consul.KVTxnOps{
			{Verb: consul.KVCheckNotExists, Key: "new"}, {Verb: consul.KVSet, Key: "new", Value: []byte("1"), Flags: 7}, {Verb: consul.KVGet, Key: "new"}, {Verb: consul.KVDeleteTree, Key: "app/"},
		}, nil)
		require.NoError(t, err)
		require.True(t, ok, res.Errors)
		require.Equal(t, []byte("1"), res.Results[1].Value)
		require.Equal(t, res.Results[0].ModifyIndex, res.Results[1].ModifyIndex)
		ok, res, _, err = kv.Txn(consul.KVTxnOps{{Verb: consul.KVSet, Key: "other"}, {Verb: consul.KVCheckNotExists, Key: "new"}}, nil)
		require.NoError(t, err)
		require.False(t, ok)
		require.Equal(t, 1, res.Errors[0].OpIndex)
		keys, _, err := kv.Keys("", "", nil)
		require.NoError(t, err)
		require.Equal(t, []string{"new", "top"}, keys)

		var many consul.KVTxnOps // as many as Vault and others send
		for i := range 64 {
			many = append(many, &consul.KVTxnOp{Verb: consul.KVSet, Key: fmt.Sprint("many/", i), Value: []byte("x"), Flags: 1})
		}
		ok, res, _, err = kv.Txn(many, nil)
		require.NoError(t, err)
		require.True(t, ok, res.Errors)
		_, err = kv.DeleteTree("many/", nil)
		require.NoError(t, err)
	})

	run("lock", func(t *testing.T, c *consul.Client, kv *consul.KV) {
		first, err := c.LockOpts(&consul.LockOptions{Key: "leader", Value: []byte("one"), SessionTTL: "10s"})
		require.NoError(t, err)
		lost, err := first.Lock(nil)
		require.NoError(t, err)
		held, _, err := kv.Get("leader", nil)
		require.NoError(t, err)
		require.NotEmpty(t, held.Session)
		require.EqualValues(t, 1, held.LockIndex)

		second, err := c.LockOpts(&consul.LockOptions{Key: "leader", Value: []byte("two"), SessionTTL: "10s"})
		require.NoError(t, err)
		// A client waits for a held lock, and acquires it as soon as it is released.
		_, meta, err := kv.Get("leader", nil)
		require.NoError(t, err)
		freed := make(chan error, 1)
		go func() {
			p, _, err := kv.Get("leader", &consul.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: time.Minute})
			if err == nil && p.Session != "" {
				err = fmt.Errorf("woken while %s holds it", p.Session)
			}
			freed <- err
		}()
		synctest.Wait()
		require.NoError(t, first.Unlock())
		require.NoError(t, <-freed)
		<-lost
		_, err = second.Lock(nil)
		require.NoError(t, err)
		now, _, err := kv.Get("leader", nil)
		require.NoError(t, err)
		require.Equal(t, "two", string(now.Value))

		// A session that ends doesn't free its keys at once: its owner may not know yet.
		_, err = c.Session().Destroy(now.Session, nil)
		require.NoError(t, err)
		require.NoError(t, second.Unlock())
		id, _, err := c.Session().Create(&consul.SessionEntry{TTL: "10s", Behavior: consul.SessionBehaviorDelete, LockDelay: time.Millisecond}, nil)
		require.NoError(t, err)
		ok, _, err := kv.Acquire(&consul.KVPair{Key: "leader", Session: id}, nil)
		require.NoError(t, err)
		require.False(t, ok)
		ok, _, err = kv.Acquire(&consul.KVPair{Key: "mine", Session: id, Value: []byte("x")}, nil)
		require.NoError(t, err)
		require.True(t, ok)
		entry, _, err := c.Session().Renew(id, nil)
		require.NoError(t, err)
		require.Equal(t, "10s", entry.TTL)
		_, meta, err = kv.Get("mine", nil)
		require.NoError(t, err)
		_, err = c.Session().Destroy(id, nil)
		require.NoError(t, err)
		gone, _, err := kv.Get("mine", &consul.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: time.Minute})
		require.NoError(t, err)
		require.Nil(t, gone, "the session took its keys along")
		entry, _, err = c.Session().Renew(id, nil)
		require.NoError(t, err)
		require.Nil(t, entry)
	})

	run("semaphore", func(t *testing.T, c *consul.Client, kv *consul.KV) {
		for range 2 {
			s, err := c.SemaphoreOpts(&consul.SemaphoreOptions{Prefix: "slots", Limit: 2, SessionTTL: "10s"})
			require.NoError(t, err)
			_, err = s.Acquire(nil)
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Release()) }()
		}
		third, err := c.SemaphoreOpts(&consul.SemaphoreOptions{Prefix: "slots", Limit: 2, SessionTTL: "10s", SemaphoreTryOnce: true, SemaphoreWaitTime: time.Millisecond})
		require.NoError(t, err)
		lost, err := third.Acquire(nil)
		require.NoError(t, err)
		require.Nil(t, lost)
	})

	virtual.Run(t, "not served", func(t *testing.T) {
		_, addr := startGateway(t)
		for path, want := range map[string]string{
			"/v1/query": "501 instead of prepared queries", "/v1/acl/tokens": "501 /v1/acl/tokens is not supported: use NekoQ's users, roles and tokens", "/v1/nonsense": "501 /v1/nonsense is not supported", "/v1/agent/service/register": "405", "/v2/kv/a": "404",
			"/v1/kv/a?ns=team": "501 ns=team", "/v1/kv/a?index=x": "400 index",
		} {
			res, err := loopback.Client(t).Get("http://" + addr + path)
			require.NoError(t, err)
			body, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.NoError(t, res.Body.Close())
			code, text, _ := strings.Cut(want, " ")
			require.Equal(t, code, fmt.Sprint(res.StatusCode), path)
			require.Contains(t, string(body), text, path)
		}
	})
}
