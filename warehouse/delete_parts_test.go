package warehouse_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
	"nekoq/warehouse/api"
)

// A delete succeeds even if it has more keys than one revision may change.
func TestLargeDeletesTakeSeveralRevisions(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	const keys = 70
	n, ctx, all := localNode(t, nil), t.Context(), api.Prefix([]byte("a/"))
	put := func(key string, lease uint64) uint64 {
		res, err := n.KV.Put(ctx, &api.PutOp{Key: []byte(key), Value: make([]byte, 1<<20), Lease: lease})
		require.NoError(t, err)
		return res.Revision
	}
	fill := func(lease uint64) (revision uint64) {
		for i := range keys {
			revision = put(fmt.Sprint("a/", i), lease)
		}
		return revision
	}
	left := func() uint64 {
		res, err := n.KV.Range(ctx, &api.RangeRequest{Span: api.Prefix([]byte("a")), CountOnly: true})
		require.NoError(t, err)
		return res.Count
	}
	put("a0", 0) // the first key after the prefix

	before := fill(0)
	deleted, err := n.KV.Delete(ctx, &api.DeleteOp{Span: all})
	require.NoError(t, err)
	require.EqualValues(t, keys, deleted.Deleted)
	require.Greater(t, deleted.Revision, before+1)
	require.EqualValues(t, 1, left())

	lease, err := n.Leases.Grant(ctx, 0, time.Hour, nil)
	require.NoError(t, err)
	fill(lease.ID)
	_, err = n.Leases.Revoke(ctx, lease.ID)
	require.NoError(t, err)
	require.EqualValues(t, 1, left())
}
