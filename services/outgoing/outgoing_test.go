package outgoing

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestNetworks(t *testing.T) {
	strict := New(Config{Deny: []string{"10.0.0.0/8", "127.0.0.1"}, Allow: []string{"10.1.0.0/16"}})
	listed := New(Config{Deny: []string{"0.0.0.0/0", "::/0"}, Allow: []string{"192.168.7.0/24"}})
	for address, want := range map[string]string{ // open to a nil guard, strict, listed
		"93.184.216.34":            "yes yes no",
		"10.2.0.1":                 "yes no no",
		"10.1.0.1":                 "yes yes no",
		"::ffff:10.2.0.1":          "yes no no",
		"64:ff9b::a02:1":           "yes no no",
		"2002:a02:1::1":            "yes no no",
		"::10.2.0.1":               "yes no no",
		"192.168.7.9":              "yes yes yes",
		"127.0.0.1":                "yes no no",
		"0.0.0.0":                  "yes no no",
		"::1":                      "yes yes no",
		"169.254.169.254":          "no no no",
		"::ffff:169.254.169.254":   "no no no",
		"64:ff9b::169.254.169.254": "no no no",
		"fe80::1%eth0":             "no no no",
		"fd00:ec2::254":            "no no no",
		"fd00:1::1":                "yes yes no",
	} {
		got := []string{}
		for _, g := range []*Guard{nil, strict, listed} {
			err := g.Check(netip.MustParseAddr(address))
			require.True(t, err == nil || errs.Has(err, errs.Forbidden), "%v", err)
			got = append(got, map[bool]string{true: "yes", false: "no"}[err == nil])
		}
		require.Equal(t, want, strings.Join(got, " "), address)
	}

	require.Empty(t, Config{Deny: []string{"10.0.0.0/8", "::1"}}.Validate())
	require.Len(t, Config{Deny: []string{"10.0.0.0"}, Allow: []string{"10.0.0.0/33", "shop"}}.Validate(), 2)
}

// Redirects, DNS rebinding and IPv4 addresses embedded in IPv6 are rejected at dial time (compare MLflow
// issue 24179).
func TestRedirectsAndRebindingCannotBypassRules(t *testing.T) {
	var asked atomic.Int64
	far := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if r.URL.Path == "/redirect" {
			http.Redirect(w, r, "http://169.254.169.254/latest/meta-data/", http.StatusFound)
		}
	}))
	t.Cleanup(far.Close)
	_, port, err := net.SplitHostPort(far.Listener.Addr().String())
	require.NoError(t, err)

	guard := New(Config{Deny: []string{"10.0.0.0/8"}})
	guard.resolver = rebinding(t)
	client := http.Client{Transport: guard.Transport(&http.Transport{DisableKeepAlives: true})}
	get := func(url string) error {
		res, err := client.Get(url)
		if err == nil {
			res.Body.Close()
		}
		return err
	}

	require.NoError(t, get("http://rebind.test:"+port+"/"))
	require.EqualValues(t, 1, asked.Load())
	for _, url := range []string{"http://rebind.test:" + port + "/", far.URL + "/redirect", "http://[::ffff:10.0.0.1]/", "http://[::ffff:a9fe:a9fe]/"} {
		err := get(url)
		require.True(t, errs.Has(err, errs.Forbidden), "%s: %v", url, err)
	}
	require.EqualValues(t, 2, asked.Load(), "the redirect was answered, and nothing else was asked")
}

// rebinding is a resolver to whom a name is 127.0.0.1 at first, and then a metadata service.
func rebinding(t *testing.T) *net.Resolver {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	var questions atomic.Int64
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		answer := new(dns.Msg)
		answer.SetReply(q)
		if q.Question[0].Qtype == dns.TypeA {
			to := "169.254.169.254"
			if questions.Add(1) == 1 {
				to = "127.0.0.1"
			}
			record, _ := dns.NewRR(q.Question[0].Name + " 0 IN A " + to)
			answer.Answer = append(answer.Answer, record)
		}
		_ = w.WriteMsg(answer)
	})}
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })

	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
}
