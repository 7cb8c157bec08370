package dns

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// book is a discovery that a test writes itself.
type book struct {
	mu      sync.Mutex
	lists   map[string][]api.Instance // by area/service
	version uint64
	err     error
	queries int
}

func (b *book) set(area, service string, list ...api.Instance) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lists == nil {
		b.lists = map[string][]api.Instance{}
	}
	for i := range list {
		list[i].Service, list[i].Area = service, area
	}
	b.lists[area+"/"+service] = list
	b.version++
}

func (b *book) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = err
	b.version++
}

func (b *book) asked() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queries
}

func (b *book) Version(string) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.version
}

func (b *book) Query(_ context.Context, r *api.QueryRequest) (*api.Instances, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queries++
	if b.err != nil {
		return nil, b.err
	}
	area := r.Area
	if area == "" {
		area = "default"
	}
	if area != "default" && !strings.HasPrefix(area, "eu") {
		return nil, errs.New(errs.NotFound, "no such area")
	}
	out := &api.Instances{Service: r.Service, Area: area, Index: b.version}
	for _, i := range b.lists[area+"/"+r.Service] {
		if !r.Healthy || i.Status != api.Critical {
			out.Instances = append(out.Instances, i)
		}
	}
	return out, nil
}

// List returns pages of two services.
func (b *book) List(_ context.Context, r *api.ListRequest) (*api.ServiceList, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := &api.ServiceList{}
	for _, key := range slices.Sorted(maps.Keys(b.lists)) {
		area, name, _ := strings.Cut(key, "/")
		if key > r.PageToken {
			if len(out.Services) == 2 {
				last := out.Services[1]
				out.NextPageToken = last.Area + "/" + last.Name
				break
			}
			out.Services = append(out.Services, api.Service{Name: name, Area: area})
		}
	}
	return out, b.err
}

func instance(id string, port int, addresses ...string) api.Instance {
	return api.Instance{InstanceSpec: api.InstanceSpec{ID: id, Port: port, Addresses: addresses}, Status: api.Passing}
}

// open starts a listener for the test.
func open(t *testing.T, find Discovery, change func(*Config)) *Door {
	t.Helper()
	cfg := DefaultConfig()
	cfg.Listen, cfg.ForwardTimeout = "127.0.0.1:0", time.Minute
	if change != nil {
		change(&cfg)
	}
	return openWith(t, Deps{Discovery: find, Datacenter: "dc1", Areas: slices.Values([]string{"default", "eu", "eu.north"})}, cfg)
}

func openWith(t *testing.T, deps Deps, cfg Config) *Door {
	t.Helper()
	d, err := New(deps, cfg)
	require.NoError(t, err)
	require.NoError(t, d.Start(t.Context()))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
		defer cancel()
		require.NoError(t, d.Drain(ctx))
		require.NoError(t, d.Stop(ctx))
	})
	return d
}

// ask asks a question as resolvers do; size is what the client takes over UDP, 0 is to ask over TCP.
func ask(t *testing.T, d *Door, name string, kind uint16, size uint16) *dns.Msg {
	t.Helper()
	m := new(dns.Msg)
	m.SetQuestion(name, kind)
	m.SetEdns0(max(size, dns.MinMsgSize), false)
	client := dns.Client{Net: "udp", UDPSize: size, Timeout: wait.Timeout}
	if size == 0 {
		client.Net = "tcp"
	}
	answer, _, err := client.Exchange(m, d.Addr().String())
	require.NoError(t, err, name)
	require.Equal(t, m.Question, answer.Question, "the question comes back with the case that it had")
	return answer
}

// formatResponse formats a response: its error code, if any, and then the records without name and class.
func formatResponse(m *dns.Msg) string {
	var out []string
	if m.Rcode != dns.RcodeSuccess {
		out = append(out, dns.RcodeToString[m.Rcode])
	}
	for _, rr := range m.Answer {
		out = append(out, strings.Join(strings.Fields(rr.String())[3:], " "))
	}
	for _, rr := range m.Extra {
		if rr.Header().Rrtype != dns.TypeOPT {
			out = append(out, "+ "+strings.Join(strings.Fields(rr.String()), " "))
		}
	}
	for _, rr := range m.Ns {
		out = append(out, "authority "+rr.Header().Name)
	}
	return strings.Join(out, "; ")
}

func TestANodeThatServesNothingIgnoresItsCache(t *testing.T) {
	find, cfg := &book{}, DefaultConfig()
	find.set("default", "web", instance("a", 80, "10.0.0.1"))
	cfg.Listen = "127.0.0.1:0"
	serving, stop := context.WithCancel(t.Context())
	defer stop()
	d := openWith(t, Deps{Discovery: find, Admit: serving.Err}, cfg)
	require.Len(t, ask(t, d, "web.service.consul.", dns.TypeA, 512).Answer, 1)

	stop()
	for _, size := range []uint16{0, 512} {
		require.Equal(t, dns.RcodeServerFailure, ask(t, d, "web.service.consul.", dns.TypeA, size).Rcode, "size %d", size)
	}
}

func TestANodeThatIsBehindMarksItsAnswers(t *testing.T) {
	find, cfg := &book{}, DefaultConfig()
	find.set("default", "web", instance("a", 80, "10.0.0.1"))
	cfg.Listen = "127.0.0.1:0"
	current, fallBehind := context.WithCancel(t.Context())
	defer fallBehind()
	d := openWith(t, Deps{Discovery: find, IsBehind: func() bool { return current.Err() != nil }}, cfg)
	require.Empty(t, ask(t, d, "web.service.consul.", dns.TypeA, 512).IsEdns0().Option)

	fallBehind()
	for _, size := range []uint16{0, 512} {
		response := ask(t, d, "web.service.consul.", dns.TypeA, size)
		require.Len(t, response.Answer, 1)
		require.Equal(t, []dns.EDNS0{&dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeStaleAnswer}}, response.IsEdns0().Option)
	}
}

func TestNames(t *testing.T) {
	heavy, odd := 2.5, instance("a", 80, "10.0.0.1", "fd00::1")
	odd.Weight, odd.Tags, odd.Ports = &heavy, []string{"Blue"}, []api.Port{{Name: "grpc", Port: 9000}}
	odd.Metadata, odd.Version = map[string]string{"path": `C:\x`}, "1.2"
	sick := instance("c", 80, "10.0.0.3")
	sick.Status = api.Critical

	find := &book{}
	find.set("default", "web", odd, instance("b", 81, "10.0.0.2"), sick)
	find.set("eu.north", "web", instance("n", 80, "10.9.0.1"))
	find.set("default", "sick", sick)
	find.set("default", "again", instance("old", 80, "10.0.0.4"), instance("new", 80, "10.0.0.4")) // a pod that took the address of one that ends
	find.set("default", "outside", instance("x", 443, "api.example.org"))
	find.set("default", "nekoq", instance("n1", 9310, "10.7.0.1"))
	d := open(t, find, nil)

	for _, c := range []struct {
		name string
		kind uint16
		want string
	}{
		{"web.svc.nekoq.", dns.TypeAAAA, "AAAA fd00::1"},
		{"wEb.sVc.nEkOq.", dns.TypeAAAA, "AAAA fd00::1"},
		{"web.svc.nekoq.", dns.TypeSRV, "SRV 1 640 80 0a000001-fd000000000000000000000000000001.addr.nekoq.; SRV 1 256 81 0a000002.addr.nekoq.; " +
			"+ 0a000001-fd000000000000000000000000000001.addr.nekoq. 0 IN A 10.0.0.1; + 0a000001-fd000000000000000000000000000001.addr.nekoq. 0 IN AAAA fd00::1; " +
			"+ 0a000002.addr.nekoq. 0 IN A 10.0.0.2"},
		{"0a000001-fd000000000000000000000000000001.addr.nekoq.", dns.TypeA, "A 10.0.0.1"},
		{"0a000001-fd000000000000000000000000000001.addr.nekoq.", dns.TypeAAAA, "AAAA fd00::1"},
		{"0a00000g.addr.nekoq.", dns.TypeA, "NXDOMAIN; authority nekoq."},
		{"blue.web.svc.nekoq.", dns.TypeA, "A 10.0.0.1"},
		{"green.web.svc.nekoq.", dns.TypeA, "NXDOMAIN; authority nekoq."},
		{"_web._tcp.svc.nekoq.", dns.TypeAAAA, "AAAA fd00::1"},
		{"_web._blue.service.consul.", dns.TypeA, "A 10.0.0.1"},
		{"_grpc._tcp.web.svc.nekoq.", dns.TypeSRV, "SRV 1 640 9000 0a000001-fd000000000000000000000000000001.addr.nekoq.; " +
			"+ 0a000001-fd000000000000000000000000000001.addr.nekoq. 0 IN A 10.0.0.1; + 0a000001-fd000000000000000000000000000001.addr.nekoq. 0 IN AAAA fd00::1"},
		{"web.svc.eu.north.nekoq.", dns.TypeSRV, "SRV 1 256 80 0a090001.addr.nekoq.; + 0a090001.addr.nekoq. 0 IN A 10.9.0.1"},
		{"web.service.eu.north.dc.consul.", dns.TypeA, "A 10.9.0.1"},
		{"web.service.dc1.consul.", dns.TypeAAAA, "AAAA fd00::1"},
		{"web.service.moon.consul.", dns.TypeA, "NXDOMAIN; authority consul."},
		{"web.svc.nekoq.", dns.TypeTXT, `TXT "id=a" "address=10.0.0.1,fd00::1" "version=1.2" "tags=Blue" "path=C:\\x"; TXT "id=b" "address=10.0.0.2"`},
		{"web.svc.nekoq.", dns.TypeMX, "authority nekoq."},
		{"web.svc.nekoq.", dns.TypeANY, `HINFO "RFC8482" ""`},
		{"again.svc.nekoq.", dns.TypeA, "A 10.0.0.4"},
		{"again.svc.nekoq.", dns.TypeSRV, "SRV 1 256 80 0a000004.addr.nekoq.; + 0a000004.addr.nekoq. 0 IN A 10.0.0.4"},
		{"sick.svc.nekoq.", dns.TypeA, "authority nekoq."}, // the service exists, but has no usable instance
		{"nobody.svc.nekoq.", dns.TypeANY, "NXDOMAIN; authority nekoq."},
		{"outside.svc.nekoq.", dns.TypeA, "CNAME api.example.org."},
		{"outside.svc.nekoq.", dns.TypeSRV, "SRV 1 256 443 api.example.org."},
		{"n1.node.nekoq.", dns.TypeA, "A 10.7.0.1"},
		{"10-2-3-4.node.dc1.consul.", dns.TypeA, "A 10.2.3.4"},
		{"ns.nekoq.", dns.TypeA, "A 10.7.0.1"},
		{"nekoq.", dns.TypeNS, "NS ns.nekoq."},
		{"svc.nekoq.", dns.TypeA, "authority nekoq."},
		{"a.b.nekoq.", dns.TypeA, "NXDOMAIN; authority nekoq."},
		{`web\.svc.nekoq.`, dns.TypeA, "NXDOMAIN; authority nekoq."},
		{"1.0.0.10.in-addr.arpa.", dns.TypePTR, "PTR web.svc.nekoq."},
		{"1.0.9.10.in-addr.arpa.", dns.TypePTR, "PTR web.svc.eu.north.nekoq."},
		{"1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa.", dns.TypePTR, "PTR web.svc.nekoq."},
		{"9.9.9.9.in-addr.arpa.", dns.TypePTR, "REFUSED"},
		{".", dns.TypeNS, "REFUSED"}, // how CoreDNS asks whether a server lives
		{"example.org.", dns.TypeA, "REFUSED"},
		{"nekoq.", dns.TypeAXFR, "REFUSED"},
	} {
		if c.kind != dns.TypeAXFR { // which the client library doesn't ask over UDP
			require.Equal(t, c.want, formatResponse(ask(t, d, c.name, c.kind, 4096)), "%s %s over UDP", c.name, dns.TypeToString[c.kind])
		}
		require.Equal(t, c.want, formatResponse(ask(t, d, c.name, c.kind, 0)), "%s %s over TCP", c.name, dns.TypeToString[c.kind])
	}

	soa := ask(t, d, "nekoq.", dns.TypeSOA, 512)
	require.Equal(t, "hostmaster.nekoq.", soa.Answer[0].(*dns.SOA).Mbox)
	require.True(t, soa.Authoritative)
}

// The next query sees a change. Without a change, discovery is not queried again.
func TestResponsesAreCachedUntilTheServiceChanges(t *testing.T) {
	find := &book{}
	find.set("default", "web", instance("a", 80, "10.0.0.1"))
	d := open(t, find, nil)
	for range 10 {
		require.Equal(t, "A 10.0.0.1", formatResponse(ask(t, d, "web.svc.nekoq.", dns.TypeA, 512)))
	}
	require.Equal(t, 1, find.asked())

	find.set("default", "web", instance("a", 80, "10.0.0.2"))
	require.Equal(t, "A 10.0.0.2", formatResponse(ask(t, d, "web.svc.nekoq.", dns.TypeA, 512)))

	// An empty response would make Prometheus drop all targets; an error does not.
	find.fail(errs.New(errs.Unavailable, "no copy yet"))
	answer := ask(t, d, "web.svc.nekoq.", dns.TypeA, 512)
	require.Equal(t, "SERVFAIL", formatResponse(answer))
	require.Contains(t, answer.IsEdns0().String(), "no copy yet")
}

// 50 instances on 5 hosts come out as exactly these pairs of address and port.
func TestSRVTargetsAreUniquePerHost(t *testing.T) {
	find, want := &book{}, map[string]bool{}
	var all []api.Instance
	for host := range 5 {
		for port := range 10 {
			addr := fmt.Sprintf("10.0.0.%d", host+1)
			in := instance(fmt.Sprintf("%d-%d", host, port), 8000+port, addr)
			in.Tags = []string{fmt.Sprintf("p%d", port)}
			all = append(all, in)
			want[fmt.Sprintf("%s:%d", addr, 8000+port)] = true
		}
	}
	find.set("default", "web", all...)
	d := open(t, find, nil)

	// Concurrent queries do not get each other's responses.
	var asking sync.WaitGroup
	for i := range 100 {
		asking.Go(func() {
			port := i % 10
			answer := ask(t, d, fmt.Sprintf("p%d.web.svc.nekoq.", port), dns.TypeSRV, 4096)
			for _, rr := range answer.Answer {
				if got := int(rr.(*dns.SRV).Port); got != 8000+port {
					t.Errorf("port %d under the tag p%d", got, port)
				}
			}
		})
	}
	asking.Wait()

	for _, size := range []uint16{4096, 0} {
		answer := ask(t, d, "web.svc.nekoq.", dns.TypeSRV, size)
		addresses, got := map[string]string{}, map[string]bool{}
		for _, rr := range answer.Extra {
			if a, ok := rr.(*dns.A); ok {
				addresses[a.Hdr.Name] = a.A.String()
			}
		}
		for _, rr := range answer.Answer {
			srv := rr.(*dns.SRV)
			got[fmt.Sprintf("%s:%d", addresses[srv.Target], srv.Port)] = true
		}
		require.Equal(t, want, got)
	}
}

// A truncated response always has the same records, and its addresses still rotate.
func TestLongResponsesAreTruncated(t *testing.T) {
	find := &book{}
	var all []api.Instance
	for i := range 3000 {
		all = append(all, instance(fmt.Sprintf("%04d", i), 80, fmt.Sprintf("10.1.%d.%d", i/250, i%250)))
	}
	find.set("default", "web", all...)
	find.set("default", "few", all[:20]...)
	d := open(t, find, nil)

	cut := ask(t, d, "web.svc.nekoq.", dns.TypeSRV, 1232)
	require.True(t, cut.Truncated)
	require.Greater(t, len(cut.Answer), 20)
	for range 5 {
		require.Equal(t, cut.Answer, ask(t, d, "web.svc.nekoq.", dns.TypeSRV, 1232).Answer)
	}
	whole := ask(t, d, "web.svc.nekoq.", dns.TypeSRV, 0)
	require.False(t, whole.Truncated, "over TCP there is no further way to ask")
	require.Greater(t, len(whole.Answer), 1000)
	require.Equal(t, cut.Answer, whole.Answer[:len(cut.Answer)])

	first, last := map[string]bool{}, 0
	for range 60 {
		answer := ask(t, d, "few.svc.nekoq.", dns.TypeA, 512)
		require.False(t, answer.Truncated)
		first[answer.Answer[0].String()] = true
		last = len(answer.Answer)
	}
	require.Equal(t, 20, last)
	require.Greater(t, len(first), 5)
}

func TestUnusualMessages(t *testing.T) {
	d := open(t, &book{}, nil)
	send := func(msg []byte) []byte {
		c, err := net.Dial("udp", d.Addr().String())
		require.NoError(t, err)
		defer c.Close()
		_, err = c.Write(msg)
		require.NoError(t, err)
		_ = c.SetReadDeadline(time.Now().Add(wait.Timeout))
		answer := make([]byte, 4096)
		n, err := c.Read(answer)
		require.NoError(t, err)
		return answer[:n]
	}

	loop := []byte{0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0xc0, 12, 0, 1, 0, 1} // a name that points to itself
	require.EqualValues(t, dns.RcodeFormatError, send(loop)[3]&0xf)
	update := []byte{0, 7, 5 << 3, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	require.EqualValues(t, dns.RcodeNotImplemented, send(update)[3]&0xf)

	m := new(dns.Msg)
	m.SetQuestion("web.svc.nekoq.", dns.TypeA)
	m.SetEdns0(1232, true)
	m.IsEdns0().SetVersion(1)
	answer, _, err := (&dns.Client{Timeout: wait.Timeout}).Exchange(m, d.Addr().String())
	require.NoError(t, err)
	require.Equal(t, dns.RcodeBadVers, answer.Rcode)

	// A TCP client that announces an oversized query is disconnected.
	c, err := net.Dial("tcp", d.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Write([]byte{0xff, 0xff, 0, 0})
	require.NoError(t, err)
	_ = c.SetReadDeadline(time.Now().Add(wait.Timeout))
	_, err = c.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotErrorIs(t, err, context.DeadlineExceeded)
}

func TestForeignNamesAreForwarded(t *testing.T) {
	upstreams := &book{}
	upstreams.set("default", "mail", instance("m", 25, "10.5.0.1"))
	other := open(t, upstreams, func(c *Config) { c.Domain, c.ConsulDomain = "example.org", "" })
	d := open(t, &book{}, func(c *Config) { c.Forward = []string{ports.Addr(t), other.Addr().String()} })
	for _, size := range []uint16{1232, 0} {
		require.Equal(t, "A 10.5.0.1", formatResponse(ask(t, d, "mail.svc.example.org.", dns.TypeA, size)))
		require.Equal(t, "REFUSED", formatResponse(ask(t, d, "mail.svc.example.com.", dns.TypeA, size)))
	}
}

// FuzzQuestion checks that every message gets a valid response within the client's size limit.
func FuzzQuestion(f *testing.F) {
	find := &book{}
	find.set("default", "web", instance("a", 80, "10.0.0.1", "fd00::1"), instance("b", 80, "10.0.0.2"))
	a := newResponder(DefaultConfig(), "dc1", find, nil, clock.System())
	for _, name := range []string{"web.svc.nekoq.", "blue.web.service.consul.", "1.0.0.10.in-addr.arpa.", `a\.b\255.svc.nekoq.`, ".", "0a000001.addr.nekoq."} {
		for _, kind := range []uint16{dns.TypeA, dns.TypeSRV, dns.TypeANY} {
			m := new(dns.Msg)
			m.SetQuestion(name, kind)
			m.SetEdns0(600, true)
			raw, err := m.Pack()
			require.NoError(f, err)
			f.Add(raw, kind == dns.TypeA)
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte, tcp bool) {
		req := new(dns.Msg)
		if req.Unpack(raw) != nil {
			return // the library handles this message itself
		}
		out, ours := a.appendResponse(t.Context(), nil, req, tcp)
		if !ours {
			return
		}
		// The fast path must return the same response.
		if quick := a.appendCached(nil, raw); len(quick) > 0 && !tcp {
			require.Equal(t, out, quick)
		}
		answer := new(dns.Msg)
		require.NoError(t, answer.Unpack(out))
		require.Equal(t, req.Id, answer.Id)
		if len(req.Question) == 1 && answer.Rcode == dns.RcodeSuccess {
			require.LessOrEqual(t, len(out), a.maxResponseBytes(req, tcp))
			require.Equal(t, req.Question[0].Name, answer.Question[0].Name)
		}
	})
}

// BenchmarkServers measures a query for ten SRV records with their addresses, without the network.
func BenchmarkServers(b *testing.B) {
	find := &book{}
	var all []api.Instance
	for i := range 10 {
		all = append(all, instance(fmt.Sprint(i), 8080, fmt.Sprintf("10.0.0.%d", i+1)))
	}
	find.set("default", "web", all...)
	a := newResponder(DefaultConfig(), "dc1", find, nil, clock.System())
	req := new(dns.Msg)
	req.SetQuestion("web.svc.nekoq.", dns.TypeSRV)
	req.SetEdns0(4096, false)

	b.Run("kept", func(b *testing.B) {
		b.ReportAllocs()
		var out []byte
		for range b.N {
			out, _ = a.appendResponse(b.Context(), out[:0], req, false)
		}
	})
	raw, err := req.Pack()
	require.NoError(b, err)
	b.Run("kept, from the packet", func(b *testing.B) {
		b.ReportAllocs()
		var out []byte
		for range b.N {
			if out = a.appendCached(out[:0], raw); len(out) == 0 {
				b.Fatal("not kept")
			}
		}
	})
	b.Run("packed by the library", func(b *testing.B) {
		b.ReportAllocs()
		out, _ := a.appendResponse(b.Context(), nil, req, false)
		ready := new(dns.Msg)
		if err := ready.Unpack(out); err != nil {
			b.Fatal(err)
		}
		for range b.N {
			m := new(dns.Msg)
			m.SetReply(req)
			m.Compress, m.Answer, m.Extra = true, ready.Answer, ready.Extra
			if _, err := m.Pack(); err != nil {
				b.Fatal(err)
			}
		}
	})
}
