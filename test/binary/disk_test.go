package binary_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// namespacesVar is set in the process that inNamespaces starts.
const namespacesVar = "TEST_IN_NAMESPACES"

// inNamespaces reruns the calling test in a child process with private mount or network namespaces, and
// returns true only in the child. A non-root user also gets a user namespace.
func inNamespaces(t *testing.T, kinds uintptr) bool {
	t.Helper()
	if os.Getenv(namespacesVar) != "" {
		require.NoError(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
		return true
	}
	run := func(flags uintptr) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=30m", "-test.parallel="+flag.Lookup("test.parallel").Value.String())
		cmd.Env = append(os.Environ(), namespacesVar+"=1", "TEST_NEKOQ_BIN="+bin)
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags, Pdeathsig: syscall.SIGKILL}
		if flags&syscall.CLONE_NEWUSER != 0 {
			cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
			cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
		}
		return cmd.CombinedOutput()
	}
	out, err := run(kinds)
	if errors.Is(err, syscall.EPERM) {
		out, err = run(kinds | syscall.CLONE_NEWUSER)
	}
	t.Logf("%s", out)
	require.NoError(t, err)
	require.Contains(t, string(out), "--- PASS: "+t.Name())
	return false
}

// mountDisk mounts a new file system of the given size at dir.
func mountDisk(t *testing.T, dir string, size int) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)))
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
}

// fillDisk fills the file system at dir, leaving spare bytes free.
func fillDisk(t *testing.T, dir string, spare int64) (free func()) {
	t.Helper()
	name := filepath.Join(dir, "filler")
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer f.Close()
	var st syscall.Statfs_t
	require.NoError(t, syscall.Statfs(dir, &st))
	block := make([]byte, st.Bsize)
	for n := int64(st.Bavail) - spare/st.Bsize; n > 0; n-- {
		if _, err := f.Write(block); err != nil {
			require.ErrorIs(t, err, syscall.ENOSPC)
			break
		}
	}
	t.Cleanup(func() { _ = os.Remove(name) }) // after a failure
	return func() { require.NoError(t, os.Remove(name)) }
}

// load is a set of writers that run until stop, and the results of their writes.
type load struct {
	acked
	errors map[errs.Code]int
	count  int
	stop   func()
}

// counts returns the number of acknowledged writes, and of those rejected with the given code.
func (l *load) counts(code errs.Code) (acknowledged, rejected int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count, l.errors[code]
}

// startLoad starts writers of values of the given size under unique keys. They write only a few hundred
// per second, so that they do not fill the other disks.
func (c *cluster) startLoad(prefix string, size int, endpoints ...string) *load {
	ctx, cancel := context.WithCancel(c.T.Context())
	l := &load{acked: acked{values: map[string]string{}}, errors: map[errs.Code]int{}}
	cl := c.ConnectTo(endpoints...)
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			pause := time.NewTicker(20 * time.Millisecond)
			defer pause.Stop()
			for i := 0; ; i++ {
				select {
				case <-pause.C:
				case <-ctx.Done():
					return
				}
				key := fmt.Sprintf("w/%s/%d/%06d", prefix, w, i)
				value := fmt.Sprintf("value %d %s", i, strings.Repeat("v", size))
				ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
				_, err := cl.KV().Put(ctx, key, []byte(value))
				cancel()
				l.mu.Lock()
				if err == nil {
					l.values[key], l.count = value, l.count+1
				} else {
					l.errors[errs.CodeOf(err)]++
				}
				l.mu.Unlock()
			}
		})
	}
	l.stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	c.T.Cleanup(l.stop)
	return l
}

// until waits for a condition of the load.
func (l *load) until(t *testing.T, what string, f func(acknowledged int) bool) {
	t.Helper()
	wait.NoError(t, what, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !f(l.count) {
			return fmt.Errorf("%d acknowledged, errors %v", l.count, l.errors)
		}
		return nil
	})
}

// requireReadable checks that a node serves all kinds of reads over REST and the client port.
func (c *cluster) requireReadable(n *process.Nekoq, key, value string) {
	c.T.Helper()
	require.True(c.T, harness.Running(n), n.Logs())
	cl := c.ConnectTo(n.Native)
	for _, options := range [][]client.KVOption{nil, {client.Stale()}} {
		got, err := cl.KV().Get(c.T.Context(), key, options...)
		require.NoError(c.T, err, n.ID)
		require.Equal(c.T, value, string(got.Value))
	}
	code, body := harness.Call(c.T, n, "GET", "/v1/warehouse/kv/"+key+"?raw=true", "")
	require.Equal(c.T, http.StatusOK, code, body)
	require.Equal(c.T, value, body)
}

// requireStaleReadsOnly checks a node that has no space for its log. It must serve stale reads, and
// reject other reads with advice to use another node instead of timing out. A client that knows the other
// nodes fails over automatically.
func (c *cluster) requireStaleReadsOnly(n *process.Nekoq, key, value string) {
	c.T.Helper()
	code, body := harness.Call(c.T, n, "GET", "/v1/warehouse/kv/"+key+"?raw=true&consistency=stale", "")
	require.Equal(c.T, http.StatusOK, code, body)
	require.Equal(c.T, value, body)

	// A node that trims its log gains space, and catches up for a while.
	wait.NoError(c.T, "the full node rejects reads", func() error {
		fillDisk(c.T, filepath.Join(n.Dir, "raft"), 0)
		code, body := harness.Call(c.T, n, "GET", "/v1/warehouse/kv/"+key, "")
		if code != http.StatusInsufficientStorage || !strings.Contains(body, "try another node, or use a stale read") {
			return fmt.Errorf("a read: %d %s", code, body)
		}
		if code, body = harness.Call(c.T, n, "GET", "/readyz", ""); code != http.StatusServiceUnavailable || !strings.Contains(body, "storage_full") {
			return fmt.Errorf("/readyz: %d %s", code, body)
		}
		return nil
	})

	endpoints := []string{n.Native}
	for _, other := range c.Nodes {
		if other != n {
			endpoints = append(endpoints, other.Native)
		}
	}
	got, err := c.ConnectTo(endpoints...).KV().Get(c.T.Context(), key)
	require.NoError(c.T, err)
	require.Equal(c.T, value, string(got.Value))
}

// The disk of a LocalSwitch fills up under load. Writes fail with an error that names the file, reads
// continue, and writes resume without a restart when space is freed. The same holds for a server started
// on the full disk.
func TestDiskFullLocalSwitch(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	c := prepareCluster(t, 0)
	n := c.Nodes[0]
	mountDisk(t, n.Dir, 64<<20)
	c.Start()
	_, err := c.Client.KV().Put(t.Context(), "before", []byte("here"))
	require.NoError(t, err)
	l := c.startLoad("local", 20_000, n.Native)
	for round := range 2 {
		l.until(t, "writes", func(count int) bool { return count >= 50*(round+1) })
		free := fillDisk(t, n.Dir, 0)
		_, had := l.counts(errs.StorageFull)
		l.until(t, "storage_full", func(int) bool { return l.errors[errs.StorageFull] > had+20 })
		code, body := harness.Call(t, n, "PUT", "/v1/warehouse/kv/big", strings.Repeat("x", 1<<20))
		require.Equal(t, http.StatusInsufficientStorage, code, body)
		require.Contains(t, body, `"code":"storage_full"`)
		require.Contains(t, body, filepath.Join(n.Dir, "state.db"))
		c.requireReadable(n, "before", "here")
		if round == 1 { // repeat with a server started on the full disk
			n.Kill()
			require.NoError(t, n.Start()) // the first failed write makes it unready
			require.NoError(t, n.Alive(t.Context(), wait.Timeout))
			c.requireReadable(n, "before", "here")
		}
		free()
		count, _ := l.counts("")
		l.until(t, "writes after space returned", func(now int) bool { return now > count+20 })
		n.WaitReady(t)
		require.True(t, harness.Running(n))
	}
	l.stop()
	t.Logf("%d acknowledged, errors %v", l.count, l.errors)
	n.Kill()
	c.Restart(n)
	l.requireOnAllNodes(c)
}

// One disk of a cluster fills up: the log's or the state file's, on the leader or a follower, completely
// or below the reserve. Every node keeps serving reads, and writes either succeed or fail with a specific
// code. When space is freed, the cluster recovers without a restart and has all acknowledged writes.
func TestDiskFullCluster(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	const reserve = 16 << 20
	for name, run := range map[string]struct {
		store   string
		reserve int64
	}{"last block of wal": {"wal", 0}, "last block of bolt": {"bolt", 0}, "reserve": {"wal", reserve}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := prepareCluster(t, 3, process.StableLeader(
				"cluster.log_store="+run.store, fmt.Sprintf("cluster.disk_reserve_bytes=%d", run.reserve),
				"cluster.wal_segment_bytes=262144", "cluster.snapshot_log_bytes=4194304", "cluster.trailing_log_bytes=4194304",
			)...)
			for _, n := range c.Nodes {
				mountDisk(t, n.Dir, 256<<20)
				mountDisk(t, filepath.Join(n.Dir, "raft"), 96<<20)
			}
			c.Start()
			_, err := c.Client.KV().Put(t.Context(), "before", []byte("here"))
			require.NoError(t, err)
			for _, disk := range []string{"raft", "state"} {
				for _, role := range []string{"leader", "follower"} {
					t.Run(role+"'s "+disk, func(t *testing.T) {
						sub := &cluster{new(*c.Cluster)}
						sub.T = t
						sub.oneDiskFull(disk, role, run.reserve/2)
					})
				}
			}
		})
	}
}

// oneDiskFull fills one disk of one node except for spare bytes, and then frees it.
func (c *cluster) oneDiskFull(disk, role string, spare int64) {
	t, folder := c.T, ""
	if disk == "raft" {
		folder = disk
	}
	size := 4000
	if spare > 0 && disk == "raft" {
		size = 50 // a follower keeps writing below its reserve, and must not exhaust it
	}
	l := c.startLoad(fmt.Sprint(role, disk, spare), size, process.Endpoints(c.Nodes)...)
	l.until(t, "writes", func(count int) bool { return count > 50 })

	n := c.Leader() // as late as possible, because the start of the load may cause an election
	if role == "follower" {
		n = c.OtherThan(n)
	}
	free := fillDisk(t, filepath.Join(n.Dir, folder), spare)
	began, _ := l.counts("")
	if role == "leader" && (disk == "state" || spare > 0) {
		l.until(t, "writes refused while "+n.ID+" is full", func(int) bool { return l.errors[errs.StorageFull] > 20 })
	} else {
		l.until(t, "writes through the others while "+n.ID+" is full", func(count int) bool { return count > began+200 })
	}
	for _, other := range c.Nodes {
		if other != n || spare > 0 || disk == "state" {
			c.requireReadable(other, "before", "here")
		} else {
			c.requireStaleReadsOnly(n, "before", "here")
		}
	}
	if role == "leader" && (disk == "state" || spare > 0) {
		// The node transfers leadership automatically and reports its full disk.
		l.until(t, "writes under another leader", func(now int) bool { return now > began+100 })
		c.awaitOtherLeader(n)
	}
	free()
	count, _ := l.counts("")
	l.until(t, "writes after space returned", func(now int) bool { return now > count+50 })
	l.stop()
	t.Logf("%s %s: %d acknowledged, errors %v", n.ID, role, l.count, l.errors)
	for _, n := range c.Nodes {
		n.WaitReady(t)
	}
	l.requireOnAllNodes(c)
	c.RequireEqualHashes()
}

// awaitOtherLeader waits until a node other than n leads, and the cluster status reports that n's disk is full.
func (c *cluster) awaitOtherLeader(n *process.Nekoq) {
	c.T.Helper()
	cl := c.ConnectTo(process.Endpoints(c.Nodes)...)
	wait.NoError(c.T, "another node leads", func() error {
		s, err := cl.ClusterStatus(c.T.Context())
		if err != nil {
			return err
		}
		for _, m := range s.Nodes {
			if m.ID == n.ID && (m.Leader || m.Disk == nil || !m.Disk.Full || m.Reason == "") {
				return fmt.Errorf("%+v, disk %+v", m, m.Disk)
			}
		}
		if s.LeaderID == "" {
			return errors.New("nobody leads")
		}
		return nil
	})
}

// Every disk of a cluster is below its reserve. Writes are rejected and the status reports the cause.
// Membership changes must still work, because they may be the only way to recover.
func TestMembershipChangeWithAllDisksLow(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	const reserve = 16 << 20
	c := prepareCluster(t, 3, process.StableLeader(fmt.Sprintf("cluster.disk_reserve_bytes=%d", reserve), "cluster.wal_segment_bytes=262144")...)
	for _, n := range c.Nodes {
		mountDisk(t, n.Dir, 64<<20)
	}
	c.Start()
	_, err := c.Client.KV().Put(t.Context(), "before", []byte("here"))
	require.NoError(t, err)
	for _, n := range c.Nodes {
		fillDisk(t, n.Dir, reserve/2)
	}
	cl := c.ConnectTo(process.Endpoints(c.Nodes)...) // one without a session
	wait.NoError(t, "the status says that all disks are low", func() error {
		s, err := cl.ClusterStatus(t.Context())
		if err != nil {
			return err
		}
		for _, m := range s.Nodes {
			if m.Leader && strings.Contains(m.Reason, "no other voter can take over") {
				return nil
			}
		}
		return fmt.Errorf("%+v", s.Nodes)
	})
	_, err = c.Client.KV().Put(t.Context(), "refused", []byte("x"))
	require.Equal(t, errs.StorageFull, errs.CodeOf(err))

	gone := c.Follower()
	for range 2 { // and it may be repeated
		_, err = cl.RemoveMember(t.Context(), gone.ID, false)
		require.NoError(t, err)
	}
	var leader string
	wait.For(t, "two voters are left", func() bool { // as the node that is asked has them
		s, err := cl.ClusterStatus(t.Context())
		require.NoError(t, err)
		leader = s.LeaderID
		return s.Quorum.Voters == 2
	})
	_, err = cl.PromoteMember(t.Context(), leader)
	require.NoError(t, err, "it votes already")
}

// nats-server disables its streams when their disk is full. They must return with all acknowledged
// messages when space is freed.
func TestStreamsRecoverFromAFullDisk(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	for name, nodes := range map[string]int{"LocalSwitch": 0, "cluster": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // both mostly wait for a timeout
			fillDiskOfStreams(t, nodes)
		})
	}
}

func fillDiskOfStreams(t *testing.T, nodes int) {
	c := prepareCluster(t, nodes)
	n := c.Nodes[0]
	mountDisk(t, n.Dir, 256<<20)
	c.Start()
	c.write(n, "PUT", "/v1/mq/topics/events", `{"kind":"log"}`)
	c.write(n, "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"before"}]}`)

	free := fillDisk(t, n.Dir, 0)
	large := `{"messages":[{"text":"` + strings.Repeat("x", 100<<10) + `"}]}`
	status, _ := harness.Call(t, n, "POST", "/v1/mq/topics/events/messages", large)
	require.GreaterOrEqual(t, status, 500)
	needsAttention := func() bool {
		_, notices := harness.Call(t, n, "GET", "/v1/system/attention", "")
		return strings.Contains(notices, "streams_given_up") || strings.Contains(notices, "streams_disk_full")
	}
	wait.For(t, "the streams need attention", needsAttention)
	free()
	wait.For(t, "they need none any more", func() bool { return !needsAttention() })

	c.write(n, "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"after"}]}`)
	_, page := harness.Call(t, n, "GET", "/v1/mq/topics/events/log", "")
	require.Regexp(t, `"before".*"after"`, page)
}
