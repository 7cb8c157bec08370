package dns

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func weighted(port int, weight float64, status, data string) api.Instance {
	i := instance(fmt.Sprint(port), port, "10.0.0.9")
	i.Weight, i.Status, i.Data = &weight, status, data
	return i
}

func rfcServices() *book {
	web := instance("a", 80, "10.0.0.1", "fd00::1")
	web.Tags, web.Ports = []string{"blue", "v1.2"}, []api.Port{{Name: "grpc", Port: 9000}}

	find := &book{}
	find.set("default", "web", web)
	find.set("default", "node", web)
	find.set("eu.north", "web", instance("n", 80, "10.9.0.1"))
	find.set("default", "nekoq", instance("n1.rack", 9310, "127.0.0.1"))
	find.set("default", "primary", instance("p", 5432, "10.0.0.5"))
	find.set("default", "db", instance("d", 5432, "primary.service.consul"))
	find.set("default", "orders", instance("o", 5433, "DB.svc.nekoq"))
	find.set("default", "dangling", instance("d", 80, "gone.svc.nekoq"))
	find.set("default", "loop", instance("l", 80, "loop.svc.nekoq"))
	find.set("default", "mixed", instance("h", 80, "primary.svc.nekoq"), instance("s", 80, "fd00::2"))
	find.set("default", "outside", instance("x", 25, "mail.svc.example.org"))
	return find
}

type question struct {
	name string
	kind uint16
}

// The parents of these have no records of their own.
var deepNames = []question{
	{"_web._tcp.svc.nekoq.", dns.TypeSRV},
	{"_web._blue.service.dc1.dc.consul.", dns.TypeSRV},
	{"_grpc._tcp.web.svc.default.nekoq.", dns.TypeSRV},
	{"v1.2.web.service.dc1.consul.", dns.TypeA},
	{"blue.node.svc.nekoq.", dns.TypeA},
	{"web.svc.eu.north.nekoq.", dns.TypeA},
	{"web.service.eu.north.dc.consul.", dns.TypeA},
	{"n1.rack.node.dc1.consul.", dns.TypeA},
	{"0a000001.addr.dc1.consul.", dns.TypeA},
	{"1.0.9.10.in-addr.arpa.", dns.TypePTR},
	{"1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa.", dns.TypePTR},
}

// RFC 8020: NXDOMAIN says that there is nothing at or below a name.
func TestEmptyNonTerminals(t *testing.T) {
	d := open(t, rfcServices(), nil)
	for _, q := range deepNames {
		require.NotEmpty(t, ask(t, d, q.name, q.kind, 4096).Answer, q.name)
		for _, start := range dns.Split(q.name)[1:] {
			if parent := q.name[start:]; !slices.Contains([]string{"arpa.", "in-addr.arpa.", "ip6.arpa."}, parent) {
				require.Equal(t, dns.RcodeSuccess, ask(t, d, parent, dns.TypeA, 4096).Rcode, "%s above %s", parent, q.name)
			}
		}
	}

	// The resolver of musl ends its search list at an empty response.
	for _, name := range []string{"web.nekoq.", "example.com.consul.", "orth.nekoq.", "dc1.nekoq.", "3.web.svc.nekoq.", "_tcp.gone.svc.nekoq.", "ack.node.nekoq."} {
		require.Equal(t, dns.RcodeNameError, ask(t, d, name, dns.TypeA, 4096).Rcode, name)
	}
	require.Empty(t, formatResponse(ask(t, d, "1.0.9.10.in-addr.arpa.", dns.TypeA, 4096)))
	require.Equal(t, "REFUSED", formatResponse(ask(t, d, "8.10.in-addr.arpa.", dns.TypeA, 4096)))
}

func TestAliases(t *testing.T) {
	mail := &book{}
	mail.set("default", "mail", instance("m", 25, "10.5.0.1"))
	upstream := open(t, mail, func(c *Config) { c.Domain, c.ConsulDomain = "example.org", "" })
	find := rfcServices()
	d := open(t, find, func(c *Config) { c.Forward = []string{upstream.Addr().String()} })

	for q, want := range map[question]string{
		{"db.service.consul.", dns.TypeA}:     "CNAME primary.service.consul.; A 10.0.0.5",
		{"db.svc.nekoq.", dns.TypeAAAA}:       "CNAME primary.service.consul.; authority consul.",
		{"db.svc.nekoq.", dns.TypeMX}:         "CNAME primary.service.consul.; authority consul.",
		{"db.svc.nekoq.", dns.TypeCNAME}:      "CNAME primary.service.consul.",
		{"orders.svc.nekoq.", dns.TypeA}:      "CNAME DB.svc.nekoq.; CNAME primary.service.consul.; A 10.0.0.5",
		{"orders.svc.nekoq.", dns.TypeSRV}:    "SRV 1 256 5433 primary.service.consul.; + primary.service.consul. 0 IN A 10.0.0.5",
		{"_db._tcp.svc.nekoq.", dns.TypeA}:    "authority nekoq.",
		{"dangling.svc.nekoq.", dns.TypeA}:    "NXDOMAIN; CNAME gone.svc.nekoq.; authority nekoq.",
		{"loop.svc.nekoq.", dns.TypeA}:        "SERVFAIL",
		{"loop.svc.nekoq.", dns.TypeSRV}:      "SRV 1 256 80 loop.svc.nekoq.",
		{"mixed.svc.nekoq.", dns.TypeA}:       "authority nekoq.",
		{"outside.svc.nekoq.", dns.TypeA}:     "CNAME mail.svc.example.org.; A 10.5.0.1",
		{"outside.svc.nekoq.", dns.TypeSRV}:   "SRV 1 256 25 mail.svc.example.org.",
		{"primary.svc.nekoq.", dns.TypeCNAME}: "authority nekoq.",
	} {
		for _, size := range []uint16{512, 0} {
			require.Equal(t, want, formatResponse(ask(t, d, q.name, q.kind, size)), "%s %s", q.name, dns.TypeToString[q.kind])
		}
	}

	// A change of the target does not change the version of the alias's own service.
	find.mu.Lock()
	find.lists["default/primary"] = []api.Instance{instance("p", 5432, "10.0.0.6")}
	find.mu.Unlock()
	require.Equal(t, "CNAME primary.service.consul.; A 10.0.0.6", formatResponse(ask(t, d, "db.service.consul.", dns.TypeA, 512)))
}

func TestWeightsKeepTheirProportions(t *testing.T) {
	const tenToOne = `{"consul":{"weights":{"Passing":10,"Warning":1}}}`
	for _, c := range []struct {
		instances []api.Instance
		want      []uint16
	}{
		{[]api.Instance{weighted(1, 10, api.Passing, tenToOne), weighted(2, 10, api.Warning, tenToOne)}, []uint16{2560, 256}},
		{[]api.Instance{weighted(1, 2, api.Warning, ""), weighted(2, 1, api.Warning, `{"consul":{"weights":{"Passing":1}}}`)}, []uint16{512, 0}},
		{[]api.Instance{weighted(1, 3000, api.Passing, ""), weighted(2, 1000, api.Passing, ""), weighted(3, 0.001, api.Passing, "")}, []uint16{65535, 21845, 1}},
		{[]api.Instance{weighted(1, 0, api.Passing, "")}, []uint16{0}},
	} {
		find := &book{}
		find.set("default", "web", c.instances...)
		var got []uint16
		for _, rr := range ask(t, open(t, find, nil), "web.svc.nekoq.", dns.TypeSRV, 0).Answer {
			got = append(got, rr.(*dns.SRV).Weight)
		}
		require.Equal(t, c.want, got)
	}
}

// Unbound is set up to query label by label, to apply NXDOMAIN to all names below, and to cache.
func TestThroughUnbound(t *testing.T) {
	slow.Test(t, "needs unbound")
	d := open(t, rfcServices(), func(c *Config) { c.TTL = time.Minute })
	resolve := startUnbound(t, d.Addr().String())

	for _, q := range deepNames {
		require.Equal(t, formatResponse(&dns.Msg{Answer: ask(t, d, q.name, q.kind, 0).Answer}), resolve(q), q.name)
	}
	require.Equal(t, "NXDOMAIN", resolve(question{"gone.svc.nekoq.", dns.TypeA}))
	require.Equal(t, "CNAME primary.service.consul.; A 10.0.0.5", resolve(question{"db.service.consul.", dns.TypeA}))
	require.Equal(t, "SRV 1 256 5432 primary.service.consul.", resolve(question{"_db._tcp.service.consul.", dns.TypeSRV}))
	require.Equal(t, "CNAME db.svc.nekoq.; CNAME primary.service.consul.; A 10.0.0.5", strings.Replace(resolve(question{"orders.svc.nekoq.", dns.TypeA}), "DB", "db", 1))
}

// startUnbound starts a resolver that knows no server but ours.
func startUnbound(t *testing.T, server string) (resolve func(question) string) {
	dir, listen := t.TempDir(), ports.Addr(t)
	at := func(addr string) string { return strings.Replace(addr, ":", "@", 1) }
	config := `server:
  interface: ` + at(listen) + `
  outgoing-interface: 127.0.0.1
  do-ip6: no
  do-not-query-localhost: no
  username: ""
  chroot: ""
  pidfile: ""
  use-syslog: no
  module-config: "iterator"
  qname-minimisation: yes
  qname-minimisation-strict: yes
  harden-below-nxdomain: yes
  unblock-lan-zones: yes
  rrset-roundrobin: no
`
	for _, zone := range []string{".", "nekoq.", "consul.", "10.in-addr.arpa.", "d.f.ip6.arpa."} {
		config += fmt.Sprintf("stub-zone:\n  name: %q\n  stub-addr: %s\n", zone, at(server))
	}
	file := filepath.Join(dir, "unbound.conf")
	require.NoError(t, os.WriteFile(file, []byte(config), 0o600))

	program, err := exec.LookPath("unbound")
	if err != nil {
		program = "/usr/sbin/unbound"
	}
	unbound, err := process.Start(dir, "unbound", nil, program, "-d", "-c", file)
	require.NoError(t, err, "make deps installs unbound")
	t.Cleanup(unbound.Kill)
	wait.NoError(t, "unbound listens", func() error {
		conn, err := net.Dial("tcp", listen)
		if err != nil {
			return fmt.Errorf("%w: %s", err, unbound.Logs())
		}
		return conn.Close()
	})

	client := dns.Client{Net: "tcp", Timeout: wait.Timeout}
	return func(q question) string {
		m, _, err := client.Exchange(new(dns.Msg).SetQuestion(q.name, q.kind), listen)
		require.NoError(t, err, q.name)
		m.Ns, m.Extra = nil, nil
		return formatResponse(m)
	}
}
