package server_test

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	naming "nekoq/naming/api"
	"nekoq/services/access/api"
	"nekoq/services/testkit/wait"
)

// Two addresses of this machine, in two networks.
const (
	office = "127.0.1.1"
	lobby  = "127.0.2.1"
)

func dialerAt(network, source string) *net.Dialer {
	if network == "udp" {
		return &net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(source)}}
	}
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
}

// Each network finds its own services, even if the listener has cached the response for another network.
func TestDNSHasViewsBySource(t *testing.T) {
	n := newDenyNode(t)
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "lookup", Rules: []string{
		"allow read service via dns from 127.0.1.0/24", "allow read service/default/web via dns from 127.0.2.0/24",
	}})
	at := naming.InstanceSpec{Addresses: []string{"10.0.0.7"}, Port: 80, Persistent: true}
	call(n, n.root, &naming.Register, &naming.RegisterRequest{Instances: []naming.Registration{{Service: "web", InstanceSpec: at}, {Service: "db", InstanceSpec: at}}})

	ask := func(network, source, name string, kind uint16) *dns.Msg {
		c := dns.Client{Net: network, Dialer: dialerAt(network, source), Timeout: wait.Timeout}
		answer, _, err := c.ExchangeContext(t.Context(), new(dns.Msg).SetQuestion(name, kind), n.DNSAddr().String())
		require.NoError(t, err)
		return answer
	}
	for _, network := range []string{"udp", "tcp"} {
		for name, kind := range map[string]uint16{"db.svc.nekoq.": dns.TypeA, "7.0.0.10.in-addr.arpa.": dns.TypePTR} {
			require.Equal(t, dns.RcodeRefused, ask(network, lobby, name, kind).Rcode, name)
			require.NotEmpty(t, ask(network, office, name, kind).Answer, name)
			require.Equal(t, dns.RcodeRefused, ask(network, lobby, name, kind).Rcode, "%s, which is kept now", name)
		}
		require.NotEmpty(t, ask(network, lobby, "web.svc.nekoq.", dns.TypeA).Answer)
	}

	// The networks of the user anonymous count too.
	call(n, n.root, &api.SetUser, &api.SetUserRequest{User: "anonymous", Networks: &[]string{"!" + lobby}})
	require.Equal(t, dns.RcodeRefused, ask("udp", lobby, "web.svc.nekoq.", dns.TypeA).Rcode)
	require.NotEmpty(t, ask("udp", office, "web.svc.nekoq.", dns.TypeA).Answer)
}

// Rules with "from" apply on the etcd listener and its JSON gateway, whatever address a client claims.
func TestEtcdEnforcesSourceAddressRules(t *testing.T) {
	n := newDenyNode(t)
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "not-a", Rules: []string{"allow * key from 127.0.0.0/8", "deny * key from " + lobby}})
	token := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "mallory"}).Text

	for source, want := range map[string]struct {
		err    error
		status int
	}{office: {nil, 200}, lobby: {rpctypes.ErrPermissionDenied, 403}} {
		dial := dialerAt("tcp", source).DialContext
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{n.EtcdAddr().String()}, Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) })},
		})
		require.NoError(t, err)
		defer c.Close()

		// The second put is also authorized when it is applied, because its lease has a key.
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", token, "nekoq-client", office+":1")
		lease, err := c.Grant(ctx, 600)
		require.NoError(t, err)
		require.Equal(t, want.err, second(c.Put(ctx, "a", "v", clientv3.WithLease(lease.ID))), source)
		require.Equal(t, want.err, second(c.Put(ctx, "b", "v", clientv3.WithLease(lease.ID))), source)
		require.Equal(t, want.err, second(c.Get(ctx, "a")), source)

		req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+n.EtcdAddr().String()+"/v3/kv/range", strings.NewReader(`{"key":"YQ=="}`))
		require.NoError(t, err)
		req.Header.Set("Authorization", token)
		req.Header.Set("Grpc-Metadata-Nekoq-Client", office+":1")
		res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, want.status, res.StatusCode, source)
	}
}
