package harness

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// NoCatchUpHold is a setting with which a joining node votes a second sooner.
const NoCatchUpHold = "cluster.catch_up_hold=0s"

// Cluster holds the server processes, and a client with all permissions.
type Cluster struct {
	T      *testing.T
	Dir    string
	Nodes  []*process.Nekoq
	Client *client.Client
	CAFile string // empty without TLS

	// A test may change these before Start.
	Secure bool       // the nodes have TLS and authentication; otherwise they find each other by a list
	CA     ExternalCA // zero for a self-signed CA

	bin string
}

// StartLocalSwitch starts one server without TLS and authentication. Settings are KEY=VALUE.
func StartLocalSwitch(t *testing.T, bin string, settings ...string) *Cluster {
	t.Helper()
	c := Prepare(t, bin, 0, settings...)
	c.Start()
	return c
}

// StartCluster starts three voting nodes with TLS and authentication.
func StartCluster(t *testing.T, bin string, settings ...string) *Cluster {
	t.Helper()
	c := Prepare(t, bin, 3, append([]string{NoCatchUpHold}, settings...)...)
	c.Start()
	return c
}

// Prepare reserves the ports and directories of a cluster, or with zero nodes those of a LocalSwitch.
func Prepare(t *testing.T, bin string, nodes int, settings ...string) *Cluster {
	t.Helper()
	// Not t.TempDir: the path of a Unix socket must be short, and other users must reach it.
	dir, err := os.MkdirTemp("", "nq")
	require.NoError(t, err)
	require.NoError(t, os.Chmod(dir, 0o711))

	c := &Cluster{T: t, Dir: dir, Secure: nodes > 0, bin: bin}
	t.Cleanup(c.stop)
	c.Nodes, err = process.NewNekoq(process.Options{Bin: bin, Dir: dir, Nodes: nodes, Set: settings})
	require.NoError(t, err)
	return c
}

// Start starts all nodes of a prepared cluster, waits until they are ready, and connects Client.
func (c *Cluster) Start() {
	c.T.Helper()
	if c.Secure {
		c.Found(append([]string{"init"}, c.CA.InitFlags...)...)
		return
	}

	c.startAll()
	c.Client = c.ConnectTo(process.Endpoints(c.Nodes)...)
}

// stop kills the servers and removes their files. If the test failed, it prints the end of each log first.
func (c *Cluster) stop() {
	c.KillAll()
	if c.T.Failed() {
		c.logTails()
	}
	_ = os.RemoveAll(c.Dir)
}

func (c *Cluster) logTails() {
	const tailLines = 30

	logs, _ := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	for _, path := range logs {
		text, _ := os.ReadFile(path)
		lines := strings.Split(string(text), "\n")
		tail := lines[max(0, len(lines)-tailLines):]
		c.T.Logf("%s:\n%s", filepath.Base(path), strings.Join(tail, "\n"))
	}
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
