package coordination

import (
	"fmt"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"nekoq/client"
	"nekoq/configs"
	naming "nekoq/naming/api"
	door "nekoq/server/consul"
	access "nekoq/services/access/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestCatalogWritesAreAsInConsul(t *testing.T) {
	slow.Test(t, "needs Consul")
	t.Parallel()
	p, d := startPair(t), newDice()

	for range *steps / 2 {
		node := d.pick("x", "y")
		service, check := node+d.pick("1", "2"), node+d.pick("-a", "-b", "-c")
		if d.IntN(4) == 0 {
			p.same("PUT catalog/deregister " + object(`"Node":"`+node+`"`, d.pick("", `"ServiceID":"`+service+`"`), d.pick("", `"CheckID":"`+check+`"`)))
		} else {
			p.same("PUT catalog/register " + d.catalogRegistration(node, service, check))
		}

		name := d.pick("web", "db")
		p.same("GET catalog/node/"+node, "GET health/node/"+node, "GET "+d.pick("catalog/nodes", "catalog/nodes?node-meta=rack_id:1", "catalog/services",
			"catalog/service/"+name, "health/service/"+name, "health/service/"+name+"?passing", "health/state/critical", "agent/services"))
	}

	for _, fields := range []string{
		`"ID":"1"`, `"Service":{"ID":"a"}`, `"Service":{"Service":"a","Address":"0.0.0.0"}`, `"Check":{"Name":"c","Node":"other"}`, `"Check":{}`,
		`"Service":{"Service":"a"},"Check":{"Name":"c","ServiceID":"none"}`, `"Datacenter":"nowhere"`,
	} {
		p.same(`PUT catalog/register {"Node":"z","Address":"192.0.2.1",`+fields+`}`, "GET catalog/node/z")
	}
	p.same("PUT catalog/deregister {}", "GET catalog/register")

	// Monitors such as consul-esm read a check, run its definition, and send it back with the result.
	p.same(registerExternal(`"Service":{"Service":"search","Weights":{}},"Check":{"CheckID":"http","ServiceID":"search",`+
		`"Definition":{"HTTP":"https://z.example","Header":{"x_y":["1"]},"Method":"HEAD","TLSSkipVerify":true,"Interval":"1m"}}`), "GET health/service/search")
	want, _, err := consulClient(t, p.theirs.addr, "").Health().Checks("search", nil)
	require.NoError(t, err)
	ours := consulClient(t, p.ours.addr, "")
	got, _, err := ours.Health().Service("search", "", false, nil)
	require.NoError(t, err)
	require.Equal(t, want[0].Definition, got[0].Checks[0].Definition)

	got[0].Checks[0].Status = consul.HealthPassing
	_, err = ours.Catalog().Register(&consul.CatalogRegistration{Node: "ext", SkipNodeUpdate: true, Service: got[0].Service, Checks: got[0].Checks}, nil)
	require.NoError(t, err)
	p.ours.expect(t, "GET health/service/search?passing", 200, "https://z.example")
}

func (d dice) catalogRegistration(node, serviceID, checkID string) string {
	name := map[byte]string{'1': "web", '2': "db"}[serviceID[1]]
	service := object(`"ID":"`+serviceID+`"`, `"Service":"`+name+`"`, d.pick("", `"Port":80`), d.pick("", `"Address":"10.0.0.1"`),
		d.pick("", `"Tags":["b","a"]`), d.pick("", `"Meta":{"team_name":"x"}`), d.pick("", `"Weights":{"Passing":3,"Warning":2}`),
		d.pick("", `"EnableTagOverride":true`), d.pick("", `"TaggedAddresses":{"wan":{"Address":"192.0.2.1","Port":1}}`))
	check := object(d.pick(`"CheckID":"`, `"Name":"`)+checkID+`"`, d.pick("", `"ServiceID":"`+serviceID+`"`), d.pick("", `"Node":"`+node+`"`),
		d.pick("", `"Status":"passing"`, `"Status":"warning"`), d.pick("", `"Output":"o","Notes":"n"`),
		d.pick("", `"Definition":{"TCP":"db.example:1","Interval":"5s"}`))

	return object(`"Node":"`+node+`"`, d.pick(`"Address":"192.0.2.1"`, `"address":"db.example"`), d.pick("", `"Datacenter":"dc1"`),
		d.pick("", `"NodeMeta":{"rack_id":"1"}`), d.pick("", `"TaggedAddresses":{"wan":"192.0.2.9"}`), d.pick("", `"SkipNodeUpdate":true`),
		d.pick("", `"Service":`+service), d.pick("", `"Check":`+check, `"Checks":[`+check+`]`))
}

// registerExternal returns a request for the node "ext", with more fields.
func registerExternal(fields string) string {
	return "PUT catalog/register " + object(`"Node":"ext","Address":"192.0.2.1"`, fields)
}

func TestCatalogWritesAreAtomicAndDurable(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startConsulCluster(t)
		s := newConsulServer(t, c.Nodes[0].Config.Consul.Listen)

		var writers errgroup.Group
		for i := range 12 {
			api := consulClient(t, c.Nodes[i%3].Config.Consul.Listen, "")
			writers.Go(func() error {
				_, err := api.Catalog().Register(&consul.CatalogRegistration{
					Node: "ext", Address: "192.0.2.1", Service: &consul.AgentService{ID: fmt.Sprint(i), Service: "db"},
					Check: &consul.AgentCheck{CheckID: fmt.Sprint(i), Status: consul.HealthPassing},
				}, nil)
				return err
			})
		}
		require.NoError(t, writers.Wait())

		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitReady()
		time.Sleep(time.Minute) // no check runs or expires

		list, meta, err := consulClient(t, s.addr, "").Health().Service("db", "", true, &consul.QueryOptions{RequireConsistent: true})
		require.NoError(t, err)
		require.Len(t, list, 12)
		for _, e := range list {
			require.Len(t, e.Checks, 12)
		}

		// A change of the node wakes the queries of its services.
		writers.Go(func() error {
			time.Sleep(time.Second)
			_, err := s.try(t.Context(), registerExternal(`"NodeMeta":{"rack":"7"}`))
			return err
		})
		s.expect(t, fmt.Sprintf("GET health/service/db?passing&index=%d", meta.LastIndex), 200, `"rack":"7"`)
		require.NoError(t, writers.Wait())
	})
}

func TestCatalogRejectsWhatItCannotHonour(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		const id = `"ID":"5f0c1b7e-52d4-4c0a-9a53-0d6f3f1c8e21"`
		s.expect(t, `PUT catalog/register {"Node":"first","Address":"192.0.2.2",`+id+`}`, 200, "true")
		s.expect(t, "GET catalog/nodes", 200, id)

		for _, c := range []struct {
			fields string
			status int
			text   string
		}{
			{id, 409, `belongs to node "first"`},
			{`"Colour":"red"`, 400, "Colour"},
			{`"PeerName":"p"`, 501, "PeerName"},
			{`"WriteRequest":{"Token":"t"}`, 501, "X-Consul-Token"},
			{`"Service":{"Service":"a","Kind":"connect-proxy"}`, 501, "Kind"},
			{`"Service":{"Service":"a","Check":{"TTL":"1s"}}`, 400, "Check"},
			{`"Service":{"Service":"a","Port":70000}`, 400, "port"},
			{`"Service":{"Service":"_consul_nodes"}`, 400, "reserved"},
			{`"Check":{"Name":"c","Status":"ill"}`, 400, "Status"},
			{`"Check":{"Name":"c","Output":"` + strings.Repeat("x", 70_000) + `"}`, 413, "too large"},
		} {
			s.expect(t, registerExternal(c.fields), c.status, c.text)
			s.expect(t, "GET catalog/node/ext", 200, "null")
		}

		// An ID can move to another service.
		s.expect(t, registerExternal(`"Service":{"ID":"1","Service":"old"}`), 200, "true")
		s.expect(t, registerExternal(`"Service":{"ID":"1","Service":"new"}`), 200, "true")
		require.Equal(t, `200 {"new":[]}`, s.send(t, "GET catalog/services").String())

		// The services of an agent can be removed, but not replaced.
		s.expect(t, `PUT agent/service/register {"Name":"web","Check":{"TTL":"1h"}}`, 200, "")
		node := `{"Node":"` + machine + `"`
		s.expect(t, `PUT catalog/register `+node+`,"Address":"127.0.0.1","Service":{"Service":"web"}}`, 409, "belongs to agent")
		s.expect(t, `PUT catalog/deregister `+node+`,"CheckID":"service:web"}`, 200, "true")
		s.expect(t, "GET health/service/web?passing", 200, `"web"`)
		s.expect(t, `PUT catalog/deregister `+node+`}`, 200, "true")
		s.expect(t, "GET agent/service/web", 404, "")
	})
}

func TestCatalogWritesNeedPermissionOnAllThatChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s, admin := newConsulServer(t, addr), n.Client()
		db := registerExternal(`"Service":{"Service":"db"},"Check":{"Name":"c","ServiceID":"db"}`)
		s.expect(t, db, 200, "true")

		_, err := client.Call(t.Context(), admin, &access.SetRole, &access.SetRoleRequest{Role: "web", Rules: []string{"allow read,write service/default/web"}})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), admin, &access.SetUser, &access.SetUserRequest{User: "anonymous", Roles: &[]string{"web"}})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), admin, &access.Enable, &access.EnableRequest{Password: "secret"})
		require.NoError(t, err)

		s.expect(t, registerExternal(`"Service":{"Service":"web"},"NodeMeta":{}`), 200, "true")
		for _, request := range []string{
			db, registerExternal(`"NodeMeta":{"a":"b"}`), registerExternal(`"Check":{"Name":"node"}`), registerExternal(`"Service":{"ID":"db","Service":"web"}`),
			registerExternal(`"Check":{"Name":"c","ServiceID":"web"}`), `PUT catalog/deregister {"Node":"ext"}`, `PUT catalog/deregister {"Node":"ext","CheckID":"c"}`,
		} {
			s.expect(t, request, 403, "Permission denied")
		}
		require.NotContains(t, s.send(t, "GET catalog/node/ext").body, `"db"`)
		s.expect(t, `PUT catalog/deregister {"Node":"ext","ServiceID":"web"}`, 200, "true")
	})
}

func TestInstanceDataCannotChangeOtherServices(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s := newConsulServer(t, addr)
		s.expect(t, registerExternal(`"Service":{"Service":"db"},"Checks":[{"Name":"c","ServiceID":"db"},{"Name":"ping"}]`), 200, "true")
		want := s.send(t, "GET health/service/db").body

		for _, forged := range []struct{ instance, id, check, owner string }{
			{"x@ext", "x", "new", "db"}, {"x@ext", "x", "c", "x"}, {"x@ext", "x", "ping", "x"}, {"x@ext", "db", "c", "db"}, {"db@ext", "db", "c", "db"},
		} {
			data := fmt.Sprintf(`{"consul":{"id":%q,"agent":"ext","external":{"checks":[{"CheckID":%q,"ServiceID":%q,"Status":"passing"}]}}}`,
				forged.id, forged.check, forged.owner)
			spec := naming.InstanceSpec{ID: forged.instance, Addresses: []string{"192.0.2.9"}, Persistent: true, Data: data}
			req := &naming.RegisterRequest{Instances: []naming.Registration{{Service: "0web", InstanceSpec: spec}, {Service: "web", InstanceSpec: spec}}}
			_, err := client.Call(t.Context(), n.Client(), &naming.Register, req)
			require.NoError(t, err)

			s.expect(t, registerExternal(`"Service":{"Service":"cache"}`), 200, "true")
			require.Equal(t, want, s.send(t, "GET health/service/db").body, forged)
		}

		s.expect(t, registerExternal(`"Checks":[`+strings.Repeat(`{"Name":"c"},`, 1000)+`{"Name":"c"}]`), 413, "the limit is 1000")
	})
}

// This test uses the real clock, because DNS needs a socket.
func TestExternalServicesResolve(t *testing.T) {
	t.Parallel()
	n, addr := startGateway(t, func(cfg *configs.Config) { cfg.DNS.Listen = "127.0.0.1:0" })
	s := newConsulServer(t, addr)
	resolve := func(name string) string {
		res, _, err := (&dns.Client{Timeout: wait.Timeout}).Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), n.App.DNSAddr().String())
		require.NoError(t, err)
		return fmt.Sprint(dns.RcodeToString[res.Rcode], res.Answer)
	}

	s.expect(t, registerExternal(`"Service":{"Service":"db"}`), 200, "true")
	require.Contains(t, resolve("db.service.consul."), "192.0.2.1")

	s.expect(t, registerExternal(`"Check":{"Name":"ping","Status":"critical"}`), 200, "true")
	require.Equal(t, "NOERROR[]", resolve("db.service.consul."))
	require.Contains(t, resolve("ext.node.consul."), "192.0.2.1")

	s.expect(t, `PUT catalog/deregister {"Node":"ext"}`, 200, "true")
	require.Equal(t, "NXDOMAIN[]", resolve("ext.node.consul."))
}

func TestImportedChecksExpireUnlessTheOwnerRegistersAgain(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s := newConsulServer(t, addr)
		for name, agentStatus := range map[string]string{"silent": "passing", "alive": "passing", "crashed": "critical"} {
			in, err := door.Import(fmt.Appendf(nil, `{"Node":{"Node":"n","Address":"127.0.0.1"},"Service":{"ID":%[1]q,"Service":%[1]q},"Checks":[
				{"CheckID":"serfHealth","Status":%[2]q},{"CheckID":%[1]q,"ServiceID":%[1]q,"Status":"passing"}]}`, name, agentStatus))
			require.NoError(t, err)
			_, err = client.Call(t.Context(), n.Client(), &naming.Register, &naming.RegisterRequest{
				Client: in.Client, Times: naming.Times{Forever: true}, Instances: []naming.Registration{{Service: name, InstanceSpec: in.InstanceSpec}},
			})
			require.NoError(t, err)
		}
		s.expect(t, "GET agent/health/service/id/crashed", 503, "_node:serfHealth")
		s.expect(t, `PUT agent/service/register {"Name":"alive"}`, 200, "")

		time.Sleep(59 * time.Minute)
		s.expect(t, "GET agent/health/service/id/silent", 200, "")
		time.Sleep(2 * time.Minute)
		s.expect(t, "GET agent/health/service/id/silent", 503, "TTL expired")
		s.expect(t, "GET agent/health/service/id/alive", 200, "")
	})
}
