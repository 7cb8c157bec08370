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
)

// outsideAuthority signs by hand. No node sees its key.
type outsideAuthority struct {
	t           *testing.T
	cert, key   string // files
	certificate *x509.Certificate
}

func newOutsideAuthority(t *testing.T, company *tlstest.Authority) *outsideAuthority {
	cert, key := company.Intermediate()
	parsed, err := pki.DecodeCertificates(cert)
	require.NoError(t, err)
	return &outsideAuthority{t, tlstest.File(t, cert), tlstest.File(t, key), parsed[0]}
}

// The two ways of docs/tls.md.
const (
	signWithNekoq   = `$NEKOQ cluster csr | $NEKOQ cluster sign - --ca-cert $CERT --ca-key $KEY --ttl 72h | $NEKOQ cluster install -`
	signWithOpenSSL = `for part in node doors; do
		$NEKOQ cluster csr --only $part | openssl x509 -req -CA $CERT -CAkey $KEY -days 30 -copy_extensions copy
	done | $NEKOQ cluster install -`
)

func (o *outsideAuthority) certify(n *process.Nekoq, script string) {
	cmd := exec.CommandContext(o.t.Context(), "sh", "-c", script)
	cmd.Env = []string{"NEKOQ=" + bin, "NEKOQ_NODE__DATA_DIR=" + n.Dir, "CERT=" + o.cert, "KEY=" + o.key}
	out, err := cmd.CombinedOutput()
	require.NoError(o.t, err, "%s", out)
}

// runAsRoot gives what a command prints that speaks to a node of a company's cluster.
func (c *cluster) runAsRoot(n *process.Nekoq, args ...string) string {
	cmd := exec.CommandContext(c.t.Context(), bin, args...)
	cmd.Env = []string{"NEKOQ_ENDPOINTS=" + n.Native, "NEKOQ_TOKEN=" + n.Token, "NEKOQ_CA=" + tlstest.File(c.t, c.company.PEM()), "NEKOQ_TIMEOUT=" + wait.Timeout.String()}
	out, _ := cmd.CombinedOutput() // the text tells how it ended
	return string(out)
}

// awaitOutput repeats runAsRoot until it prints want.
func (c *cluster) awaitOutput(n *process.Nekoq, want string, args ...string) {
	c.t.Helper()
	wait.NoError(c.t, "the command prints the text", func() error {
		if out := c.runAsRoot(n, args...); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// awaitDoorsSignedBy waits until all nodes show a certificate of an authority. Clients trust each on the way.
func (c *cluster) awaitDoorsSignedBy(authority *x509.Certificate) {
	c.t.Helper()
	for _, n := range c.nodes {
		wait.NoError(c.t, "the CA has signed the certificate", func() error {
			conn, err := tls.Dial("tcp", n.HTTP, n.TLS)
			require.NoError(c.t, err)
			defer conn.Close()
			return conn.ConnectionState().PeerCertificates[0].CheckSignatureFrom(authority)
		})
	}
}

func TestAnAuthorityThatSignsByHand(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 3, process.StableLeader()...)
	c.company = tlstest.New(t, time.Now())
	c.outside = newOutsideAuthority(t, c.company)
	c.start()
	follower := c.follower()
	c.awaitOutput(follower, "nekoq cluster csr", "cluster", "attention")

	// Nobody signs with the second authority. That keeps neither a restart, nor another key, nor a third one waiting.
	rotate := func(to *outsideAuthority) {
		c.awaitOutput(follower, "install the certificates of each node", "cluster", "ca", "rotate", "--sign-by-hand", "--ca-cert", to.cert, "--after", "1ms")
	}
	rotate(newOutsideAuthority(t, c.company))
	follower.Kill()
	c.restart(follower)
	require.Contains(t, c.runAsRoot(follower, "cluster", "invite"), "install those certificates first")
	require.Contains(t, c.runAsRoot(follower, "cluster", "key", "rotate"), "offline key")
	third := newOutsideAuthority(t, c.company)
	rotate(third)

	for _, n := range c.nodes {
		third.certify(n, signWithOpenSSL)
	}
	c.awaitDoorsSignedBy(third.certificate)
	c.awaitOutput(follower, "cluster join", "cluster", "invite")
	c.restartAll()

	// The way back, to an authority whose key the nodes keep.
	inside := newOutsideAuthority(t, c.company)
	c.awaitOutput(follower, ", signing", "cluster", "ca", "rotate", "--ca-cert", inside.cert, "--ca-key", inside.key, "--after", "1ms")
	c.awaitDoorsSignedBy(inside.certificate)
	c.awaitOutput(follower, "revision", "kv", "put", "a", "b")
}
