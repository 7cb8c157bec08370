package binary_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// format3Commit wrote data directories of format 3.
const format3Commit = "fb45661d59b9b17b7c90c8b076e4188d835a8662"

var format3Settings = []string{"cluster.join_token=sesame", "warehouse.etcd.bcrypt_cost=4"}

// format3Binary returns a script that runs the old binary without the settings of listeners that it lacks.
func format3Binary(t *testing.T) string {
	t.Helper()
	old := binaryOf(t, format3Commit)
	script := filepath.Join(t.TempDir(), "nekoq-format3")
	writeScript(t, script, `#!/bin/sh
for arg; do
	shift
	case $arg in mq.*|naming.*|consul.*) arg=auth.enabled=false;; esac
	set -- "$@" "$arg"
done
exec '`+old+`' "$@"
`)
	return script
}

// startAll starts the nodes with a binary and waits until they serve.
func startAll(t *testing.T, binary string, nodes ...*process.Nekoq) {
	t.Helper()
	for _, n := range nodes {
		n.UseBinary(binary)
		require.NoError(t, n.Start())
	}
	for _, n := range nodes {
		n.WaitReady(t)
	}
}

func TestFormat3LocalSwitch(t *testing.T) {
	t.Parallel()
	old := format3Binary(t)
	c := prepareCluster(t, 0, format3Settings...)
	n, d := c.Nodes[0], &format3Data{t: t, issued: map[string]bool{}}
	startAll(t, old, n)
	d.fill(n)
	d.seen = d.read(n)
	n.Kill()

	startAll(t, bin, n)
	d.check(n)
	assert.Contains(t, d.must(n, "POST /v1/numgen/generators/seq/ids"), `"51"`, "a sequence has no gap")
	assert.Contains(t, d.must(n, `PUT /v1/warehouse/locks/deploy {"holder":"other"}`), `"held":false`)
	d.checkCompaction(n)

	// The original files are a data directory for the old binary.
	n.Terminate()
	kept, err := filepath.Glob(filepath.Join(n.Dir, "before-migration-*"))
	require.NoError(t, err)
	require.Len(t, kept, 1)
	n.UseBinary(old)
	require.NoError(t, n.Start("--data-dir", kept[0]))
	n.WaitReady(t)
	d.token = d.login(n, "root")
	assert.Contains(t, d.must(n, "GET /v1/warehouse/kv/app/db"), base64Of("value 19"))
}

// checkCompaction compacts all history, whose total size must have been converted with its rows.
func (d *format3Data) checkCompaction(n *process.Nekoq) {
	var put struct{ Revision uint64 }
	require.NoError(d.t, json.Unmarshal([]byte(d.must(n, "PUT /v1/warehouse/kv/new v")), &put))
	d.must(n, `POST /v3/kv/compaction {"revision":%d,"physical":true}`, put.Revision)

	var space struct {
		Used   uint64 `json:"used_bytes"`
		Limit  uint64 `json:"limit_bytes"`
		Latest uint64 `json:"bytes"`
	}
	require.NoError(d.t, json.Unmarshal([]byte(d.must(n, "GET /v1/warehouse/status")), &space))
	require.NoError(d.t, json.Unmarshal([]byte(d.must(n, "GET /v1/warehouse/space")), &space))
	assert.EqualValues(d.t, 900000000, space.Limit)
	assert.EqualValues(d.t, 18, space.Used-space.Latest, "the history is the row of the last put")
}

// TestFormat3Cluster follows the steps of the changelog after a crash of all nodes.
func TestFormat3Cluster(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "bolt"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			old := format3Binary(t)
			c, d := startFormat3Cluster(t, old, store)
			leader := c.Leader()
			for _, n := range c.Nodes {
				n.Kill()
			}

			leader.UseBinary(bin)
			require.NoError(t, leader.Start())
			requireExitWith(t, leader, "files are unchanged", "start the old binary", "SIGTERM")

			startAll(t, old, c.Nodes...)
			c.stopFollowersFirst(d, (*process.Process).Terminate)
			startAll(t, bin, c.Nodes...)
			for _, n := range c.Nodes {
				d.check(n)
			}
			d.checkHashes(c.Nodes[0])
			d.checkJoinToken(c)
		})
	}
}

// A node that has applied more housekeeping than the new leader takes the leader's state.
func TestFormat3ClusterWithNodeAhead(t *testing.T) {
	t.Parallel()
	old := format3Binary(t)
	c, d := startFormat3Cluster(t, old, "wal")
	for _, n := range c.Nodes {
		n.Kill() // a node that has issued IDs extends its worker lease, which is no housekeeping
	}
	startAll(t, old, c.Nodes...)
	c.stopFollowersFirst(d, (*process.Process).Terminate)

	startAll(t, old, c.Nodes...)
	applied := func(n *process.Nekoq) float64 { return c.metric(n, "nekoq_state_applied_index") }
	ahead := c.Leader()
	start := applied(ahead)
	wait.For(t, "steps of the lease clock", func() bool { return applied(ahead) > start+15 })
	ahead = c.stopFollowersFirst(d, (*process.Process).Kill)

	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *process.Nekoq) bool { return n == ahead })
	startAll(t, bin, others...)
	d.token = d.login(others[0], "root")
	d.must(others[0], "PUT /v1/warehouse/config/items/eu/other/key/draft {\"content\":\"after the migration\"}")
	startAll(t, bin, ahead)
	assert.Contains(t, d.must(ahead, "GET /v1/warehouse/config/items/eu/other/key?which=draft"), "after the migration")
	d.checkHashes(ahead)

	for _, n := range c.Nodes {
		n.Kill()
	}
	startAll(t, bin, c.Nodes...)
	d.checkHashes(ahead)
}

// startFormat3Cluster fills three old nodes, which write their state files only when they stop.
func startFormat3Cluster(t *testing.T, old, store string) (*cluster, *format3Data) {
	t.Helper()
	c := prepareCluster(t, 3, append([]string{
		"cluster.log_store=" + store, "state.flush_interval=1h",
		"cluster.heartbeat_timeout=1s", "cluster.election_timeout=1s", "cluster.leader_lease_timeout=1s", // a stall must not start an election
	}, format3Settings...)...)
	d := &format3Data{t: t, issued: map[string]bool{}}
	startAll(t, old, c.Nodes...)

	d.fill(c.Nodes[0])
	d.must(c.Nodes[0], `POST /v3/cluster/member/add {"peerURLs":["http://127.0.0.1:1"],"isLearner":true}`)
	for _, n := range c.Nodes[1:] {
		d.issueIDs(n)
	}
	d.seen = d.read(c.Nodes[0])
	return c, d
}

// stopFollowersFirst waits until every node has applied all writes, ends the followers, and stops the leader, which it returns.
func (c *cluster) stopFollowersFirst(d *format3Data, end func(*process.Process)) *process.Nekoq {
	leader := c.Leader()
	for _, n := range c.Nodes {
		d.must(n, "GET /v1/warehouse/kv/last")
	}
	for _, n := range c.Nodes {
		if n != leader {
			end(n.Process)
		}
	}
	leader.Terminate()
	return leader
}

func (d *format3Data) checkHashes(n *process.Nekoq) {
	d.t.Helper()
	wait.NoError(d.t, "the hashes are equal", func() error {
		status, body := d.send(n, d.token, `POST /v1/system/cluster/hashes {"content":true}`)
		require.NotContains(d.t, body, "diverged")
		if status != http.StatusOK || strings.Count(body, `"verdict":"equal"`) != 3 {
			return fmt.Errorf("not compared yet: %s", body)
		}
		return nil
	})
}

// checkJoinToken lets a node join the migrated cluster, which it can only with cluster.join_token.
func (d *format3Data) checkJoinToken(c *cluster) {
	n, err := process.JoinNekoq(process.Options{Bin: bin, Dir: c.Dir}, "n4", c.Nodes)
	require.NoError(d.t, err)
	c.Nodes = append(c.Nodes, n)
	require.NoError(d.t, n.Start())
	requireExitWith(d.t, n, "cluster.join_token")

	require.NoError(d.t, n.Start("--set", "cluster.join_token=sesame"))
	n.WaitReady(d.t)
	wait.For(d.t, "the new node has the data", func() bool {
		_, body := d.send(n, d.token, "GET /v1/warehouse/kv/app/db")
		return strings.Contains(body, base64Of("value 19"))
	})
}
