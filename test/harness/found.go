package harness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
)

// Found creates a prepared cluster with a command for process.Nekoq.Enter, and starts its nodes.
func (c *Cluster) Found(command ...string) *Cluster {
	t, first := c.T, c.Nodes[0]
	t.Helper()
	out, err := first.Enter(t.Context(), append(command, "--nodes", strconv.Itoa(len(c.Nodes)))...)
	require.NoError(t, err)
	var created struct {
		RootToken string          `json:"root_token"`
		Join      []trust.Invited `json:"join"`
	}
	require.NoError(t, json.Unmarshal(out, &created))

	c.Trust(filepath.Join(first.Dir, trust.Folder, trust.AuthorityFile))
	for _, n := range c.Nodes {
		n.Token = created.RootToken
	}
	c.Restart(first)
	for i, n := range c.Nodes[1:] {
		_, err := n.Enter(t.Context(), "join", created.Join[i].Token)
		require.NoError(t, err)
		require.NoError(t, n.Start())
	}

	for _, n := range c.Nodes[1:] {
		n.WaitReady(t)
	}
	c.Eventually("all nodes vote", func(ctx context.Context) error {
		members, err := first.Get(ctx, "/v1/system/cluster")
		if err == nil && strings.Count(string(members), `"role":"voter"`) != len(c.Nodes) {
			err = errors.New(string(members))
		}
		return err
	})
	c.Client = c.Connect(created.RootToken)
	return c
}

// Trust makes the test's clients use TLS with the CAs in a file.
func (c *Cluster) Trust(caFile string) {
	pem, err := os.ReadFile(caFile)
	require.NoError(c.T, err)
	roots := x509.NewCertPool()
	require.True(c.T, roots.AppendCertsFromPEM(pem))

	c.CAFile = caFile
	for _, n := range c.Nodes {
		n.TLS = &tls.Config{RootCAs: roots}
	}
}
