package warehouse_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// The response limit applies to a read, and to all ranges of a transaction together.
func TestLargeResponsesAreRejected(t *testing.T) {
	n := localNode(t, nil)
	for i := range 20 {
		_, err := n.KV.Put(t.Context(), &api.PutOp{Key: fmt.Appendf(nil, "big/%02d", i), Value: make([]byte, 1<<20)})
		require.NoError(t, err)
	}
	all := api.RangeRequest{Span: api.Prefix([]byte("big/"))}
	part := all
	part.Limit = 7

	_, err := n.KV.Range(t.Context(), &all)
	require.Equal(t, errs.TooLarge, errs.CodeOf(err), "%v", err)
	require.ErrorContains(t, err, "16777216 bytes (warehouse.max_answer_bytes)")
	res, err := n.KV.Range(t.Context(), &part)
	require.NoError(t, err)
	require.Len(t, res.Items, 7)

	txn := api.Txn{Then: []api.Op{{Range: &part}, {Range: &part}}}
	_, err = n.KV.Txn(t.Context(), &txn)
	require.NoError(t, err)
	txn.Then = append(txn.Then, api.Op{Txn: &api.Txn{Then: []api.Op{{Range: &part}}}})
	_, err = n.KV.Txn(t.Context(), &txn)
	require.Equal(t, errs.TooLarge, errs.CodeOf(err), "%v", err)
}

// leaving is the context of a caller that leaves when it was asked after so many times.
type leaving struct {
	context.Context
	after, asked atomic.Int64
}

func (l *leaving) Err() error {
	if l.asked.Add(1) > l.after.Load() {
		return context.Canceled
	}
	return nil
}

// A long read returns an error once its context is canceled.
func TestReadsStopWhenCanceled(t *testing.T) {
	n := localNode(t, nil)
	const keys = 20_000
	for i := 0; i < keys; i += 100 {
		var txn api.Txn
		for j := range 100 {
			txn.Then = append(txn.Then, api.Op{Put: &api.PutOp{Key: fmt.Appendf(nil, "k%06d", i+j)}})
		}
		_, err := n.KV.Txn(t.Context(), &txn)
		require.NoError(t, err)
	}
	_, err := n.KV.Put(t.Context(), &api.PutOp{Key: []byte("k000000"), Value: []byte("newer")})
	require.NoError(t, err)
	head, err := n.KV.Head(t.Context(), true)
	require.NoError(t, err)

	span := api.Prefix([]byte("k"))
	count := api.Op{Range: &api.RangeRequest{Span: span, MinMod: head.Revision}}
	for name, read := range map[string]func(ctx context.Context) error{
		"range": func(ctx context.Context) error {
			_, err := n.KV.Range(ctx, &api.RangeRequest{Span: span, SortBy: api.SortByMod, Limit: 1})
			return err
		},
		"past": func(ctx context.Context) error {
			_, err := n.KV.Range(ctx, &api.RangeRequest{Span: span, Revision: head.Revision - 1})
			return err
		},
		"transaction": func(ctx context.Context) error {
			_, err := n.KV.Txn(ctx, &api.Txn{Then: []api.Op{count, count, count}})
			return err
		},
		"condition": func(ctx context.Context) error {
			_, err := n.KV.Txn(ctx, &api.Txn{If: []api.Compare{{Span: span, Target: api.CompareVersion, Result: api.Greater}}})
			return err
		},
		"list": func(ctx context.Context) error {
			_, err := n.KV.Range(ctx, &api.RangeRequest{Span: span, Revision: head.Revision - 1, Limit: 1})
			return err
		},
		"difference": func(ctx context.Context) error {
			_, err := n.KV.Diff(ctx, &api.DiffRequest{Span: span, From: 1, To: head.Revision, Limit: 1})
			return err
		},
		"hash": func(ctx context.Context) error { _, err := n.KV.HashKV(ctx, 0); return err },
	} {
		ctx := &leaving{Context: t.Context()}
		ctx.after.Store(1 << 40)
		require.NoError(t, read(ctx), name)
		whole := ctx.asked.Load()

		ctx.asked.Store(0)
		ctx.after.Store(whole / 2)
		err := read(ctx)
		require.Equal(t, errs.Canceled, errs.CodeOf(err), "%s: %v, asked %d times", name, err, whole)
		require.Less(t, ctx.asked.Load(), whole/2+10, name)
	}
}
