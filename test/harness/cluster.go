package harness

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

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

// Eventually is wait.NoError for a check that needs a context.
func (c *Cluster) Eventually(what string, check func(ctx context.Context) error) {
	c.T.Helper()
	wait.NoError(c.T, what, func() error {
		ctx, cancel := context.WithTimeout(c.T.Context(), wait.Timeout)
		defer cancel()
		return check(ctx)
	})
}
