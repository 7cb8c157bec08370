// Package nodes runs whole nodes inside a test, as a LocalSwitch or as a cluster. Inside virtual.Test they
// use the virtual clock and network, and can be killed and partitioned. Elsewhere they use TCP.
//
// The test's goroutine starts and stops nodes; other goroutines use clients. Test code only.
package nodes

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/memnet"
	"nekoq/services/testkit/slowdisk"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// Config returns the settings of a LocalSwitch with a data directory and the default timeouts. Only the
// HTTP listener and the client port are enabled; they keep their addresses across restarts.
func Config(t testing.TB) configs.Config {
	t.Helper()
	cfg := configs.Default()
	cfg.Node.ID, cfg.Node.DataDir = configs.DefaultNodeID, t.TempDir()
	cfg.HTTP.Listen, cfg.Native.Listen = loopback.Addr(t), loopback.Addr(t)
	cfg.Etcd.Listen, cfg.NATS.Listen, cfg.DNS.Listen = "", "", ""
	cfg.Naming.ReadyAfter = time.Second
	cfg.Backup.External = true
	cfg.State.MmapBytes = 1 << 30
	cfg.Cluster.Raft.SegmentBytes, cfg.Cluster.Raft.DiskReserveBytes = 1<<20, 0
	return cfg
}

// TolerateStalls sets Raft timeouts with which a cluster on the real clock keeps its leader on a busy
// machine. The first election takes over 5 s too, so such a test should call t.Parallel.
func TolerateStalls(cfg *configs.Config) {
	const stall = 5 * time.Second
	raft := &cfg.Cluster.Raft
	raft.HeartbeatTimeout, raft.ElectionTimeout, raft.LeaderLease, raft.ReadConfirmTimeout = stall, stall, stall, stall
	raft.LeaderPatience = time.Minute
}

// Node is a node that can be started any number of times. It stops when the test ends.
type Node struct {
	// Config and Deps take effect at the next start. Without Deps.Log, the log is discarded.
	Config configs.Config
	Deps   server.Deps
	// App is nil while the node is down.
	App  *server.App
	Disk slowdisk.Disk
	// Replica keeps the node out of the majority of Cluster.Leader. A test that promotes the node clears it.
	Replica bool

	t              testing.TB
	host           *memnet.Host // nil on the real clock
	crashImagesDir string       // the parent of the data directories that Kill leaves
	killed         sync.WaitGroup
}

// New returns a node that has not started yet.
func New(t testing.TB, cfg configs.Config, deps server.Deps) *Node {
	n := &Node{Config: cfg, Deps: deps, t: t, crashImagesDir: t.TempDir()}
	t.Cleanup(func() {
		defer n.killed.Wait()
		n.Stop()
	})
	return n
}

// Local starts a LocalSwitch with Config and the given changes.
func Local(t testing.TB, changes ...func(*configs.Config)) *Node {
	t.Helper()
	cfg := Config(t)
	for _, change := range changes {
		change(&cfg)
	}
	return New(t, cfg, server.Deps{}).Start()
}

// ID returns the node's ID, which is also its host name in the virtual network.
func (n *Node) ID() string { return n.Config.Node.ID }

// Start starts the node. It does not wait for a cluster member to become ready.
func (n *Node) Start() *Node {
	n.t.Helper()
	require.NoError(n.t, n.TryStart(), "start of node %s", n.ID())
	return n
}

// TryStart is Start for a node that may fail to start.
func (n *Node) TryStart() error {
	deps := n.Deps
	deps.BeforeSync = n.Disk.Sync
	if deps.Log == nil {
		deps.Log = io.Discard
	}
	if network := virtual.Network(n.t); network != nil {
		n.host = network.NewHost(n.ID())
		deps.Network = n.host
	}

	a, err := server.New(n.Config, deps)
	if err != nil {
		return err
	}
	if err := a.Start(n.t.Context()); err != nil {
		return err
	}
	n.App = a
	return nil
}

// WaitReady waits until every component of the node serves.
func (n *Node) WaitReady() *Node {
	n.t.Helper()
	wait.NoError(n.t, "node "+n.ID()+" is ready", func() error { return n.App.Ready(n.t.Context()) })
	return n
}

// Stop shuts the node down gracefully. It does nothing if the node is already down.
func (n *Node) Stop() {
	n.t.Helper()
	if a := n.App; a != nil {
		n.App = nil
		require.NoError(n.t, stop(a), "stop of node %s", n.ID())
	}
}

func stop(a *server.App) error {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	return a.Stop(ctx)
}

// Kill ends the node like kill -9, in virtual time only. Goroutines cannot be killed, so the node loses
// its network and shuts down unobserved. Config.Node.DataDir becomes a copy of its files at this instant.
func (n *Node) Kill() {
	n.t.Helper()
	synctest.Wait() // no file is being written
	image, err := os.MkdirTemp(n.crashImagesDir, "")
	require.NoError(n.t, err)
	require.NoError(n.t, copyDir(image, n.Config.Node.DataDir))
	n.host.Crash()

	a := n.App
	n.App, n.Config.Node.DataDir = nil, image
	n.killed.Go(func() { _ = stop(a) }) // its drain may time out without a network
}

// URL returns the address of a path on the running node's HTTP listener, without TLS.
func (n *Node) URL(path string) string { return "http://" + n.App.HTTPAddr().String() + path }

// Client returns a client that connects only to this running node, without TLS.
func (n *Node) Client() *client.Client {
	n.t.Helper()
	return Connect(n.t, client.Config{Endpoints: []string{n.App.NativeAddr().String()}, NoDiscovery: true})
}

// Connect returns a client on the test's network, and closes it when the test ends. On the real clock,
// the default timeout is one that only a hang can miss. In virtual time, the client has a Dialer, and so
// discovers no further endpoints.
func Connect(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	if virtual.Network(t) == nil {
		cfg.Timeout = cmp.Or(cfg.Timeout, wait.Timeout)
	} else if cfg.Dialer == nil {
		cfg.Dialer = loopback.For(t).Dial
	}

	c, err := client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// copyDir copies a tree of files. Unlike os.CopyFS, it keeps key files private.
func copyDir(to, from string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	return filepath.Walk(to, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode()&0o700)
	})
}
