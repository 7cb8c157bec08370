package binary_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// etcdctlEnv raises the default timeouts of two and five seconds.
func etcdctlEnv() []string {
	return append(os.Environ(), "ETCDCTL_API=3", "ETCDCTL_DIAL_TIMEOUT=2m", "ETCDCTL_COMMAND_TIMEOUT=2m")
}

// etcdctl runs Debian's etcdctl (.ci/deps installs it) against the given endpoints and returns its output.
func etcdctl(t *testing.T, doors []string, input string, args ...string) (string, error) {
	t.Helper()
	bin, err := exec.LookPath("etcdctl")
	require.NoError(t, err, "etcdctl is missing: run make deps")
	cmd := exec.CommandContext(wait.Context(t), bin, append([]string{"--endpoints", strings.Join(doors, ",")}, args...)...)
	cmd.Env = etcdctlEnv()
	cmd.Stdin = strings.NewReader(input)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err = cmd.Run()
	return out.String(), err
}

// requireOutput requires a command's output to contain the given text.
func requireOutput(t *testing.T, doors []string, input, line string, words ...string) string {
	t.Helper()
	out, err := etcdctl(t, doors, input, strings.Fields(line)...)
	for _, w := range words {
		require.Contains(t, out, w, "etcdctl %s: %v", line, err)
	}
	return out
}

// runInBackground runs a command until the test ends, with its output in a file.
func runInBackground(t *testing.T, door, line string) (out func() string) {
	t.Helper()
	bin, err := exec.LookPath("etcdctl")
	require.NoError(t, err, "etcdctl is missing: run make deps")
	f, err := os.CreateTemp(t.TempDir(), "out")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, bin, append([]string{"--endpoints", door}, strings.Fields(line)...)...)
	cmd.Env = etcdctlEnv()
	cmd.Stdout, cmd.Stderr = f, f
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cancel(); _ = cmd.Wait(); _ = f.Close() })
	return func() string {
		b, _ := os.ReadFile(f.Name())
		return string(b)
	}
}

func TestEtcdctlOnEveryNode(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startInsecureCluster(t, 3, process.StableLeader()...)
	all := etcdEndpoints(c.Nodes)
	for i, n := range c.Nodes {
		here, next := []string{n.Etcd}, c.Nodes[(i+1)%3].Etcd
		k := n.ID
		requireOutput(t, here, "", "put "+k+"/a 1", "OK")
		requireOutput(t, here, "", "put "+k+"/a 2 --prev-kv", "OK", "1")
		requireOutput(t, []string{next}, "", "get "+k+"/a", k+"/a\n2\n")
		requireOutput(t, here, "", "get --prefix --keys-only "+k, k+"/a")
		requireOutput(t, here, "value(\""+k+"/a\") = \"2\"\n\nput "+k+"/b 3\n\n\n", "txn", "SUCCESS", "OK")
		watched := runInBackground(t, next, "watch --prefix "+k+"/ --rev 1")
		wait.For(t, "the history is watched", func() bool { return strings.Contains(watched(), k+"/b\n3") })
		requireOutput(t, here, "", "del "+k+"/b --prev-kv", "1\n"+k+"/b\n3")
		wait.For(t, "the delete is watched", func() bool { return strings.Contains(watched(), "DELETE\n"+k+"/b") })
		lease := strings.Fields(requireOutput(t, here, "", "lease grant 600", "granted with TTL(600s)"))[1]
		requireOutput(t, []string{next}, "", "put "+k+"/l v --lease "+lease, "OK")
		requireOutput(t, here, "", "lease keep-alive --once "+lease, "keepalived with TTL(600)")
		requireOutput(t, []string{next}, "", "lease timetolive --keys "+lease, "attached keys(["+k+"/l])")
		requireOutput(t, []string{next}, "", "lease revoke "+lease, "revoked")
		require.Empty(t, requireOutput(t, here, "", "get "+k+"/l"))
		requireOutput(t, here, "", "lock "+k+"-lock -- echo inside", "inside")
		elected := runInBackground(t, n.Etcd, "elect "+k+"-election "+k)
		wait.For(t, "somebody is elected", func() bool { return strings.Contains(elected(), k) })
		requireOutput(t, here, "", "user add "+k+"-user:pw", "created")
		requireOutput(t, here, "", "role add "+k+"-role", "created")
		requireOutput(t, []string{next}, "", "user grant-role "+k+"-user "+k+"-role", "is granted")
		requireOutput(t, []string{next}, "", "user get "+k+"-user", k+"-role")
		requireOutput(t, here, "", "member list", c.Nodes[0].Etcd, c.Nodes[1].Etcd, c.Nodes[2].Etcd, "started")
		requireOutput(t, here, "", "endpoint health --cluster", all[0]+" is healthy", all[1]+" is healthy", all[2]+" is healthy")
		requireOutput(t, here, "", "endpoint status --cluster", all...)
		require.Empty(t, requireOutput(t, here, "", "alarm list"))
	}
	requireOutput(t, all, "", "compaction 5", "compacted revision 5")
	for _, d := range all {
		requireOutput(t, []string{d}, "", "get n1/a --rev 2", "required revision has been compacted")
	}
	equalHashKV(t, all)
	if soak(t, 0) > 0 { // takes a minute
		out, err := etcdctl(t, all, "", "check", "perf", "--load=s")
		require.NoError(t, err, out)
		require.Contains(t, out, "PASS: Throughput")
		require.NotContains(t, out, "FAIL")
	}
}

// equalHashKV compares the hashes that the nodes give at one revision.
func equalHashKV(t *testing.T, doors []string) {
	t.Helper()
	rev := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(requireOutput(t, doors[:1], "", "get x -w json"))
	require.NotNil(t, rev)
	var out string
	hash := regexp.MustCompile(`(?m), (\d+)$`)
	wait.For(t, "every node gives the same hash", func() bool {
		var err error
		if out, err = etcdctl(t, doors[:1], "", "endpoint", "hashkv", "--cluster", "--rev", rev[1]); err != nil {
			return false // the node has not reached the revision yet
		}
		found := hash.FindAllStringSubmatch(out, -1)
		require.Len(t, found, len(doors), out)
		require.Equal(t, found[0][1], found[1][1], out)
		require.Equal(t, found[0][1], found[2][1], out)
		return true
	})
}

// Snapshots are saved from every node while clients write, and a mirror converges to the cluster's contents.
func TestEtcdctlSnapshotAndMirrorUnderLoad(t *testing.T) {
	t.Parallel()
	c, to := startInsecureCluster(t, 3, process.StableLeader()...), startCluster(t, 0)
	all, target := etcdEndpoints(c.Nodes), []string{to.Nodes[0].Etcd}
	requireOutput(t, all, "", "put w/base 0", "OK")
	mirrored := runInBackground(t, c.Nodes[0].Etcd, "make-mirror --prefix w/ "+target[0])
	wait.For(t, "the base is mirrored", func() bool { return strings.Contains(requireOutput(t, target, "", "get w/base"), "0") })
	stop := c.writers(4)
	for i, d := range all {
		file := filepath.Join(t.TempDir(), fmt.Sprintf("snapshot%d", i))
		out, err := etcdctl(t, []string{d}, "", "snapshot", "save", file)
		require.NoError(t, err, out)
		require.Contains(t, out, "saved")
		info, err := os.Stat(file)
		require.NoError(t, err)
		require.EqualValues(t, 32, info.Size()%512, "a whole number of 512 bytes and the checksum")
		require.Greater(t, info.Size(), int64(4096))
	}
	equalHashKV(t, all)
	a := stop()
	a.requireOnAllNodes(c)
	requireOutput(t, all, "", "put w/last z", "OK")
	wait.For(t, "the last change is mirrored: "+mirrored(), func() bool { return strings.Contains(requireOutput(t, target, "", "get w/last"), "z") })
	want := requireOutput(t, all, "", "get --prefix w/")
	require.Equal(t, want, requireOutput(t, target, "", "get --prefix w/"), "the mirror is not what it mirrors: %s", mirrored())
	require.NotContains(t, mirrored(), "Error")
}
