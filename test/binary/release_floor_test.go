package binary_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	"nekoq/test/release"
)

// A rolling upgrade cannot start at 0.6.0. The node that tries says so, and can return.
func TestNewNodeBesideVersion5(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Version5Commit, 3)
	old, upgraded := c.Nodes[0], c.Nodes[2]
	c.moveLeadership(old)
	c.write(old, "PUT", "/v1/warehouse/kv/before", "kept")

	upgraded.Terminate()
	upgraded.UseBinary(bin)
	require.NoError(t, upgraded.Start())
	awaitLog(t, upgraded.Process, "supports only cluster version 5", "stop all nodes", "nekoq cluster finalize")
	awaitLog(t, upgraded.Process, "HTTP API") // the banner follows the start of the listeners
	c.write(old, "PUT", "/v1/warehouse/kv/meanwhile", "kept")

	for _, request := range []string{"GET /readyz", "GET /v1/warehouse/kv/before", "PUT /v1/warehouse/kv/rejected"} {
		method, path, _ := strings.Cut(request, " ")
		status, body := harness.Call(t, upgraded, method, path, "")
		require.Equal(t, http.StatusServiceUnavailable, status, "%s: %s", request, body)
		require.Contains(t, jsonField(t, body, "detail"), "stop all nodes", request)
	}
	require.Equal(t, s.version, c.clusterVersion())

	upgraded.Terminate()
	upgraded.UseBinary(s.cli)
	c.Restart(upgraded)
	_, value := harness.Call(t, upgraded, "GET", "/v1/warehouse/kv/meanwhile?raw=true", "")
	require.Equal(t, "kept", value)
	c.RequireEqualHashes()
}

func awaitLog(t *testing.T, p *process.Process, texts ...string) {
	t.Helper()
	for _, text := range texts {
		wait.For(t, "the log says "+text, func() bool { return strings.Contains(p.Logs(), text) })
	}
}

func TestVersion5WithoutAutoUpgradeStaysUnchanged(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{0, 1} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c, s := startRelease(t, release.Version5Commit, nodes, "state.flush_interval=1h")
			n := c.Nodes[0]
			c.write(n, "PUT", "/v1/warehouse/kv/crash", lastWrite)
			n.Kill()
			before := filesIn(t, n.Dir)

			n.UseBinary(bin)
			require.NoError(t, n.Start("--set", "cluster.auto_upgrade=false"))
			requireExitWith(t, n, "cluster version 5", "upgrade to 0.7.0", "nothing was changed")
			require.Equal(t, before, filesIn(t, n.Dir))

			startAll(t, s.cli, n)
			requireLastWrite(t, n)
		})
	}
}

// filesIn describes the content of each file below dir.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = fmt.Sprintf("%x", sha256.Sum256(content))
		return err
	}))
	return files
}

// The version of a node that has crashed may be only in its log.
func TestWithoutAutoUpgradeAfterACrashOfTheRelease(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Commit, 1, "state.flush_interval=1h")
	n := c.Nodes[0]
	c.crash()

	n.UseBinary(bin)
	c.Restart(n, "--set", "cluster.auto_upgrade=false")
	requireLastWrite(t, n)
	require.Equal(t, s.version, c.clusterVersion())
}

// The programs of 0.6.0 are not locked out, but cannot erase what they do not know.
func TestProgramsOfVersion5(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Version5Commit, 0)
	n := c.Nodes[0]
	f := startFleet(c, s)
	s.fill(t, n)
	f.requireWork(n, "released")
	c.upgrade(n)
	c.awaitClusterVersion(state.MaxClusterVersion)

	f.nekoq(n, "kv", "put", "old", "a value")
	require.Contains(t, f.nekoq(n, "kv", "get", "old"), "a value")

	pipeline := filepath.Join(t.TempDir(), "copy.yaml")
	require.NoError(t, os.WriteFile(pipeline, []byte("{name: copy, source: {queue: inbox, group: copy}, sink: {topic: results}}"), 0o600))
	f.nekoq(n, "pipeline", "apply", "-f", pipeline)
	for _, args := range [][]string{
		{"pipeline", "apply", "-f", pipeline},
		{"app", "apply", "-f", filepath.Join(s.vars["testdata"], "v2", "kiosk.yaml")},
		{"mq", "queues", "update", "inbox", "--description", "changed"},
		{"job", "apply", "-f", jobFileOf(t, jobsWithoutOptions)},
		{"apply", "-f", jobFileOf(t, jobsWithoutOptions)},
	} {
		out, err := runCLI(t, s.cli, n, append(args, "-o", "json")...)
		require.Error(t, err, "%v: %s", args, out)
		require.Contains(t, out, "version_too_old", args)
	}

	// The agent and the runtime are rejected. The next agent finds the apps with their first processes.
	for _, p := range f.running {
		awaitLog(t, p, "upgrade it to 0.7.0")
	}
	f.upgrade()
	f.requireWork(n, "upgraded")
}
