package binary_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/pki"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// offlineCA is a CA whose key no node has, so certificates must be signed manually.
type offlineCA struct {
	t           *testing.T
	cert, key   string // files
	certificate *x509.Certificate
}

func newOfflineCA(t *testing.T, company *tlstest.Authority) *offlineCA {
	cert, key := company.Intermediate()
	parsed, err := pki.DecodeCertificates(cert)
	require.NoError(t, err)
	return &offlineCA{t, tlstest.File(t, cert), tlstest.File(t, key), parsed[0]}
}

// The two signing procedures of docs/run/tls.md.
const (
	signWithNekoq   = `$NEKOQ cluster csr | $NEKOQ cluster sign - --ca-cert $CERT --ca-key $KEY --ttl 72h | $NEKOQ cluster install -`
	signWithOpenSSL = `for part in node doors; do
		$NEKOQ cluster csr --only $part | openssl x509 -req -CA $CERT -CAkey $KEY -days 30 -copy_extensions copy
	done | $NEKOQ cluster install -`
)

func (o *offlineCA) certify(n *process.Nekoq, script string) {
	cmd := exec.CommandContext(o.t.Context(), "sh", "-c", script)
	cmd.Env = []string{"NEKOQ=" + bin, "NEKOQ_NODE__DATA_DIR=" + n.Dir, "CERT=" + o.cert, "KEY=" + o.key}
	out, err := cmd.CombinedOutput()
	require.NoError(o.t, err, "%s", out)
}

// runAsRoot runs a CLI command against n, trusting the company's root CA, and returns its output.
func (c *cluster) runAsRoot(n *process.Nekoq, args ...string) string {
	cmd := exec.CommandContext(c.T.Context(), bin, args...)
	cmd.Env = []string{"NEKOQ_ENDPOINTS=" + n.Native, "NEKOQ_TOKEN=" + n.Token, "NEKOQ_CA=" + c.CA.RootFile, "NEKOQ_TIMEOUT=" + wait.Timeout.String()}
	out, _ := cmd.CombinedOutput() // callers check the output instead
	return string(out)
}

// awaitOutput repeats runAsRoot until it prints want.
func (c *cluster) awaitOutput(n *process.Nekoq, want string, args ...string) {
	c.T.Helper()
	wait.NoError(c.T, "the command prints the text", func() error {
		if out := c.runAsRoot(n, args...); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// awaitServerCertsSignedBy waits until all nodes present a certificate signed by the given CA. Every
// handshake until then must succeed.
func (c *cluster) awaitServerCertsSignedBy(authority *x509.Certificate) {
	c.T.Helper()
	for _, n := range c.Nodes {
		wait.NoError(c.T, "the CA has signed the certificate", func() error {
			conn, err := tls.Dial("tcp", n.HTTP, n.TLS)
			require.NoError(c.T, err)
			defer conn.Close()
			return conn.ConnectionState().PeerCertificates[0].CheckSignatureFrom(authority)
		})
	}
}

func TestOfflineCASigningAndRotation(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 3, process.StableLeader()...)
	company := tlstest.New(t, time.Now())
	first := newOfflineCA(t, company)
	c.CA = harness.ExternalCA{
		RootFile:  tlstest.File(t, company.PEM()),
		InitFlags: []string{"--ca-cert", first.cert, "--sign-by-hand"},
		Certify:   func(n *process.Nekoq) { first.certify(n, signWithNekoq) },
	}
	c.Start()

	follower := c.Follower()
	c.awaitOutput(follower, "nekoq cluster csr", "cluster", "attention")

	// The rotation to a second CA is never completed. That must not block a restart, a key rotation, or a
	// rotation to a third CA.
	rotate := func(to *offlineCA) {
		c.awaitOutput(follower, "install the certificates of each node", "cluster", "ca", "rotate", "--sign-by-hand", "--ca-cert", to.cert, "--after", "1ms")
	}
	rotate(newOfflineCA(t, company))
	follower.Kill()
	c.Restart(follower)
	require.Contains(t, c.runAsRoot(follower, "cluster", "invite"), "install those certificates first")
	require.Contains(t, c.runAsRoot(follower, "cluster", "key", "rotate"), "offline key")
	third := newOfflineCA(t, company)
	rotate(third)

	for _, n := range c.Nodes {
		third.certify(n, signWithOpenSSL)
	}
	c.awaitServerCertsSignedBy(third.certificate)
	c.awaitOutput(follower, "cluster join", "cluster", "invite")
	c.RestartAll()

	// Rotate back to a CA whose key the nodes hold.
	inside := newOfflineCA(t, company)
	c.awaitOutput(follower, ", signing", "cluster", "ca", "rotate", "--ca-cert", inside.cert, "--ca-key", inside.key, "--after", "1ms")
	c.awaitServerCertsSignedBy(inside.certificate)
	c.awaitOutput(follower, "revision", "kv", "put", "a", "b")
}
