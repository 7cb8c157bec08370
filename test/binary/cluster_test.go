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
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/doors/tlsdoor/tlstest"
	peerapi "nekoq/services/peer/api"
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

// cluster is a set of nekoq processes and a client connected to all of them.
type cluster struct {
	T      *testing.T
	Dir    string
	Nodes  []*process.Nekoq
	Client *client.Client

	Secure    bool               // start forms the cluster with init and join
	company   *tlstest.Authority // issues a secure cluster's CA; nil for a self-signed CA
	offlineCA *offlineCA         // set if the nodes must not hold the CA's key
}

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
	dir := t.TempDir()
	nodes, err := process.NewNekoq(process.Options{Bin: bin, Dir: dir, Nodes: n, Set: set})
	require.NoError(t, err)
	c := &cluster{T: t, Dir: dir, Nodes: nodes, Secure: n > 0}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			if n.Process != nil {
				_ = n.Thaw()
				n.Kill()
			}
		}
		if t.Failed() {
			c.logTails()
		}
	})
	return c
}

// Start starts all nodes and waits until they serve.
func (c *cluster) Start() {
	c.T.Helper()
	if c.Secure {
		c.initAndJoin()
	} else {
		for _, n := range c.Nodes {
			require.NoError(c.T, n.Start())
		}
	}

	c.WaitReady()
	c.Client = c.ConnectTo(process.Endpoints(c.Nodes)...)
}

func (c *cluster) logTails() {
	logs, _ := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	for _, l := range logs {
		b, _ := os.ReadFile(l)
		lines := strings.Split(string(b), "\n")
		c.T.Logf("%s:\n%s", filepath.Base(l), strings.Join(lines[max(0, len(lines)-30):], "\n"))
	}
}

func (c *cluster) ConnectTo(endpoints ...string) *client.Client {
	return c.ConnectAs(c.Nodes[0].Token, endpoints...)
}

func (c *cluster) ConnectAs(token string, endpoints ...string) *client.Client {
	cl, err := client.New(client.Config{Endpoints: endpoints, TLS: c.Nodes[0].TLS, Token: token, Timeout: wait.Timeout, NoDiscovery: len(endpoints) == 1})
	require.NoError(c.T, err)
	c.T.Cleanup(func() { _ = cl.Close() })
	return cl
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

// Leader finds the node that leads, by asking the nodes that run.
func (c *cluster) Leader() *process.Nekoq {
	c.T.Helper()
	var found *process.Nekoq
	wait.NoError(c.T, "a node leads", func() error {
		for _, n := range c.Nodes {
			if !running(n) {
				continue
			}
			b, err := n.Get(c.T.Context(), "/v1/system/node")
			if err != nil {
				continue
			}
			var self struct {
				ID       string `json:"id"`
				LeaderID string `json:"leader_id"`
			}
			if json.Unmarshal(b, &self) == nil && self.LeaderID == self.ID {
				found = n
				return nil
			}
		}
		return fmt.Errorf("no node leads")
	})
	return found
}

func running(n *process.Nekoq) bool {
	select {
	case <-n.Done():
		return false
	default:
		return true
	}
}

// Follower is a running node other than the leader.
func (c *cluster) Follower() *process.Nekoq {
	return c.OtherThan(c.Leader())
}

// OtherThan returns another running node.
func (c *cluster) OtherThan(this *process.Nekoq) *process.Nekoq {
	i := slices.IndexFunc(c.Nodes, func(n *process.Nekoq) bool { return n != this && running(n) })
	require.GreaterOrEqual(c.T, i, 0)
	return c.Nodes[i]
}

// Restart starts a node again and waits until it serves.
func (c *cluster) Restart(n *process.Nekoq) {
	c.T.Helper()
	require.False(c.T, n.Process != nil && running(n), "%s still runs, and would answer in place of the new process", n.ID)
	require.NoError(c.T, n.Start())
	n.WaitReady(c.T)
}

func (c *cluster) WaitReady() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.WaitReady(c.T)
	}
}

// call sends one HTTP request and returns the status and body.
func call(t *testing.T, n *process.Nekoq, method, path, body string) (int, string) {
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

// RequireEqualHashes compares the state hashes of all members. It retries while nodes are still catching up.
func (c *cluster) RequireEqualHashes() {
	c.T.Helper()
	wait.NoError(c.T, "the hashes are equal", func() error {
		code, body := call(c.T, c.Nodes[len(c.Nodes)-1], "POST", "/v1/system/cluster/hashes", `{"content":true}`)
		if code != http.StatusOK {
			return fmt.Errorf("%d: %s", code, body)
		}
		var r peerapi.HashReport
		if err := json.Unmarshal([]byte(body), &r); err != nil {
			return err
		}
		for _, n := range r.Nodes {
			require.NotEqual(c.T, peerapi.HashDiverged, n.Verdict, body)
			if n.Verdict != peerapi.HashEqual || n.Content == "" {
				return fmt.Errorf("not compared yet: %s", body)
			}
		}
		if len(r.Nodes) != len(c.Nodes) {
			return fmt.Errorf("%d nodes compared, want %d", len(r.Nodes), len(c.Nodes))
		}
		return nil
	})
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
