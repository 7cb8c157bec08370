package trust

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/pki"
	"nekoq/services/seal"
	"nekoq/services/testkit/fakeclock"
)

// handNode is the first node of a cluster whose authority signs by hand.
type handNode struct {
	*Applicant
	t     *testing.T
	token pki.JoinToken
}

func newSigner(t *testing.T, change ...func(*x509.Certificate)) *pki.Authority {
	cert, key := tlstest.New(t, time.Now()).Intermediate(change...)
	signer, err := pki.ReadSigner(cert, key, time.Now())
	require.NoError(t, err)
	return signer
}

func foundByHand(t *testing.T, signer *pki.Authority) *handNode {
	public, err := OutsideAuthority(string(pki.EncodeCertificates(signer.Chain...)), time.Now())
	require.NoError(t, err)
	founder := Founder{DataDir: t.TempDir(), NodeID: "n1", Address: "db1:9311", Others: []string{"n2"}, Now: time.Now(), Authority: public}
	_, invited, err := founder.Found()
	require.NoError(t, err)

	n := &handNode{t: t}
	n.token, err = pki.ParseJoinToken(invited[0].Token)
	require.NoError(t, err)
	n.Applicant, err = OpenApplicant(founder.DataDir, "n1", fakeclock.New(time.Now()))
	require.NoError(t, err)
	return n
}

// sign returns the node and listener certificates as PEM.
func (n *handNode) sign(signer *pki.Authority, life time.Duration) (node, doors []byte) {
	forNode, err := n.RequestNode()
	require.NoError(n.t, err)
	forDoors, err := n.RequestDoors([]string{"db1.example.com"})
	require.NoError(n.t, err)

	signed, err := signer.SignRequests(slices.Concat(forNode, forDoors), life, time.Now().Add(-time.Minute))
	require.NoError(n.t, err)
	return pki.EncodeCertificates(signed[0]), pki.EncodeCertificates(signed[1])
}

func (n *handNode) install(node, doors []byte) error {
	_, err := n.Install(slices.Concat(doors, node), "db1.example.com")
	return err
}

func (n *handNode) start(now time.Time) (*Keeper, error) {
	k, err := Open(Deps{NodeID: "n1", Folder: n.keeper.deps.Folder, Keys: seal.NewKeyring(), Clock: fakeclock.New(now), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(n.t, err)
	return k, k.Begin(n.keeper.holder.Incarnation, 0)
}

func TestUnusableCertificatesAreNotInstalled(t *testing.T) {
	signer := newSigner(t)
	n := foundByHand(t, signer)
	node, doors := n.sign(signer, time.Hour)
	foreignNode, foreignDoors := n.sign(newSigner(t), time.Hour)

	require.ErrorContains(t, n.install(nil, nil), "no PEM certificate")
	require.ErrorContains(t, n.install(node, nil), "listener certificate is missing")
	require.ErrorContains(t, n.install(foreignNode, doors), "must be signed by the CA")
	require.ErrorContains(t, n.install(node, foreignDoors), "unknown authority")
	require.ErrorContains(t, n.install(n.sign(signer, time.Second)), "renew the certificate")
	require.ErrorContains(t, n.install(foundByHand(t, signer).sign(signer, time.Hour)), "for the key of node n1")
	_, err := n.Install(slices.Concat(node, doors), "db2.example.com")
	require.ErrorContains(t, err, "not db2.example.com")

	_, err = n.start(time.Now())
	require.ErrorContains(t, err, "nekoq cluster csr")
}

func TestManualCertificateRenewal(t *testing.T) {
	signer := newSigner(t, func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.com"} })
	n := foundByHand(t, signer)
	require.NoError(t, n.install(n.sign(signer, time.Hour)))
	k, err := n.start(time.Now().AddDate(1, 0, 0))
	require.NoError(t, err, "a member starts with a certificate that has ended")

	require.Equal(t, []string{"db1.example.com"}, n.InstalledNames())

	// A node that runs takes the next ones, which end with their authority.
	require.NoError(t, n.install(n.sign(signer, pki.AuthorityLife)))
	require.NoError(t, k.Renew())
	doors, err := k.IssueDoor(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, signer.Certificate.NotAfter, doors.Leaf.NotAfter)

	// It keeps them when their file is damaged.
	require.NoError(t, os.WriteFile(filepath.Join(k.deps.Folder, signedFile), []byte("half"), 0o600))
	require.ErrorContains(t, k.Renew(), signedFile)
	require.Equal(t, signer.Certificate.NotAfter, k.Ends())

	// Other tools use unordered serial numbers, which must not look like a stale data directory.
	h := k.current.Load()
	peer, err := h.verifyPeer(tls.ConnectionState{PeerCertificates: []*x509.Certificate{h.nodeCert.Leaf}}, "n1")
	require.NoError(t, err)
	require.Zero(t, peer.Number)
}

func TestManualSigningIsOnlyForNodesAndListeners(t *testing.T) {
	signer := newSigner(t, func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.com"} })
	key, err := pki.NewKey()
	require.NoError(t, err)

	for role, want := range map[pki.Role]string{pki.User: "not for a node", pki.Door: "--names"} {
		request, err := pki.EncodeRequest(key, pki.Order{Holder: pki.Holder{Cluster: "c1", Role: role, Name: "root"}, Names: []string{"localhost"}})
		require.NoError(t, err)
		_, err = signer.SignRequests(request, time.Hour, time.Now())
		require.ErrorContains(t, err, want)
	}
}

// A new node does not send its token to another cluster with the same CA.
func TestJoinTokenIsBoundToItsCluster(t *testing.T) {
	signer := newSigner(t)
	ours, theirs := foundByHand(t, signer), foundByHand(t, signer)
	joiner := Joiner{Token: ours.token, Now: time.Now}
	check := func(member *handNode) error {
		node, _ := member.sign(signer, time.Hour)
		shown, err := pki.DecodeCertificates(node)
		require.NoError(t, err)
		return joiner.verifyMember(tls.ConnectionState{PeerCertificates: append(shown, signer.Certificate)})
	}

	require.NoError(t, check(ours))
	require.ErrorContains(t, check(theirs), "not the cluster that issued the token")
}
