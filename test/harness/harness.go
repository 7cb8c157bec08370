// Package harness runs a LocalSwitch or a secure cluster from the built binary, for the length of a test.
package harness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// Patience is the timeout of every wait. Only a failing test reaches it.
const Patience = wait.Timeout

// Binary builds nekoq into dir and returns its path. If TEST_NEKOQ_BIN is set, it returns that path instead.
func Binary(dir string) (string, error) {
	if bin := os.Getenv("TEST_NEKOQ_BIN"); bin != "" {
		return bin, nil
	}
	bin := filepath.Join(dir, "nekoq")
	return bin, process.BuildNekoq(context.Background(), ".", bin)
}

// Main is the body of a TestMain. It stores the path from Binary in bin, and runs the tests.
func Main(m *testing.M, bin *string) {
	dir, err := os.MkdirTemp("", "nekoq-test-")
	if err == nil {
		*bin, err = Binary(dir)
	}
	if err == nil {
		m.Run()
	}

	_ = os.RemoveAll(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Cluster holds the server processes, and a client with all permissions.
type Cluster struct {
	T      *testing.T
	Dir    string
	Nodes  []*process.Nekoq
	Client *client.Client
	CAFile string // empty without TLS

	bin string
}

// StartLocalSwitch starts one server without TLS and authentication. Settings are KEY=VALUE.
func StartLocalSwitch(t *testing.T, bin string, settings ...string) *Cluster {
	t.Helper()
	c := prepare(t, bin, 0, settings)
	c.Restart(c.Nodes[0])
	c.Client = c.Connect("")
	return c
}

// StartCluster starts three voting nodes with TLS and authentication.
func StartCluster(t *testing.T, bin string, settings ...string) *Cluster {
	t.Helper()
	return Prepare(t, bin, 3, settings...).Found("init")
}

// Prepare reserves the ports and directories of a cluster, or with zero nodes those of a LocalSwitch.
func Prepare(t *testing.T, bin string, nodes int, settings ...string) *Cluster {
	t.Helper()
	return prepare(t, bin, nodes, append([]string{"cluster.catch_up_hold=0s"}, settings...))
}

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

func prepare(t *testing.T, bin string, nodes int, settings []string) *Cluster {
	t.Helper()
	// Not t.TempDir: the path of a Unix socket must be short, and other users must reach it.
	dir, err := os.MkdirTemp("", "nq")
	require.NoError(t, err)
	require.NoError(t, os.Chmod(dir, 0o711))

	c := &Cluster{T: t, Dir: dir, bin: bin}
	t.Cleanup(c.stop)
	c.Nodes, err = process.NewNekoq(process.Options{Bin: bin, Dir: dir, Nodes: nodes, Set: settings})
	require.NoError(t, err)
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

// stop kills the servers and removes their files. If the test failed, it prints the end of each log first.
func (c *Cluster) stop() {
	for _, n := range c.Nodes {
		if n.Process != nil {
			n.Kill()
		}
	}

	if c.T.Failed() {
		logs, _ := filepath.Glob(filepath.Join(c.Dir, "*.log"))
		for _, path := range logs {
			text, _ := os.ReadFile(path)
			c.T.Logf("%s:\n%s", filepath.Base(path), text[max(0, len(text)-2000):])
		}
	}
	_ = os.RemoveAll(c.Dir)
}

// Connect returns a client of all nodes that authenticates with a token.
func (c *Cluster) Connect(token string) *client.Client {
	cl, err := client.New(client.Config{Endpoints: process.Endpoints(c.Nodes), TLS: c.Nodes[0].TLS, Token: token, Timeout: Patience})
	require.NoError(c.T, err)
	c.T.Cleanup(func() { _ = cl.Close() })
	return cl
}

// Restart starts a node that is not running, and waits until it is ready.
func (c *Cluster) Restart(n *process.Nekoq) {
	c.T.Helper()
	require.NoError(c.T, n.Start())
	n.WaitReady(c.T)
}

// Leader waits for a node that considers itself the leader.
func (c *Cluster) Leader() (leader *process.Nekoq) {
	c.T.Helper()
	c.Eventually("a node leads", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			var node struct {
				LeaderID string `json:"leader_id"`
			}
			if b, err := n.Get(ctx, "/v1/system/node"); err == nil && json.Unmarshal(b, &node) == nil && node.LeaderID == n.ID {
				leader = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

// Eventually is wait.NoError for a check that needs a context.
func (c *Cluster) Eventually(what string, check func(ctx context.Context) error) {
	c.T.Helper()
	wait.NoError(c.T, what, func() error {
		ctx, cancel := context.WithTimeout(c.T.Context(), wait.Timeout)
		defer cancel()
		return check(ctx)
	})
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
