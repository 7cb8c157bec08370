package state

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

// Two nodes hash the same rows at the command's index, regardless of later writes and of what they have
// committed. The ranges together cover all rows.
func TestContentIsHashedAtTheCommandsIndex(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		a, b := open(t, Options{Mode: mode}), open(t, Options{Mode: mode})
		both := []*fixture{a, b}
		for _, f := range both {
			openSessionOn(f)
			for i := range 200 {
				f.apply(with(put(fmt.Sprintf("%03d", i), "v"), 1, uint64(i+1), uint64(i)))
			}
			if f == a {
				f.flush()
			}
		}

		var from []byte
		parts := 0
		for ; parts == 0 || from != nil; parts++ {
			var hashes [2]ContentHash
			for i, f := range both {
				f.apply(put("010", fmt.Sprint(parts)), CheckContent(from, 500))
				at := f.index
				for range i + 1 {
					f.apply(put("010", "later"))
				}
				var err error
				hashes[i], err = f.CheckedContent(t.Context(), at)
				require.NoError(t, err)
				if i == 0 {
					f.apply(put("010", "later"))
				}
			}
			require.Equal(t, hashes[0], hashes[1])
			require.NotEqual(t, from, hashes[0].Next)
			from = hashes[0].Next
		}
		require.Greater(t, parts, 5)

		_, err := a.CheckedContent(t.Context(), 1)
		require.True(t, errs.Has(err, errs.Compacted), "%v", err)
	})
}

// A check reads the file, so it detects damage in rows that no request reads.
func TestCheckFindsDamage(t *testing.T) {
	f := open(t, Options{})
	// The filler gives the table a page: bbolt may copy a smaller one when it opens it.
	f.apply(put("key", "a value of some length"), put("filler", string(make([]byte, 2048))))
	f.flush()
	f.reopen()
	flipBit(t, f.opts.Path, "a value of some length")
	f.apply(CheckContent(nil, 0))
	_, err := f.CheckedContent(context.Background(), f.index)
	require.ErrorContains(t, err, `the row "key" of table kv`)
	<-f.Done()
	require.True(t, errs.Has(f.Err(), errs.Corrupt))
}
