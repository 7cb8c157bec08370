// Package binary_test tests the built nekoq binary. Its processes are killed, frozen, run out of disk
// space and restarted. Afterwards every node must have all acknowledged writes, and histories are checked
// for linearizability.
//
// Clusters enable TLS between nodes and on the listeners, authentication and the audit log.
//
// Tests run in parallel, except for the floods that need much CPU time or memory.
//
// Clock jumps are not among the faults, because all processes of a machine share its clock. The packages
// that read the time test them with fake clocks.
package binary_test

import (
	"bytes"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// bin is the binary under test, built once.
var bin string

func TestMain(m *testing.M) { harness.Main(m, &bin) }

// soak returns the duration of a soak test: NEKOQ_SOAK if it is set, and otherwise the given short default.
func soak(t *testing.T, ordinary time.Duration) time.Duration {
	text := os.Getenv("NEKOQ_SOAK")
	if text == "" {
		return ordinary
	}
	d, err := time.ParseDuration(text)
	require.NoError(t, err, "NEKOQ_SOAK")
	return d
}

// parallelUnlessSoaking marks a test as parallel. In a soak run, it has the machine to itself.
func parallelUnlessSoaking(t *testing.T) {
	if soak(t, 0) == 0 {
		t.Parallel()
	}
}

// writeScript writes an executable file. A child that another test forked meanwhile would inherit the open
// file, and running the script would fail with ETXTBSY.
func writeScript(t *testing.T, path, text string) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o700))
}

// cluster adds the loads, faults and checks of this package to the harness.
type cluster struct{ *harness.Cluster }

// startCluster starts a secure cluster of n nodes, or with 0 a LocalSwitch.
func startCluster(t *testing.T, n int, set ...string) *cluster {
	t.Helper()
	c := prepareCluster(t, n, set...)
	c.Start()
	return c
}

// startInsecureCluster starts nodes with --insecure, which find each other by a list.
func startInsecureCluster(t *testing.T, n int, set ...string) *cluster {
	t.Helper()
	c := prepareCluster(t, n, set...)
	c.Secure = false
	c.Start()
	return c
}

// prepareCluster creates a cluster's directory without starting its nodes.
func prepareCluster(t *testing.T, n int, set ...string) *cluster {
	t.Helper()
	return &cluster{harness.Prepare(t, bin, n, set...)}
}

// connectNATS connects to one of a node's NATS ports, retrying until the port is ready.
func connectNATS(t *testing.T, n *process.Nekoq, url string) (nc *nats.Conn) {
	t.Helper()
	options := []nats.Option{nats.Timeout(wait.Timeout), nats.Token(n.Token)}
	if n.TLS != nil {
		options = append(options, nats.Secure(n.TLS))
	}

	wait.NoError(t, "the NATS listener accepts a client", func() (err error) {
		nc, err = nats.Connect(url, options...)
		return err
	})
	t.Cleanup(nc.Close)
	return nc
}

// acked is the writes that were acknowledged, by key.
type acked struct {
	mu     sync.Mutex
	values map[string]string
}

func (a *acked) add(key, value string) {
	a.mu.Lock()
	a.values[key] = value
	a.mu.Unlock()
}

// requireOnAllNodes checks that every node has every acknowledged value in its own state.
func (a *acked) requireOnAllNodes(c *cluster) {
	c.T.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	require.NotEmpty(c.T, a.values, "nothing was acknowledged, so nothing was tested")
	for _, n := range c.Nodes {
		cl := c.ConnectTo(n.Native)
		// A linearizable read brings the node up to date; the stale ones after it see its own state.
		_, err := cl.KV().Status(c.T.Context())
		require.NoError(c.T, err)
		have := map[string][]byte{}
		for kv, err := range cl.KV().All(c.T.Context(), "w/", client.Stale()) {
			require.NoError(c.T, err)
			have[string(kv.Key)] = kv.Value
		}
		lost := 0
		for key, value := range a.values {
			if !bytes.Equal(have[key], []byte(value)) {
				lost++
				c.T.Errorf("%s: key %s: acknowledged %q, found %q", n.ID, key, value, have[key])
				if lost > 10 {
					break
				}
			}
		}
	}
	c.T.Logf("%d acknowledged writes found on %d nodes", len(a.values), len(c.Nodes))
}
