package harness

import (
	"context"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// Connect returns a client of all nodes that authenticates with a token.
func (c *Cluster) Connect(token string) *client.Client {
	return c.ConnectAs(token, process.Endpoints(c.Nodes)...)
}

// ConnectTo is ConnectAs with all permissions.
func (c *Cluster) ConnectTo(endpoints ...string) *client.Client {
	return c.ConnectAs(c.Nodes[0].Token, endpoints...)
}

// ConnectAs returns a client that authenticates with a token. Given one endpoint, it uses no other node.
func (c *Cluster) ConnectAs(token string, endpoints ...string) *client.Client {
	cl, err := client.New(client.Config{
		Endpoints:   endpoints,
		NoDiscovery: len(endpoints) == 1,
		TLS:         c.Nodes[0].TLS,
		Token:       token,
		Timeout:     Patience,
	})
	require.NoError(c.T, err)
	c.T.Cleanup(func() { _ = cl.Close() })
	return cl
}

// Call sends one HTTP request and returns the status and body.
func Call(t *testing.T, n *process.Nekoq, method, path, body string) (int, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, n.URL(path), strings.NewReader(body))
	require.NoError(t, err)

	res, err := n.Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(b)
}

// Nekoq runs the CLI with all permissions, and returns its combined output and exit code.
func (c *Cluster) Nekoq(args ...string) (output string, exitCode int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 2*Patience)
	defer cancel()

	cmd := exec.CommandContext(ctx, c.bin, args...)
	cmd.Env = c.Env(c.Nodes[0].Token)
	out, err := cmd.CombinedOutput()
	require.NotNil(c.T, cmd.ProcessState, "%v", err)
	return string(out), cmd.ProcessState.ExitCode()
}

// MustNekoq is Nekoq for a command that must succeed. Unlike the CLI, it retries a write whose outcome is
// unknown, as after an election. In a cluster, the command must therefore be idempotent.
func (c *Cluster) MustNekoq(args ...string) string {
	c.T.Helper()
	var out string
	var code int
	wait.For(c.T, "the outcome of the command is known", func() bool {
		out, code = c.Nekoq(args...)
		return code == 0 || len(c.Nodes) == 1 || !strings.Contains(out, "(outcome_unknown)")
	})
	require.Zero(c.T, code, "nekoq %s:\n%s", strings.Join(args, " "), out)
	return out
}

// Env returns the environment in which commands use this cluster with a token.
func (c *Cluster) Env(token string) []string {
	return []string{
		"NEKOQ_ENDPOINTS=" + strings.Join(process.Endpoints(c.Nodes), ","), "NEKOQ_TOKEN=" + token,
		"NEKOQ_CA=" + c.CAFile, "NEKOQ_TIMEOUT=" + Patience.String(), "TMPDIR=" + c.Dir,
	}
}
