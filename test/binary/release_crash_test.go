package binary_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/state"
	"nekoq/services/testkit/process"
	"nekoq/test/harness"
	"nekoq/test/release"
)

func TestCrashedClusterOfTheRelease(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Commit)
}

func TestCrashedClusterOfVersion5(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Version5Commit)
}

func TestCrashedClusterOfVersion4(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Version4Commit)
}

func TestCrashedClusterOfVersion3(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Version3Commit)
}

func TestCrashedClusterOfVersion2(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Version2Commit)
}

func TestCrashedClusterOfVersion1(t *testing.T) {
	t.Parallel()
	testCrashedCluster(t, release.Version1Commit)
}

// lastWrite is the value of a key that is in the logs of a crashed cluster, and in none of its state files.
const lastWrite = "the last write before the crash"

// Three nodes of a release are killed with unapplied entries. Two start with the current build, and then the third.
//
// The release has applied most entries for the second node, while the current build replays them for the others.
// Equal hashes therefore show that both binaries store the same bytes for the same log.
func testCrashedCluster(t *testing.T, commit string) {
	c, s := startRelease(t, commit, 3, "state.flush_interval=1h")
	first, flushed, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	f := startFleet(c, s)
	s.fill(t, first)
	f.requireWork(first, "released")

	flushed.Terminate()
	c.Restart(flushed)
	before := s.run(t, first, "read.txt")
	c.crash()

	startAll(t, bin, first, flushed)
	f.upgrade()
	withoutThird := *s
	withoutThird.restored = true // what backups lack, such as traces, is not replicated either
	for _, n := range []*process.Nekoq{first, flushed} {
		withoutThird.requireSameData(t, n, before)
		requireLastWrite(t, n)
	}
	require.GreaterOrEqual(t, c.clusterVersion(), clusterversion.Floor)

	startAll(t, bin, third)
	c.awaitClusterVersion(state.MaxClusterVersion)
	s.requireSameData(t, third, before)
	requireLastWrite(t, third)
	c.RequireEqualHashes()

	f.requireWork(third, "upgraded")
	s.use(t, third)
	c.RequireEqualHashes()
}

// crash stores lastWrite, and kills all nodes before one of them has written it to its state file.
func (c *cluster) crash() {
	c.write(c.Nodes[0], "PUT", "/v1/warehouse/kv/crash", lastWrite)
	c.KillAll()

	for _, n := range c.Nodes {
		stateFile, err := os.ReadFile(filepath.Join(n.Dir, "state.db"))
		require.NoError(c.T, err)
		require.False(c.T, bytes.Contains(stateFile, []byte(lastWrite)), "%s has no unapplied entry", n.ID)
	}
}

func requireLastWrite(t *testing.T, n *process.Nekoq) {
	t.Helper()
	_, value := harness.Call(t, n, "GET", "/v1/warehouse/kv/crash?raw=true", "")
	require.Equal(t, lastWrite, value, "on %s", n.ID)
}
