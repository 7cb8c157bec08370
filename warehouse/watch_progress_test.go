package warehouse_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// nextWithin returns the next batch of w, or false if there is none within d.
func nextWithin(t *testing.T, w *warehouse.Watcher, d time.Duration) (api.WatchBatch, bool) {
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Millisecond)
	defer cancel()
	batch, err := w.Next(ctx)
	if err != nil {
		require.Error(t, ctx.Err(), "%v", err)
	}
	return batch, err == nil
}

func watchThrough(t *testing.T, kv *warehouse.Service, listener string) *warehouse.Watcher {
	ctx := auth.NewContext(t.Context(), auth.Principal{Name: auth.Anonymous, Door: listener})
	w, err := kv.Watch(ctx, &api.WatchRequest{Start: []byte("watched"), Exact: true, Now: true})
	require.NoError(t, err)
	t.Cleanup(w.Close)
	return w
}

func TestClientPortReportsProgressOnlyAfterAWrite(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		kv := localNode(t, nil).KV
		interval := kv.Limits().WatchProgress
		put := func(key string) uint64 {
			result, err := kv.Put(t.Context(), &api.PutOp{Key: []byte(key)})
			require.NoError(t, err)
			return result.Revision
		}

		var watchers []*warehouse.Watcher // enough for every group
		for range 3000 {
			watchers = append(watchers, watchThrough(t, kv, "native"))
		}

		for range 3 {
			_, ok := nextWithin(t, watchers[0], 100*interval)
			require.False(t, ok, "nothing has changed")

			revision := put("other")
			time.Sleep(interval)
			for _, w := range watchers {
				batch, ok := nextWithin(t, w, 0)
				require.True(t, ok)
				require.Equal(t, api.WatchBatch{Revision: revision}, batch)
			}
		}

		revision := put("watched")
		for _, w := range watchers {
			batch, _ := nextWithin(t, w, 0)
			require.Len(t, batch.Events, 1)
			require.Equal(t, revision, batch.Revision)
		}
	})
}

func TestOtherListenersReportProgressAtEveryInterval(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		kv := localNode(t, nil).KV
		_, err := kv.Put(t.Context(), &api.PutOp{Key: []byte("other")})
		require.NoError(t, err)

		w := watchThrough(t, kv, "http")
		for range 3 {
			_, ok := nextWithin(t, w, kv.Limits().WatchProgress)
			require.True(t, ok)
		}
	})
}
