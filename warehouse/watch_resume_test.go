package warehouse_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/api"
)

// Every watcher resumes after a reconnect, and an idle one from an old revision.
func TestAnIdleWatchResumesWithoutReadingTheLog(t *testing.T) {
	for _, req := range []api.WatchRequest{{Start: []byte("mine"), Exact: true}, {Start: []byte("m"), End: []byte("n")}} {
		n, ctx := localNode(t, nil), wait.Context(t)
		put, err := n.KV.Put(ctx, &api.PutOp{Key: []byte("mine")})
		require.NoError(t, err)
		req.After = put.Revision

		growth.CheckConstant(t, 50, func(int) { fillKeys(t, n, 2) }, func() {
			w, err := n.KV.Watch(ctx, &req)
			require.NoError(t, err)
			defer w.Close()

			batch, err := w.Past(ctx)
			require.NoError(t, err)
			require.Empty(t, batch.Events)
			require.Greater(t, batch.Revision, req.After)
		})
	}
}

func TestAResumedWatchMissesNoChange(t *testing.T) {
	n, ctx := localNode(t, nil), wait.Context(t)
	put := func(key string) api.Op { return api.Op{Put: &api.PutOp{Key: []byte(key)}} }
	remove := func(key string) api.Op { return api.Op{Delete: &api.DeleteOp{Span: api.One([]byte(key))}} }
	changes := []api.Op{put("m1"), put("m2"), put("m1"), remove("m2"), put("m3"), remove("m3"), remove("m1")}

	for _, change := range changes {
		res, err := n.KV.Txn(ctx, &api.Txn{Then: []api.Op{change}})
		require.NoError(t, err)
		for range 50 {
			fillKeys(t, n, 1)
		}

		w, err := n.KV.Watch(ctx, &api.WatchRequest{Start: []byte("m"), End: []byte("n"), From: res.Revision})
		require.NoError(t, err)
		batch, err := w.Past(ctx)
		w.Close()
		require.NoError(t, err)
		require.Len(t, batch.Events, 1)
	}
}
