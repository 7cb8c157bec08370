package harness

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
)

// ExternalCA describes a cluster's CA that another CA has issued.
type ExternalCA struct {
	RootFile  string                 // the only CA that clients trust
	InitFlags []string               // give the CA to "cluster init"
	Certify   func(n *process.Nekoq) // signs a new node's certificates; nil if the nodes hold the CA's key
}

// Found creates a prepared cluster with a command for process.Nekoq.Enter, and joins the other nodes as an
// operator does. It returns when all nodes vote. Its clients act as root.
func (c *Cluster) Found(command ...string) {
	c.T.Helper()
	first := c.Nodes[0]
	others := c.Nodes[1:]

	out := c.enter(first, append(command, "--nodes", strconv.Itoa(len(c.Nodes)))...)
	var created struct {
		RootToken string          `json:"root_token"`
		Join      []trust.Invited `json:"join"`
	}
	require.NoError(c.T, json.Unmarshal(out, &created))

	if c.CA.RootFile != "" {
		c.trustFile(c.CA.RootFile)
	} else {
		c.TrustOwnCA()
	}
	first.Token = created.RootToken
	c.Restart(first, "--set", NoCatchUpHold)

	for i, n := range others {
		c.Join(n, created.Join[i].Token)
	}
	c.WaitReady()
	for _, n := range others {
		c.AwaitRole(n.ID, "voter")
	}
	c.Client = c.ConnectTo(process.Endpoints(c.Nodes)...)
}

// Join enrols a new node with a join token, and starts it. It does not add the node to Nodes.
func (c *Cluster) Join(n *process.Nekoq, token string) {
	c.T.Helper()
	c.enter(n, "join", token)
	n.TLS = c.Nodes[0].TLS.Clone()
	n.Token = c.Nodes[0].Token
	require.NoError(c.T, n.Start())
}

// enter gives a node its identity and certificates, and returns the output of the command.
func (c *Cluster) enter(n *process.Nekoq, command ...string) []byte {
	c.T.Helper()
	out, err := n.Enter(c.T.Context(), command...)
	require.NoError(c.T, err)

	if c.CA.Certify != nil {
		c.CA.Certify(n)
	}
	return out
}

// TrustOwnCA makes new clients trust only the CA that the first node has now.
func (c *Cluster) TrustOwnCA() {
	c.trustFile(filepath.Join(c.Nodes[0].Dir, trust.Folder, trust.AuthorityFile))
}

// trustFile makes the test's clients use TLS with the CAs in a file.
func (c *Cluster) trustFile(caFile string) {
	pem, err := os.ReadFile(caFile)
	require.NoError(c.T, err)
	roots := x509.NewCertPool()
	require.True(c.T, roots.AppendCertsFromPEM(pem))

	c.CAFile = caFile
	for _, n := range c.Nodes {
		n.TLS = &tls.Config{RootCAs: roots}
	}
}
