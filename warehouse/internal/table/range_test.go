package table

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/testkit/slow"
	"nekoq/warehouse/api"
)

// In every sort order, a limited range returns a prefix of the unlimited result, and holds little more
// memory than that needs.
func TestLimitOfSortedRanges(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	s := openStore(t)
	r := rand.New(rand.NewPCG(1, 2))
	const keys = 10 * largeResultItems
	var cmds []command.Command
	for range 2 * keys {
		c := PutCommand{Key: fmt.Appendf(nil, "k%06d", r.IntN(keys)), Value: fmt.Append(nil, r.IntN(100)), IfRevision: AnyRevision}
		cmds = append(cmds, command.Command{Kind: KindPut, Payload: c.Encode()})
	}
	s.apply(cmds...)

	v := s.m.View()
	defer v.Release()
	held, most := int64(0), int64(0)
	q := Query{R: v, Meta: s.meta(), Counts: FrozenCounts(v), Reserve: func(n int64) error {
		held += n
		most = max(most, held)
		return nil
	}}
	own := func(b []byte) []byte { return append([]byte{}, b...) }
	for by := api.SortByKey; by <= api.SortByValue; by++ {
		for _, order := range []api.SortOrder{api.Ascending, api.Descending} {
			for _, oldest := range []uint64{0, keys} {
				req := api.RangeRequest{Span: api.Prefix([]byte("k")), SortBy: by, Order: order, MinMod: oldest}
				all, err := q.Range(&req, own)
				require.NoError(t, err)
				for _, limit := range []int{1, 7, 3 * largeResultItems} {
					req.Limit, held, most = int64(limit), 0, 0
					got, err := q.Range(&req, own)
					require.NoError(t, err)
					require.Equal(t, all.Items[:limit], got.Items, "%+v", req)
					require.True(t, got.More)
					require.Equal(t, all.Count, got.Count)
					require.LessOrEqual(t, most, int64(2*max(limit, largeResultItems)+1)*(itemBytes+20), "%+v", req)
					require.Equal(t, sizeOfAll(got.Items), held, "%+v", req)
				}
			}
		}
	}
}

func sizeOfAll(items []api.KV) (n int64) {
	for i := range items {
		n += sizeOf(&items[i])
	}
	return n
}

// A range fails at the first item for which no memory is available, and a large range fails earlier.
func TestRangesReserveMemory(t *testing.T) {
	s := openStore(t)
	const keys = 8 * largeResultItems
	var cmds []command.Command
	for i := range keys {
		c := PutCommand{Key: fmt.Appendf(nil, "k%06d", i), Value: make([]byte, 100), IfRevision: AnyRevision}
		cmds = append(cmds, command.Command{Kind: KindPut, Payload: c.Encode()})
	}
	s.apply(cmds...)

	v := s.m.View()
	defer v.Release()
	full, copied := errors.New("full"), 0
	for _, room := range []int64{300, 500_000, keys * itemBytes} {
		left := room
		q := Query{R: v, Meta: s.meta(), Counts: FrozenCounts(v), Reserve: func(n int64) error {
			if n > left {
				return full
			}
			left -= n
			return nil
		}}
		copied = 0
		keep := func(b []byte) []byte { copied += len(b); return b }
		_, err := q.Range(&api.RangeRequest{Span: api.Prefix([]byte("k"))}, keep)
		require.ErrorIs(t, err, full)
		require.LessOrEqual(t, copied, min(int(room), (largeResultItems+1)*107))
	}
}

// scanned counts the rows that a reader shows.
type scanned struct {
	state.Reader
	rows int
}

func (s *scanned) Scan(t state.TableID, start, end []byte, fn func(key, value []byte) bool) {
	s.Reader.Scan(t, start, end, func(k, v []byte) bool { s.rows++; return fn(k, v) })
}

// A page with a total count reads about as many rows for a large range as for a small one.
func TestCountingReadsNoKeys(t *testing.T) {
	s := openStore(t)
	const keys = 20_000
	var cmds []command.Command
	for i := range keys {
		c := PutCommand{Key: fmt.Appendf(nil, "k%06d", i), IfRevision: AnyRevision}
		cmds = append(cmds, command.Command{Kind: KindPut, Payload: c.Encode()})
	}
	s.apply(cmds...)

	v := s.m.View()
	defer v.Release()
	r := &scanned{Reader: v}
	q := Query{R: r, Meta: s.meta(), Counts: FrozenCounts(v)}
	res, err := q.Range(&api.RangeRequest{Span: api.Prefix([]byte("k")), Limit: 1, MaxBytes: 100}, func(b []byte) []byte { return b })
	require.NoError(t, err)
	require.EqualValues(t, keys, res.Count)
	require.Less(t, r.rows, keys/10)
}
