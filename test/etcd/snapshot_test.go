package etcd_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/configs"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// Debian's etcdctl can inspect and restore a snapshot. The restored etcd has the same keys at every
// uncompacted revision, and the same leases, users, roles and watch history.
func TestSnapshotRestoresIntoEtcd(t *testing.T) {
	slow.Test(t, "needs etcd and etcdctl")
	t.Parallel()
	for _, compacted := range []bool{false, true} {
		t.Run(fmt.Sprintf("compacted=%v", compacted), func(t *testing.T) { snapshotIntoEtcd(t, compacted) })
	}
}

func snapshotIntoEtcd(t *testing.T, compacted bool) {
	n := node(t)
	ours := client(t, n)
	ctx := wait.Context(t)
	lease := fillForSnapshot(t, ctx, ours)
	first := int64(1)
	if compacted {
		st, err := ours.Get(ctx, "x")
		require.NoError(t, err)
		first = st.Header.Revision / 2
		_, err = ours.Compact(ctx, first)
		require.NoError(t, err)
		_, err = ours.Delete(ctx, "k3")
		require.NoError(t, err)
	}
	c := newCtl(t, n)
	dir := t.TempDir()
	file := filepath.Join(dir, "snapshot.db")
	c.says("", []string{"snapshot", "save", file}, "saved")
	newest, err := ours.Get(ctx, "", clientv3.WithPrefix())
	require.NoError(t, err)
	c.says("", []string{"snapshot", "status", file, "-w", "json"}, fmt.Sprintf(`"revision":%d,`, newest.Header.Revision))
	theirs := restored(t, c, dir, file)
	now, err := theirs.Get(ctx, "", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Equal(t, newest.Header.Revision, now.Header.Revision)
	for rev := first; rev <= newest.Header.Revision; rev++ {
		want, err := ours.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(rev))
		require.NoError(t, err)
		got, err := theirs.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(rev))
		require.NoError(t, err)
		require.Equal(t, texts(want.Kvs), texts(got.Kvs), "at revision %d of %d", rev, newest.Header.Revision)
	}
	require.Equal(t, history(t, ours, first+1, newest.Header.Revision), history(t, theirs, first+1, newest.Header.Revision))
	ttl, err := theirs.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())
	require.NoError(t, err)
	require.EqualValues(t, 1000, ttl.GrantedTTL)
	require.Len(t, ttl.Keys, 1)
	roles, err := theirs.RoleGet(ctx, "reader")
	require.NoError(t, err)
	require.Equal(t, "k", string(roles.Perm[0].Key))
	// Users keep their passwords.
	_, err = theirs.AuthEnable(ctx)
	require.NoError(t, err)
	as, err := clientv3.New(clientv3.Config{Endpoints: theirs.Endpoints(), Username: "anna", Password: "secret", DialTimeout: wait.Timeout})
	require.NoError(t, err)
	defer as.Close()
	_, err = as.Get(ctx, "k1")
	require.NoError(t, err)
	_, err = as.Put(ctx, "k1", "no")
	require.ErrorContains(t, err, "permission denied")
}

// The latest change may be to a system key, which snapshots omit. The restored etcd still starts at that
// revision, so it reuses none, and clients do not see the placeholder.
func TestSnapshotBeginsAtItsRevision(t *testing.T) {
	slow.Test(t, "needs etcd and etcdctl")
	t.Parallel()
	n := node(t)
	ours := client(t, n)
	ctx := wait.Context(t)
	_, err := ours.Put(ctx, "k", "v")
	require.NoError(t, err)
	rest(t, n, http.MethodPut, "/v1/warehouse/locks/deploy", `{"holder": "host1", "ttl": "300s"}`)
	newest, err := ours.Get(ctx, "k")
	require.NoError(t, err)
	require.Greater(t, newest.Header.Revision, newest.Kvs[0].ModRevision)
	c := newCtl(t, n)
	dir := t.TempDir()
	file := filepath.Join(dir, "snapshot.db")
	c.says("", []string{"snapshot", "save", file}, "saved")
	theirs := restored(t, c, dir, file)
	now, err := theirs.Get(ctx, "", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Equal(t, newest.Header.Revision, now.Header.Revision)
	require.Equal(t, texts(newest.Kvs), texts(now.Kvs))
	put, err := theirs.Put(ctx, "last", "v")
	require.NoError(t, err)
	require.Equal(t, newest.Header.Revision+1, put.Header.Revision)
	require.Len(t, history(t, theirs, 1, put.Header.Revision), 2)
}

// Concurrent snapshots are complete, and leave no files in the data directory. A snapshot that would use
// the disk reserve is rejected.
func TestSnapshotDiskUsage(t *testing.T) {
	data := t.TempDir()
	n := node(t, func(c *configs.Config) { c.Node.DataDir = data })
	c := client(t, n)
	ctx := wait.Context(t)
	_, err := c.Put(ctx, "k", strings.Repeat("x", 100_000))
	require.NoError(t, err)
	before := names(t, data)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			r, err := c.Snapshot(ctx)
			if !assert.NoError(t, err) {
				return
			}
			b, err := io.ReadAll(r)
			if !assert.NoError(t, err) || !assert.Equal(t, sha256.Size, len(b)%512) {
				return
			}
			sum := sha256.Sum256(b[:len(b)-sha256.Size])
			assert.Equal(t, sum[:], b[len(b)-sha256.Size:])
		})
	}
	all.Wait()
	require.Equal(t, before, names(t, data))

	full := node(t, func(c *configs.Config) { c.Cluster.Raft.DiskReserveBytes = 1 << 50 })
	r, err := client(t, full).Snapshot(ctx)
	if err == nil {
		_, err = io.ReadAll(r)
	}
	require.ErrorContains(t, err, "cluster.disk_reserve_bytes")
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
}

// Clients that stop reading hold a bounded number of snapshots, and further requests are rejected with
// the reason. When a client leaves, the next is served.
func TestUnreadSnapshotsAreBounded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := node(t)
		c := client(t, n)
		ctx := wait.Context(t)
		for i := range 3 {
			_, err := c.Put(ctx, fmt.Sprint("k", i), strings.Repeat("x", 1<<20))
			require.NoError(t, err)
		}
		leave := make([]context.CancelFunc, 4)
		for i := range leave {
			one, cancel := context.WithCancel(ctx)
			defer cancel()
			leave[i] = cancel
			r, err := c.Snapshot(one)
			require.NoError(t, err)
			defer r.Close()
			_, err = r.Read(make([]byte, 1)) // it has begun
			require.NoError(t, err)
		}
		_, err := whole(c.Snapshot(ctx))
		require.ErrorContains(t, err, "already sending 4 snapshots")
		leave[2]()
		size, err := whole(c.Snapshot(ctx))
		require.NoError(t, err)
		require.Greater(t, size, int64(3<<20))
	})
}

func whole(r io.ReadCloser, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return io.Copy(io.Discard, r)
}

func names(t *testing.T, dir string) (out []string) {
	t.Helper()
	all, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range all {
		out = append(out, e.Name())
	}
	return out
}

// fillForSnapshot leaves keys with short, long and ended lives, of transactions and of a lease.
func fillForSnapshot(t *testing.T, ctx context.Context, c *clientv3.Client) clientv3.LeaseID {
	grant, err := c.Grant(ctx, 1000)
	require.NoError(t, err)
	_, err = c.Put(ctx, "leased", "x", clientv3.WithLease(grant.ID))
	require.NoError(t, err)
	for i := range 40 {
		_, err := c.Put(ctx, fmt.Sprint("k", i%5), fmt.Sprint("v", i))
		require.NoError(t, err)
		switch i % 7 {
		case 3:
			_, err = c.Delete(ctx, fmt.Sprint("k", i%4))
		case 5:
			_, err = c.Txn(ctx).Then(clientv3.OpPut("t1", fmt.Sprint(i)), clientv3.OpPut("t2", fmt.Sprint(i)), clientv3.OpDelete("k2")).Commit()
		}
		require.NoError(t, err)
	}
	_, err = c.RoleAdd(ctx, "root")
	require.NoError(t, err)
	_, err = c.RoleAdd(ctx, "reader")
	require.NoError(t, err)
	_, err = c.RoleGrantPermission(ctx, "reader", "k", clientv3.GetPrefixRangeEnd("k"), clientv3.PermissionType(clientv3.PermRead))
	require.NoError(t, err)
	for user, role := range map[string]string{"root": "root", "anna": "reader"} {
		_, err = c.UserAdd(ctx, user, "secret")
		require.NoError(t, err)
		_, err = c.UserGrantRole(ctx, user, role)
		require.NoError(t, err)
	}
	return grant.ID
}

// restored runs Debian's etcd on a snapshot.
func restored(t *testing.T, c *ctl, dir, file string) *clientv3.Client {
	t.Helper()
	bin, err := exec.LookPath("etcd")
	if err != nil {
		t.Fatal("etcd is missing: run make deps")
	}
	peer, clientURL := "http://"+ports.Addr(t), "http://"+ports.Addr(t)
	data := filepath.Join(dir, "etcd")
	c.says("", []string{"snapshot", "restore", file, "--data-dir", data, "--name", "e", "--initial-cluster", "e=" + peer, "--initial-advertise-peer-urls", peer}, "")
	cmd := exec.Command(bin, "--data-dir", data, "--name", "e", "--initial-cluster", "e="+peer, "--initial-advertise-peer-urls", peer,
		"--listen-peer-urls", peer, "--listen-client-urls", clientURL, "--advertise-client-urls", clientURL)
	out := &bytes.Buffer{} // read once the process has ended
	cmd.Stdout, cmd.Stderr = out, out
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Log(out.String())
		}
	})
	theirs, err := clientv3.New(clientv3.Config{Endpoints: []string{strings.TrimPrefix(clientURL, "http://")}, DialTimeout: wait.Timeout})
	require.NoError(t, err)
	t.Cleanup(func() { _ = theirs.Close() })
	return theirs
}

func texts(kvs []*mvccpb.KeyValue) (out []string) {
	for _, kv := range kvs {
		out = append(out, fmt.Sprintf("%q=%q %d/%d v%d %x", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	return out
}

func history(t *testing.T, c *clientv3.Client, from, to int64) (out []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout)
	defer cancel()
	for r := range c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(from)) {
		require.NoError(t, r.Err())
		for _, e := range r.Events {
			out = append(out, fmt.Sprint(e.Type, " ", texts([]*mvccpb.KeyValue{e.Kv})))
		}
		if len(out) > 0 && r.Events[len(r.Events)-1].Kv.ModRevision == to {
			return out
		}
	}
	t.Fatal("the watch ended")
	return nil
}
