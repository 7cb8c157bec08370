package state

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
)

// flipBit changes one bit at every place where the file holds what, some bytes into it.
func flipBit(t *testing.T, path, what string) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	found := 0
	for at := 0; ; at++ {
		next := bytes.Index(content[at:], []byte(what))
		if next < 0 {
			break
		}
		at += next
		found++
		_, err := file.WriteAt([]byte{content[at+len(what)/2] ^ 1}, int64(at+len(what)/2))
		require.NoError(t, err)
	}
	require.NotZero(t, found, "the file does not hold %.20q", what)
}

// A key or value with a flipped bit is never served. The machine halts and names the row, and the next
// start rejects the file.
func TestDamagedRowsAreNotServed(t *testing.T) {
	small, large := strings.Repeat("small", 40), strings.Repeat("large", 40_000)
	for name, damage := range map[string]struct{ key, what string }{
		"small value": {"small", small},
		"large value": {"large", large},
		"key":         {"a key of some length", "a key of some length"},
	} {
		modes(t, func(t *testing.T, mode Mode) {
			t.Run(name, func(t *testing.T) {
				f := open(t, Options{Mode: mode})
				f.apply(put("small", small), put("large", large), put("a key of some length", "v"))
				f.flush()
				f.reopen()
				flipBit(t, f.opts.Path, damage.what)

				v := f.View()
				defer v.Release()
				require.Panics(t, func() { v.Scan(tblKV, nil, nil, func(_, _ []byte) bool { return true }) })
				<-f.Done()
				require.True(t, errs.Has(f.Err(), errs.Corrupt), "%v", f.Err())
				require.ErrorContains(t, f.Err(), f.opts.Path)
				var heads []byte // a scan for keys neither reads nor verifies large values
				if name == "large value" {
					ReadHeads(v, true).Scan(tblKV, nil, nil, func(k, _ []byte) bool { heads = append(heads, k[0]); return true })
					require.Equal(t, "als", string(heads))
				}
				v.Release()
				_ = f.Machine.Close()

				require.ErrorContains(t, CheckFile(f.opts.Path), "does not match its checksum")
				_, err := Open(f.opts)
				require.True(t, errs.Has(err, errs.Corrupt), "%v", err)
				require.ErrorContains(t, err, "does not match its checksum")
			})
		})
	}
}

// A commit does not rewrite large values next to the changed rows.
func TestCostOfAPutDoesNotDependOnItsNeighbours(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		f := open(t, Options{Mode: mode})
		written := func(key string) int64 {
			before := f.base.h.db.Stats()
			f.apply(put(key, "v"))
			f.flush()
			after := f.base.h.db.Stats()
			return after.TxStats.GetPageAlloc() - before.TxStats.GetPageAlloc()
		}
		for i := range 300 {
			f.apply(put(fmt.Sprintf("key/%03d", i), "v"))
		}
		written("key/000")
		before := written("key/000")
		for _, beside := range []string{"!", "key/000/", "key/001/"} {
			f.apply(put(beside, strings.Repeat("x", 1_400_000)))
		}
		f.flush()
		for _, key := range []string{"key/000", "key/0", "key/001", "key/150"} {
			require.LessOrEqual(t, written(key), before+2*pageSize, "%s", key)
		}
		if mode == Logged {
			return // many puts share a commit
		}

		// Nor on how much was deleted: bbolt lists all free pages with each commit.
		var large, gone []command.Command
		for i := range 30 {
			large = append(large, put(fmt.Sprintf("large/%02d", i), strings.Repeat("x", 1_400_000)))
			gone = append(gone, del(fmt.Sprintf("large/%02d", i)))
		}
		f.apply(large...)
		f.flush()
		f.apply(gone...)
		f.flush()
		written("key/000")
		require.LessOrEqual(t, written("key/000"), before+2*pageSize)
		written("key/000")
		free := f.base.h.db.Stats().FreePageN
		require.Greater(t, free, maxSyncedFreelistPages)
		f.reopen()
		require.InDelta(t, free, f.base.h.db.Stats().FreePageN, 100)
	})
}
