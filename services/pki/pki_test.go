package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var now = time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)

func authority(t *testing.T, cluster string) *Authority {
	a, err := NewAuthority(cluster, now)
	require.NoError(t, err)
	return a
}

func (a *Authority) make(t *testing.T, o Order) *x509.Certificate {
	key, err := NewKey()
	require.NoError(t, err)
	request, err := NewRequest(key)
	require.NoError(t, err)
	asked, err := ReadRequest(request)
	require.NoError(t, err)
	c, err := a.Sign(asked, o, now)
	require.NoError(t, err)
	pin, err := PinOfKey(&key.PublicKey)
	require.NoError(t, err)
	require.Equal(t, pin, PinOf(c))
	return c
}

// CheckNode accepts only node certificates of this cluster, regardless of their dates.
func TestCheckNode(t *testing.T) {
	a, next, other := authority(t, "c1"), authority(t, "c1"), authority(t, "c1")
	trusted := Bundle{a.Certificate, next.Certificate}
	n1 := Holder{Cluster: "c1", Role: Node, Name: "n1", Incarnation: "0a", Joined: 7}

	for _, signer := range []*Authority{a, next} {
		c := signer.make(t, Order{Holder: n1, Number: 12, Life: -time.Hour}) // it has ended
		got, err := trusted.CheckNode("c1", c)
		require.NoError(t, err)
		require.Equal(t, n1, got)
		require.Equal(t, uint64(12), NumberOf(c))
		require.Equal(t, []string{"n1.node.nekoq"}, c.DNSNames)
		require.Equal(t, now.Add(-24*time.Hour), c.NotBefore)
	}

	for _, bad := range []struct {
		by  *Authority
		who Holder
		why string
	}{
		{a, Holder{Cluster: "c1", Role: User, Name: "n1"}, "user n1 is not a node"},
		{a, Holder{Cluster: "c1", Role: Door, Name: "n1"}, "door n1 is not a node"},
		{a, Holder{Cluster: "c2", Role: Node, Name: "n1", Incarnation: "0a"}, "belongs to cluster c2"},
		{other, n1, "not signed by a CA that this cluster trusts"},
	} {
		_, err := trusted.CheckNode("c1", bad.by.make(t, Order{Holder: bad.who}))
		require.ErrorContains(t, err, bad.why)
	}
	_, err := trusted.CheckNode("c1", a.Certificate)
	require.ErrorContains(t, err, "it has no nekoq:// URI")
}

// Listener certificates pass a TLS client's checks of names, addresses, dates and the chain.
func TestListenerCertificatesPassClientVerification(t *testing.T) {
	a := authority(t, "c1")
	names := []string{"db.example.com", "localhost", "127.0.0.1", "::1", "", "0.0.0.0", "a..b", "localhost", "127.0.0.1"}
	c := a.make(t, Order{Holder: Holder{Cluster: "c1", Role: Door, Name: "n1"}, Names: names})
	require.Len(t, c.DNSNames, 2)
	require.Len(t, c.IPAddresses, 2)

	check := func(name string, at time.Time, use x509.ExtKeyUsage) error {
		_, err := c.Verify(x509.VerifyOptions{DNSName: name, Roots: Bundle{a.Certificate}.Pool(), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{use}})
		return err
	}
	for _, name := range []string{"db.example.com", "localhost", "127.0.0.1", "::1"} {
		require.NoError(t, check(name, now, x509.ExtKeyUsageServerAuth), name)
	}
	require.Error(t, check("evil.example.com", now, x509.ExtKeyUsageServerAuth))
	require.Error(t, check("localhost", now.Add(Life+time.Hour), x509.ExtKeyUsageServerAuth))
	require.Error(t, check("localhost", now, x509.ExtKeyUsageClientAuth))
}

func TestAuthorityRoundTrip(t *testing.T) {
	a, other := authority(t, "c1"), authority(t, "c1")
	key, err := a.Key()
	require.NoError(t, err)
	kept, err := DecodeCertificates(EncodeCertificates(a.Certificate, other.Certificate))
	require.NoError(t, err)
	require.Len(t, kept, 2)
	require.Equal(t, other.Certificate, Bundle(kept).ByPin(other.Pin()))

	again, err := OpenAuthority(kept[0], key)
	require.NoError(t, err)
	_, err = Bundle{a.Certificate}.CheckNode("c1", again.make(t, Order{Holder: Holder{Cluster: "c1", Role: Node, Name: "n1", Incarnation: "0a"}}))
	require.NoError(t, err)
	_, err = OpenAuthority(kept[1], key)
	require.ErrorContains(t, err, "does not match the CA certificate")
	_, err = ReadRequest([]byte("no request"))
	require.Error(t, err)
}

// Valid node and user names survive encoding unchanged.
func TestHolderRoundTrip(t *testing.T) {
	a := authority(t, "c1")
	key, err := NewKey()
	require.NoError(t, err)
	rapid.Check(t, func(r *rapid.T) {
		want := Holder{Cluster: "51efb63ef52a0715ac6ebce662334458", Role: User, Name: rapid.StringN(1, 40, 1024).Draw(r, "name")}
		if rapid.Bool().Draw(r, "node") {
			want.Role, want.Name = Node, rapid.StringMatching(`[a-z0-9][a-z0-9._-]{0,62}`).Draw(r, "id")
			want.Incarnation, want.Joined = "00ff", rapid.Uint64().Draw(r, "joined")
		}
		c, err := a.Sign(&key.PublicKey, Order{Holder: want}, now)
		require.NoError(r, err)
		got, err := HolderOf(c)
		require.NoError(r, err)
		require.Equal(r, want, got)
	})
}

func TestJoinTokens(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		address := rapid.Custom(func(r *rapid.T) string {
			host := rapid.SampledFrom([]string{"10.0.0.1", "fd00::1", "db1.example.com", "n1"}).Draw(r, "host")
			return net.JoinHostPort(host, fmt.Sprint(rapid.Uint16().Draw(r, "port")))
		})
		want := NewJoinToken(Pin(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(r, "pin")), rapid.SliceOfN(address, 1, 3).Draw(r, "addresses")...)
		text, err := want.Format()
		require.NoError(r, err)
		require.NotContains(r, fmt.Sprintf("%v %+v %#v %s", want, want, want, want), fmt.Sprintf("%x", want.Secret))

		// Terminals break long lines.
		got, err := ParseJoinToken(" " + text[:40] + "\n  " + text[40:] + "\r\n")
		require.NoError(r, err)
		require.Equal(r, want, got)

		// Half a paste and a slip of the hand are called that.
		at := rapid.IntRange(len(TokenPrefix), len(text)-1).Draw(r, "at")
		_, err = ParseJoinToken(text[:at])
		require.ErrorContains(r, err, "is incomplete or damaged")
		wrong := []byte(text)
		wrong[at]++
		if at < len(text)-1 { // the last character has bits that mean nothing
			_, err = ParseJoinToken(string(wrong))
			require.ErrorContains(r, err, "is incomplete or damaged")
		}
	})

	token, err := NewJoinToken(Pin{}, "10.0.0.1:9311", "10.0.0.2:9311", "10.0.0.3:9311").Format()
	require.NoError(t, err)
	require.Less(t, len(token), 120)
	_, err = ParseJoinToken(strings.TrimPrefix(token, TokenPrefix))
	require.ErrorContains(t, err, "starts with nqj1.")
	for _, bad := range [][]string{nil, {"a:1", "b:1", "c:1", "d:1"}, {"a"}, {":1"}, {"a:http"}} {
		_, err := NewJoinToken(Pin{}, bad...).Format()
		require.Error(t, err, "%q", bad)
	}
}
