package peer

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// founded is a secure cluster: a first node, and the tokens for the others.
type founded struct {
	*group
	n1      *fakeNode
	invited []trust.Invited
	change  func(*Config)
}

func found(t *testing.T, change func(*Config), others ...string) *founded {
	f := &founded{group: newGroup(t), change: change}
	ln, dir := listener(t), t.TempDir()
	founder := trust.Founder{DataDir: dir, NodeID: "n1", Address: ln.Addr().String(), Others: others, Now: time.Now()}
	_, invited, err := founder.Found()
	require.NoError(t, err)
	_, _, err = founder.Found()
	require.ErrorContains(t, err, "already belongs to a node")
	f.invited = invited

	cfg := testConfig()
	cfg.Peers = []string{"n1=" + ln.Addr().String()}
	if change != nil {
		change(&cfg)
	}
	f.n1 = f.start(setup{id: "n1", dir: dir, ln: ln, cfg: cfg})
	f.n1.waitMembers(1)
	return f
}

func joiner(t *testing.T, token string, ln net.Listener) *trust.Joiner {
	parsed, err := pki.ParseJoinToken(token)
	require.NoError(t, err)
	host, port, err := net.SplitHostPort(ln.Addr().String())
	require.NoError(t, err)
	return &trust.Joiner{DataDir: t.TempDir(), Token: parsed, Host: host, Port: port, Software: "test", Now: time.Now}
}

// join brings a node in and starts it.
func (f *founded) join(t *testing.T, token string) *fakeNode {
	ln := listener(t)
	j := joiner(t, token, ln)
	grant, _, err := j.Join(t.Context())
	require.NoError(t, err)
	require.NoError(t, j.Keep(grant))
	cfg := testConfig()
	if f.change != nil {
		f.change(&cfg)
	}
	return f.start(setup{id: grant.Node, dir: j.DataDir, ln: ln, cfg: cfg})
}

func (f *founded) invite(t *testing.T, id string) string {
	i, err := f.n1.svc.Invite(t.Context(), api.InviteRequest{ID: id})
	require.NoError(t, err)
	return i.Token
}

// authority decrypts the cluster's CA, as anyone with a node's data directory can.
func (n *fakeNode) authority(t *testing.T) *pki.Authority {
	k := n.svc.trust
	a := k.Trust().Authorities[0]
	key, err := k.Keys().Open("authority/"+k.ClusterID(), a.Key)
	require.NoError(t, err)
	out, err := pki.OpenAuthority(k.Bundle()[0], key)
	require.NoError(t, err)
	return out
}

// A secure cluster grows to three voters over TCP, and rejects all unauthorized connections.
func TestSecureCluster(t *testing.T) {
	f := found(t, func(c *Config) { c.MaxStrangers = 8 }, "n2", "n3")
	n1 := f.n1
	n2 := f.join(t, f.invited[0].Token)
	require.Equal(t, "n2", n2.id)

	// Two voters are worse than one: n2 waits for n3.
	eventually(t, func() string {
		if n := find(t, n1.status(t), "n2"); n.Role != "joining" || !strings.Contains(n.Reason, "becomes a voter together with the next node") || !n.Alive {
			return fmt.Sprintf("%+v", n)
		}
		return ""
	})
	n3 := f.join(t, f.invited[1].Token)
	for _, n := range []*fakeNode{n1, n2, n3} {
		n.waitMembers(3)
		for _, id := range []string{"n1", "n2", "n3"} {
			eventually(t, func() string { return notYet(find(t, n.status(t), id), "voter") })
		}
	}
	_, err := n2.svc.Call(t.Context(), "n3", methodEcho, []byte("hello"))
	require.NoError(t, err)
	eventually(t, func() string { return map[bool]string{true: "still begins"}[n1.svc.roster.refresh().Trust.First > 0] })

	t.Run("non-members", func(t *testing.T) { nonMembersAreRejected(t, n1) })
	t.Run("tokens", func(t *testing.T) { tokensWorkOnce(t, f) })
	t.Run("silent callers", func(t *testing.T) { idleConnsDoNotBlockNodes(t, n1, n2) })
	t.Run("older folder", func(t *testing.T) { staleDataDirIsRejected(t, f, n3) })
	t.Run("removed", func(t *testing.T) {
		route, err := dialRoute(t, n2, n1)
		require.NoError(t, err)
		_, err = n1.svc.Remove(t.Context(), api.RemoveRequest{ID: "n2"})
		require.NoError(t, err)
		_, err = route.Read(make([]byte, 1))
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "its route stays open")
		_, err = dialRoute(t, n2, n1)
		require.ErrorContains(t, err, "was removed")
		n2.stop()
		back := f.start(setup{id: "n2", dir: n2.dir, ln: listener(t), cfg: testConfig()})
		eventually(t, func() string {
			if err := back.svc.Ready(t.Context()); err == nil || !errs.Has(err, errs.Unavailable) {
				return fmt.Sprint(err)
			}
			return map[bool]string{true: "not told yet"}[back.svc.roster.removedReason.Load() == nil]
		})
		_, err = back.svc.DialRaft(t.Context(), "n1")
		require.Error(t, err)
	})
}

// dialRoute connects two nodes as their NATS listeners do, and returns the result on the accepting side.
func dialRoute(t *testing.T, from, to *fakeNode) (net.Conn, error) {
	ln := listener(t)
	defer ln.Close()
	c, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	there, err := ln.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { there.Close() })
	for _, end := range []net.Conn{c, there} {
		require.NoError(t, end.SetDeadline(time.Now().Add(wait.Timeout)))
	}

	refusal := make(chan error, 1)
	go func() { refusal <- tls.Server(there, to.svc.RouteTLS()).Handshake() }()
	cfg := from.svc.RouteTLS()
	cfg.VerifyConnection = nil // a removed node's own checks protect nothing
	dialled := tls.Client(c, cfg)
	_ = dialled.Handshake()
	return dialled, <-refusal
}

// nonMembersAreRejected checks that a client that is not a node of this cluster gets no response, whatever it claims.
func nonMembersAreRejected(t *testing.T, n *fakeNode) {
	own, err := pki.NewAuthority(n.svc.ClusterID(), time.Now())
	require.NoError(t, err)
	node := pki.Holder{Cluster: n.svc.ClusterID(), Role: pki.Node, Name: "n2", Incarnation: n.svc.roster.current().Members["n2"].Incarnation.String()}
	user, other := node, node
	user.Role, other.Cluster = pki.User, "0123456789abcdef0123456789abcdef"

	for name, c := range map[string]struct {
		by  *pki.Authority
		who pki.Holder
	}{
		"a user's certificate": {n.authority(t), user}, "of another cluster": {n.authority(t), other}, "signed by another authority": {own, node},
	} {
		key, err := pki.NewKey()
		require.NoError(t, err)
		cert, err := c.by.Sign(&key.PublicKey, pki.Order{Holder: c.who}, time.Now())
		require.NoError(t, err)
		hearsNothing(t, n, name, &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key})
	}
	hearsNothing(t, n, "no certificate", nil)

	// Without TLS, with the hello of a member.
	c, err := net.Dial("tcp", n.addr)
	require.NoError(t, err)
	defer c.Close()
	hello := handshake.Hello{Protocol: handshake.Protocol, ClusterID: n.svc.ClusterID(), NodeID: "n2", Incarnation: n.svc.roster.current().Members["n2"].Incarnation}
	_, err = handshake.Dial(t.Context(), c, handshake.Calls, hello, func(handshake.Kind, handshake.Hello) handshake.Verdict { return handshake.Verdict{} }, wait.Timeout)
	require.Error(t, err)

	// An attacker with a stolen data directory issues a certificate for an unknown member.
	key, err := pki.NewKey()
	require.NoError(t, err)
	newer := node
	newer.Name, newer.Joined = "n9", 1<<62
	cert, err := n.authority(t).Sign(&key.PublicKey, pki.Order{Holder: newer}, time.Now())
	require.NoError(t, err)
	made := &trust.Peer{Holder: newer, Key: pki.PinOf(cert), Number: 1}
	verdict := n.svc.handshakeCheck(made)(handshake.Calls, handshake.Hello{Protocol: handshake.Protocol, Version: SupportedVersion})
	require.Contains(t, verdict.Message, "node n9 is not a member")

	// A certificate of the right authority for another key than the member has.
	who := &trust.Peer{Holder: node}
	who.Key, err = pki.PinOfKey(&key.PublicKey)
	require.NoError(t, err)
	verdict = n.svc.handshakeCheck(who)(handshake.Calls, handshake.Hello{Protocol: handshake.Protocol, Version: SupportedVersion})
	require.Contains(t, verdict.Message, "a key that the cluster does not know")
}

func hearsNothing(t *testing.T, n *fakeNode, name string, cert *tls.Certificate) {
	cfg := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13} // an attacker does not verify the server
	if cert != nil {
		cfg.Certificates = []tls.Certificate{*cert}
	}
	raw, err := loopback.For(t).Dial(t.Context(), n.addr)
	require.NoError(t, err)
	c := tls.Client(raw, cfg)
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(wait.Timeout))
	got, err := io.ReadAll(c) // with TLS 1.3 the rejection arrives here
	require.Error(t, err, name)
	require.Empty(t, got, name)
}

// tokensWorkOnce checks that a token expires, and can be reused only by the same node, which may have
// lost the response.
func tokensWorkOnce(t *testing.T, f *founded) {
	ln := listener(t)
	token := f.invite(t, "")
	first := joiner(t, token, ln)
	grant, _, err := first.Join(t.Context())
	require.NoError(t, err)
	require.Equal(t, "n4", grant.Node)
	again, _, err := first.Join(t.Context())
	require.NoError(t, err, "the same key asks again")
	require.Equal(t, grant.Joined, again.Joined)

	thief := joiner(t, token, listener(t))
	_, _, err = thief.Join(t.Context())
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	require.ErrorContains(t, err, "was already used")
	_, err = f.n1.svc.Remove(t.Context(), api.RemoveRequest{ID: "n4"})
	require.NoError(t, err)

	// A new invitation ends the one before; a wrong secret says no more than one that is unknown.
	old := joiner(t, f.invite(t, "n5"), ln)
	replaced := joiner(t, f.invite(t, "n5"), ln)
	_, _, err = old.Join(t.Context())
	require.ErrorContains(t, err, "unknown join token")
	replaced.Token.Secret[0]++
	_, _, err = replaced.Join(t.Context())
	require.ErrorContains(t, err, "unknown join token")

	// Clocks: an hour is nothing, a month is said.
	replaced.Token.Secret[0]--
	replaced.Now = func() time.Time { return time.Now().Add(-30 * 24 * time.Hour) }
	_, _, err = replaced.Join(t.Context())
	require.ErrorContains(t, err, "this machine's clock shows")
	replaced.Now = func() time.Time { return time.Now().Add(-time.Hour) }
	_, _, err = replaced.Join(t.Context())
	require.NoError(t, err)
	_, err = f.n1.svc.Remove(t.Context(), api.RemoveRequest{ID: "n5"})
	require.NoError(t, err)

	// The token is for another cluster.
	replaced.Token.Authority[0]++
	_, _, err = replaced.Join(t.Context())
	require.Equal(t, errs.IdentityRefused, errs.CodeOf(err))

	_, err = f.n1.svc.Invite(t.Context(), api.InviteRequest{TTL: operation.Duration(time.Second)})
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
	ended := table.Invitation{Node: "n6", Expires: time.Now().Add(-time.Minute).UnixNano()}
	require.ErrorContains(t, ended.Check(pki.Pin{}, pki.Pin{}, time.Now().UnixNano()), "expired at")
}

// idleConnsDoNotBlockNodes: they have places of their own, and lose them to who comes after.
func idleConnsDoNotBlockNodes(t *testing.T, n, other *fakeNode) {
	for range 100 {
		c, err := net.Dial("tcp", n.addr)
		require.NoError(t, err)
		defer c.Close()
	}
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout)
		c, err := other.svc.DialRaft(ctx, n.id)
		cancel()
		require.NoError(t, err)
		require.NoError(t, c.Close())
	}
}

// staleDataDirIsRejected: a copy of the secrets from before a restart has a certificate with a lower number.
func staleDataDirIsRejected(t *testing.T, f *founded, n *fakeNode) {
	path := filepath.Join(n.dir, trust.Folder, "node.pem")
	old, err := os.ReadFile(path)
	require.NoError(t, err)
	was, err := pki.DecodeCertificates(old)
	require.NoError(t, err)

	n.stop()
	ln, err := loopback.For(t).Listen(n.addr)
	require.NoError(t, err)
	again := f.start(setup{id: n.id, dir: n.dir, ln: ln, cfg: testConfig()})
	again.waitMembers(3)
	now, err := os.ReadFile(path)
	require.NoError(t, err)
	is, err := pki.DecodeCertificates(now)
	require.NoError(t, err)
	require.Equal(t, pki.NumberOf(was[0])+1, pki.NumberOf(is[0]), "each start issues a new certificate")
	require.Equal(t, pki.PinOf(was[0]), pki.PinOf(is[0]))

	h := handshake.Hello{Key: pki.PinOf(was[0]), Number: pki.NumberOf(was[0])}
	var seen certNumbers
	at := time.Now()
	require.True(t, seen.observe(handshake.Hello{Key: h.Key, Number: h.Number + 1}, at))
	require.True(t, seen.observe(h, at.Add(time.Second)), "it may have been on its way")
	require.False(t, seen.observe(h, at.Add(time.Hour)))
}

// An insecure cluster is secured while calls continue, and then rotates its CA and its cluster key.
func TestInsecureClusterIsSecured(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, _ := g.three()
		calls, stop := make(chan error, 1), make(chan struct{})
		go func() {
			for {
				select {
				case <-stop:
					calls <- nil
					return
				default:
				}
				if _, err := nodes[0].svc.Call(context.Background(), "n2", methodEcho, []byte("x")); err != nil {
					calls <- err
					return
				}
			}
		}()

		change := func(what string, done func(api.Security) bool) {
			t.Helper()
			_, err := nodes[1].svc.ChangeSecurity(t.Context(), api.SecurityRequest{Change: what, KeepOld: operation.Duration(time.Nanosecond)})
			require.NoError(t, err)
			eventually(t, func() string {
				s, err := nodes[2].svc.Security(t.Context())
				require.NoError(t, err)
				if !done(s) || s.WaitsFor != "" {
					return fmt.Sprintf("%+v", s)
				}
				return ""
			})
		}
		_, err := nodes[0].svc.ChangeSecurity(t.Context(), api.SecurityRequest{Change: "key"})
		require.ErrorContains(t, err, "has no certificates yet")
		change("secure", func(s api.Security) bool { return s.Phase == "secure" })
		close(stop)
		require.NoError(t, <-calls, "no call was lost on the way")
		for _, n := range nodes {
			eventually(t, func() string { return map[bool]string{true: "connections without TLS"}[n.svc.plainConnections() > 0] })
		}
		hearsNothing(t, nodes[0], "no certificate", nil)

		key := nodes[0].svc.roster.current().Trust.Key
		change("key", func(s api.Security) bool { return s.Key != key })
		before, newest := nodes[0].svc.trust.Roots(), nodes[0].svc.roster.refresh().Trust.Key
		changed := nodes[0].svc.trust.Changed()
		change("authority", func(s api.Security) bool { return len(s.Authorities) == 1 && s.Authorities[0].Signs })
		<-changed
		require.False(t, before.Equal(nodes[0].svc.trust.Roots()))
		now := nodes[0].svc.roster.refresh().Trust
		require.Equal(t, newest, now.Key, "the old key does not come back")
		for _, n := range nodes {
			eventually(t, func() string {
				if got := trust.SealingKey(n.svc.trust.Keys()); got == key {
					return n.id + " still seals with the old key"
				}
				return ""
			})
			_, err := n.svc.Call(t.Context(), map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[n.id], methodEcho, []byte("x"))
			require.NoError(t, err)
		}
		require.True(t, nodes[0].svc.trust.Keys().IsNewest(now.Authorities[0].Key), "the new key seals the authority's")
		door, err := nodes[2].svc.trust.IssueDoor(t.Context(), []string{"localhost"})
		require.NoError(t, err)
		require.IsType(t, &ecdsa.PrivateKey{}, door.PrivateKey)
	})
}

// Nodes are promoted in pairs until a new cluster has its initial size.
func TestInitialNodesArePromotedInPairs(t *testing.T) {
	for _, c := range []struct {
		first, voters, ready int
		want                 bool
	}{
		{3, 1, 1, false},
		{3, 1, 2, true},
		{3, 2, 1, true},
		{3, 3, 1, true},
		{0, 1, 1, true},
		{5, 1, 3, true},
		{5, 2, 2, true},
		{5, 3, 1, false},
		{5, 3, 2, true},
		{1, 1, 1, true},
		{2, 1, 1, true},
		{4, 3, 1, true},
	} {
		require.Equal(t, c.want, mayPromote(c.first, c.voters, c.ready), "%+v", c)
	}
}
