package binary_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// requireExitWith waits for the process to exit, and requires its output to contain the given words.
func requireExitWith(t *testing.T, n *process.Nekoq, words ...string) {
	t.Helper()
	wait.Receive(t, n.ID+" exits", n.Done())
	require.NotZero(t, n.ExitCode())
	for _, w := range words {
		require.Contains(t, n.Logs(), w)
	}
}

func TestPortInUseNamesTheSetting(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	for setting, addr := range map[string]string{"http.listen": c.Nodes[0].HTTP, "native.listen": c.Nodes[0].Native, "warehouse.etcd.listen": c.Nodes[0].Etcd} {
		other, err := process.NewNekoq(process.Options{Bin: bin, Dir: t.TempDir()})
		require.NoError(t, err)
		require.NoError(t, other[0].Start("--set", setting+"="+addr))
		requireExitWith(t, other[0], setting, addr)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	node, err := process.NewNekoq(process.Options{Bin: bin, Dir: t.TempDir(), Nodes: 1, Set: []string{"cluster.listen=" + ln.Addr().String(), `cluster.peers=["n1=` + ln.Addr().String() + `"]`}})
	require.NoError(t, err)
	require.NoError(t, node[0].Start())
	requireExitWith(t, node[0], "cluster.listen", ln.Addr().String())
}

func TestDataDirInUse(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	other, err := process.NewNekoq(process.Options{Bin: bin, Dir: c.Dir})
	require.NoError(t, err)
	require.NoError(t, other[0].Start())
	requireExitWith(t, other[0], "state.db")
}

// damage overwrites the middle of a file.
func damage(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	info, err := f.Stat()
	require.NoError(t, err)
	junk := []byte(strings.Repeat("damaged!", 1024))
	for at := int64(0); at < min(info.Size(), 64<<10); at += int64(len(junk)) {
		_, err = f.WriteAt(junk, at)
		require.NoError(t, err)
	}
}

func TestCorruptStateFileIsRejected(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	c.Nodes[0].Kill()
	damage(t, filepath.Join(c.Nodes[0].Dir, "state.db"))
	require.NoError(t, c.Nodes[0].Start())
	requireExitWith(t, c.Nodes[0], filepath.Join(c.Nodes[0].Dir, "state.db"))
}

func TestCorruptLogIsRejected(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "bolt"} {
		t.Run(store, func(t *testing.T) {
			c := startCluster(t, 1, "cluster.log_store="+store)
			for i := range 50 {
				_, err := c.Client.KV().Put(t.Context(), "k", []byte(strings.Repeat("v", i)))
				require.NoError(t, err)
			}
			c.Nodes[0].Kill()
			var biggest string
			var size int64
			require.NoError(t, filepath.Walk(filepath.Join(c.Nodes[0].Dir, "raft"), func(p string, info os.FileInfo, err error) error {
				if err == nil && !info.IsDir() && info.Size() > size {
					biggest, size = p, info.Size()
				}
				return err
			}))
			require.NotEmpty(t, biggest)
			damage(t, biggest)
			require.NoError(t, c.Nodes[0].Start())
			requireExitWith(t, c.Nodes[0], filepath.Join(c.Nodes[0].Dir, "raft"))
		})
	}
}

// A node that returns with an empty disk under its old ID is rejected, with instructions for the operator.
func TestWipedNodeCannotReuseItsID(t *testing.T) {
	t.Parallel()
	c := startInsecureCluster(t, 3) // a secure node would lose its settings and its certificate too
	n := c.Follower()
	n.Kill()
	require.NoError(t, os.RemoveAll(n.Dir))
	require.NoError(t, n.Start())
	requireExitWith(t, n, "cluster remove "+n.ID, "cluster invite "+n.ID)
	_, err := c.Client.KV().Put(t.Context(), "still", []byte("works"))
	require.NoError(t, err)
}

// Services can be disabled individually. /readyz and requests to a disabled service name the setting.
func TestDisabledServices(t *testing.T) {
	t.Parallel()
	for _, service := range []string{"numgen", "warehouse"} {
		c := startCluster(t, 0, "services."+service+"=false")
		code, body := harness.Call(t, c.Nodes[0], "GET", "/readyz?verbose", "")
		require.Equal(t, 200, code)
		require.Contains(t, body, service+": off (services."+service+" = false)")
		code, body = harness.Call(t, c.Nodes[0], "GET", "/v1/"+service+"/x/1", "")
		require.Equal(t, 503, code)
		require.Contains(t, body, "service_off")
		require.Contains(t, body, "services."+service)
	}
}

func TestEmptiedStateFileIsRejected(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 0).Nodes[0]
	n.Kill()
	require.NoError(t, os.Truncate(filepath.Join(n.Dir, "state.db"), 0))
	require.NoError(t, n.Start())
	requireExitWith(t, n, "state.db", "truncated to 0 bytes")
}

func TestMovedDataDirStopsTheServer(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 0).Nodes[0]
	require.NoError(t, os.Rename(n.Dir, n.Dir+".moved"))
	requireExitWith(t, n, "moved or removed")
}
