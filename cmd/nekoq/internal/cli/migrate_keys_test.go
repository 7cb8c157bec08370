package cli_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/keycopy"
	"nekoq/configs"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	"nekoq/warehouse/api"
)

func newRun(t testing.TB, c *client.Client) *migrate.Run {
	return &migrate.Run{
		Client: c, System: migration.Etcd, Address: "http://source", Report: migrate.NewReport(), Notef: t.Logf, Patience: time.Minute,
	}
}

func begin(t testing.TB, c *client.Client) *migrate.Run {
	run := newRun(t, c)
	require.NoError(t, run.Begin(t.Context(), "source"))
	return run
}

func open(t *testing.T, run *migrate.Run) {
	require.NoError(t, run.SetPhase(t.Context(), migration.Frozen))
	require.NoError(t, run.SetPhase(t.Context(), migration.Opening))
	require.NoError(t, keycopy.Open(t.Context(), run))
	require.NoError(t, run.SetPhase(t.Context(), migration.Open))
}

func key(name string, lease uint64) keycopy.Key {
	return keycopy.Key{Key: []byte(name), Value: []byte("secret"), CreateRevision: 3, ModRevision: 40, Version: 37, Lease: lease}
}

func list(keys ...keycopy.Key) keycopy.Keys {
	return func(yield func(keycopy.Key, error) bool) {
		for i := 0; i < len(keys) && yield(keys[i], nil); i++ {
		}
	}
}

// numbered yields n keys of 8 bytes from one buffer, and then err, if any.
func numbered(n int, err error) keycopy.Keys {
	return func(yield func(keycopy.Key, error) bool) {
		k := key("", 0)
		k.Value = make([]byte, 100)
		for i := range n {
			k.Key = fmt.Appendf(k.Key[:0], "%08d", i)
			if !yield(k, nil) {
				return
			}
		}
		if err != nil {
			yield(k, err)
		}
	}
}

func position(t *testing.T, run *migrate.Run) uint64 {
	target, err := keycopy.Inspect(t.Context(), run)
	require.NoError(t, err)
	return target.Revision
}

func TestLoadResumesAndShrinks(t *testing.T) {
	t.Parallel()
	const n = 2*api.MaxImportBatch + 1
	ctx, c := t.Context(), nodes.Local(t, func(c *configs.Config) { c.Warehouse.MaxKeyBytes = 8 }).Client()
	run := begin(t, c)

	broken := errors.New("the source is gone")
	require.ErrorIs(t, keycopy.Load(ctx, run, 50, numbered(api.MaxImportBatch+1, broken)), broken)
	require.Zero(t, position(t, run))
	require.True(t, errs.Has(keycopy.Replay(ctx, run, 51, nil), errs.Compacted))
	require.ErrorContains(t, keycopy.Load(ctx, run, 50, list(key("b", 0), key("a", 0))), "out of order")
	require.NoError(t, run.SetPhase(ctx, migration.Frozen))
	require.ErrorContains(t, run.SetPhase(ctx, migration.Opening), "incomplete")

	for _, step := range []struct{ revision, keys uint64 }{{60, n}, {60, n - 1}, {70, 500}, {45, 3}} {
		require.NoError(t, keycopy.Load(ctx, run, step.revision, numbered(int(step.keys), nil)))
		require.Equal(t, step.revision, position(t, run))
		require.NoError(t, keycopy.Verify(ctx, run, step.revision, numbered(int(step.keys), nil), nil))
		require.Empty(t, run.Report.Differences)

		count, err := client.Call(ctx, c, &api.Range, &api.RangeRequest{Span: api.Prefix([]byte("0")), CountOnly: true})
		require.NoError(t, err)
		require.Equal(t, step.keys, count.Count)
	}
}

func TestVerifyNamesDifferences(t *testing.T) {
	t.Parallel()
	ctx, run := t.Context(), begin(t, nodes.Local(t).Client())
	require.NoError(t, keycopy.Load(ctx, run, 50, list(key("a", 0), key("b", 1), key("d", 0))))
	require.NoError(t, keycopy.SetLeases(ctx, run, []keycopy.Lease{{ID: 2, TTL: 2000}, {ID: 9, TTL: 2000}}))
	require.NoError(t, keycopy.SetLeases(ctx, run, []keycopy.Lease{{ID: 2, TTL: 3000}}))

	changed := key("b", 0)
	changed.Value = []byte("another secret")
	require.NoError(t, keycopy.Verify(ctx, run, 0, list(key("a", 0), changed, key("c", 0)), []keycopy.Lease{{ID: 2, TTL: 4000}, {ID: 3, TTL: 1000}}))
	require.Equal(t, []migrate.Finding{
		{Kind: "key", Name: "b", Reason: "the value differs; lease 0 in the source, 1 in NekoQ"},
		{Kind: "key", Name: "c", Reason: "missing in NekoQ"},
		{Kind: "key", Name: "d", Reason: "only in NekoQ"},
		{Kind: "lease", Name: "0000000000000001", Reason: "only in NekoQ"},
		{Kind: "lease", Name: "0000000000000002", Reason: "TTL 4s in the source, 3s in NekoQ"},
		{Kind: "lease", Name: "0000000000000003", Reason: "missing in NekoQ"},
	}, run.Report.Differences)
}

func TestPreflight(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), nodes.Local(t).Client()
	_, err := c.KV().Put(ctx, "mine", nil)
	require.NoError(t, err)
	_, err = keycopy.Inspect(ctx, newRun(t, c))
	require.ErrorContains(t, err, "already has 1 keys")

	_, err = c.KV().Delete(ctx, "mine")
	require.NoError(t, err)
	require.NoError(t, c.KV().SetQuota(ctx, api.Quota{Prefix: "a", MaxKeys: 1}))
	require.NoError(t, c.KV().SetStoreLimit(ctx, 1<<20))
	target, err := keycopy.Inspect(ctx, newRun(t, c))
	require.NoError(t, err)

	large := keycopy.Key{Key: []byte("b"), Value: make([]byte, 2<<20)}
	for _, k := range []keycopy.Key{key("", 0), key("/_sys/a", 0), key("_sys/a", 0), key(strings.Repeat("a", 4097), 0), key("a", 1<<63), large} {
		require.NotEmpty(t, target.Reject(k), "%.20s", k.Key)
	}
	require.Empty(t, target.Reject(key("a", 7)))

	target.Add(key("a1", 0))
	require.NoError(t, target.CheckRoom(ctx, newRun(t, c)))
	target.Add(key("a2", 0))
	require.ErrorContains(t, target.CheckRoom(ctx, newRun(t, c)), `2 keys with the prefix "a"`)
	target.Add(large)
	require.ErrorContains(t, target.CheckRoom(ctx, newRun(t, c)), "is 1048576")
	require.ErrorContains(t, keycopy.Load(ctx, begin(t, c), 50, list(key("a1", 0), key("a2", 0))), "too little room")
}

func TestLeasesWaitForTheCutOver(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := nodes.NewCluster(t, nodes.Options{})
		ctx, c := t.Context(), cluster.Client()
		run := begin(t, c)
		require.NoError(t, keycopy.Load(ctx, run, 1_000_000, list(key("leader", 7))))
		require.NoError(t, keycopy.SetLeases(ctx, run, []keycopy.Lease{{ID: 7, TTL: 3000}}))

		for _, n := range cluster.Nodes {
			n.Stop()
			n.Start().WaitReady()
		}
		time.Sleep(6 * time.Second)
		_, err := c.KV().Put(ctx, "a", nil)
		require.ErrorContains(t, err, readOnly)

		open(t, run)
		time.Sleep(3 * time.Second)
		_, err = c.KV().Get(ctx, "leader")
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		_, err = c.KV().Get(ctx, "leader")
		require.True(t, errs.Has(err, errs.NotFound), "%v", err)

		put, err := c.KV().Put(ctx, "a", nil)
		require.NoError(t, err)
		require.EqualValues(t, 1_000_003, put.Revision)
		require.Greater(t, put.StoreRevision, put.Revision)
	})
}

// One operation is one key.
func BenchmarkLoadAndVerify(b *testing.B) {
	run := begin(b, nodes.Local(b).Client())
	b.ResetTimer()
	require.NoError(b, keycopy.Load(b.Context(), run, 50, numbered(b.N, nil)))
	loaded := b.Elapsed()

	require.NoError(b, keycopy.VerifyKeys(b.Context(), run, 50, numbered(b.N, nil)))
	require.Empty(b, run.Report.Differences)
	b.ReportMetric(float64(b.Elapsed()-loaded)/float64(b.N), "verify-ns/op")
}
