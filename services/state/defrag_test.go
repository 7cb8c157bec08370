package state

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/testkit/slow"
)

// Defragmenting under writes changes nothing but the size of the file, and readers
// from before keep their view.
func TestDefragment(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		f := open(t, Options{Mode: mode})
		big := strings.Repeat("x", 100_000) // the file grows in steps of 16 MiB
		var all, most []command.Command
		for i := range 400 {
			all = append(all, put(fmt.Sprintf("k%03d", i), big))
			if i < 390 {
				most = append(most, del(fmt.Sprintf("k%03d", i)))
			}
		}
		f.apply(all...)
		f.flush()
		f.apply(most...)
		f.flush()
		before, _ := f.Sizes()
		old := f.View()
		var wg sync.WaitGroup
		stop := make(chan struct{})
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
					f.apply(put(fmt.Sprintf("w%d", i%50), fmt.Sprint(i)))
				}
			}
		})
		for range 3 {
			require.NoError(t, f.Defragment(t.Context()))
		}
		close(stop)
		wg.Wait()
		require.Len(t, rowsOf(old), 10)
		old.Release()
		f.flush()
		after, inUse := f.Sizes()
		require.Less(t, after, before)
		require.LessOrEqual(t, inUse, after)
		want := f.hash()
		rows := f.rows()
		f.reopen()
		require.Equal(t, want, f.hash())
		require.Equal(t, rows, f.rows())
		require.NoFileExists(t, f.opts.Path+defragSuffix)
		f.apply(put("after", "1"))
		f.flush()
	})
}

// An attempt that cannot finish changes nothing and leaves no file.
func TestDefragmentFails(t *testing.T) {
	stream, want := donor(t)
	t.Run("restored meanwhile", func(t *testing.T) {
		var f *fixture
		f = open(t, Options{Mode: Logged, Faults: Faults{Restore: func(s string) error {
			if s == "defrag create" {
				return f.Restore(newReader(stream))
			}
			return nil
		}}})
		f.apply(put("a", "1"))
		require.True(t, errs.Has(f.Defragment(t.Context()), errs.Unavailable))
		require.Equal(t, want, f.hash())
	})
	t.Run("overtaken by writes", func(t *testing.T) {
		var f *fixture
		cfg := lazy()
		cfg.FlushBytes, cfg.MaxLagBytes = 1<<20, 1<<20
		f = open(t, Options{Mode: Synced, Config: cfg, Faults: atStep("defrag copy", func() error {
			for range 2*defragStepBytes>>20 + 1 {
				f.apply(put("a", strings.Repeat("x", 1<<20)))
			}
			require.Empty(t, f.defrag.pending, "commits beyond the limit are not kept")
			return nil
		})})
		require.True(t, errs.Has(f.Defragment(t.Context()), errs.Unavailable))
		require.NoFileExists(t, f.opts.Path+defragSuffix)
		require.Len(t, f.rows()["a"], 1<<20)
	})
	t.Run("closed meanwhile", func(t *testing.T) {
		var f *fixture
		copying := make(chan struct{})
		f = open(t, Options{Faults: atStep("defrag copy", func() error {
			close(copying)
			<-f.Done()
			return nil
		})})
		result := make(chan error)
		go func() { result <- f.Defragment(t.Context()) }()
		<-copying
		require.NoError(t, f.Close())
		require.NoFileExists(t, f.opts.Path+defragSuffix)
		require.True(t, errs.Has(<-result, errs.ShuttingDown))
	})
	t.Run("symbolic link", func(t *testing.T) {
		link := filepath.Join(t.TempDir(), "state.db")
		require.NoError(t, os.Symlink(closedFile(t), link))
		require.ErrorContains(t, open(t, Options{Path: link}).Defragment(t.Context()), "symbolic link")
	})
	t.Run("truncated file", func(t *testing.T) {
		f := open(t, Options{})
		f.apply(put("a", strings.Repeat("x", 100_000)))
		f.flush()
		require.NoError(t, os.Truncate(f.opts.Path, 2*f.base.h.pageSize))
		require.Error(t, f.Defragment(t.Context()))
		require.NoFileExists(t, f.opts.Path+defragSuffix)
	})
	t.Run("cancelled", func(t *testing.T) {
		f := open(t, Options{Mode: Logged})
		f.apply(put("a", "1"))
		f.flush()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.True(t, errs.Has(f.Defragment(ctx), errs.Canceled))
		_, err := os.Stat(f.opts.Path + defragSuffix)
		require.ErrorIs(t, err, os.ErrNotExist)
	})
}

// atStep calls fn at each step of that name.
func atStep(step string, fn func() error) Faults {
	return Faults{Restore: func(at string) error {
		if at != step {
			return nil
		}
		return fn()
	}}
}

// Between the steps of a copy, rows before and after its position are put, deleted, and changed
// between small and large.
func TestDefragmentAgreesWithAModel(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	modes(t, func(t *testing.T, mode Mode) {
		t.Parallel()
		const keys = 5000
		var f *fixture
		random, model, steps := rand.New(rand.NewPCG(1, 2)), map[string]string{}, 0
		write := func(n int) {
			cmds := make([]command.Command, n)
			for i := range cmds {
				key := fmt.Sprintf("k%04d", random.IntN(keys))
				if size := []int{-1, 0, 100, 5 * maxSmallValueBytes}[random.IntN(4)]; size < 0 {
					cmds[i] = del(key)
					delete(model, key)
				} else {
					model[key] = strings.Repeat(string(rune('a'+random.IntN(26))), size)
					cmds[i] = put(key, model[key])
				}
			}
			f.apply(cmds...)
			f.flush()
		}

		var want Hash
		f = open(t, Options{Mode: mode, Faults: atStep("defrag copy", func() error {
			if steps++; steps <= 4 { // so much that the complete copy has to catch up
				write(400)
			}
			for range 3 {
				write(20)
			}
			want = f.hash()
			return nil
		})})
		write(2 * keys)

		require.NoError(t, f.Defragment(t.Context()))
		require.Equal(t, 5, steps)
		require.Equal(t, want, f.hash())
		f.reopen()
		require.Equal(t, want, f.hash())
		require.True(t, maps.Equal(model, f.rows()))
	})
}

// Each step fails in turn. A crash at that step would lose no commit.
func TestDefragmentInterrupted(t *testing.T) {
	for _, step := range []string{"defrag create", "defrag copy", "defrag rename", "defrag sync folder"} {
		t.Run(step, func(t *testing.T) {
			var (
				f     *fixture
				want  Hash
				image string
			)
			f = open(t, Options{Mode: Synced, Faults: Faults{Restore: func(at string) error {
				if at == "defrag create" || at == "defrag copy" { // commits are not paused
					f.apply(put(at, "1"))
					want = f.hash()
				}
				if at != step || image != "" {
					return nil
				}
				image = copyDir(t, filepath.Dir(f.opts.Path))
				return syscall.ENOSPC
			}}})
			f.apply(put("a", "1"))

			require.ErrorIs(t, f.Defragment(t.Context()), syscall.ENOSPC)
			require.NoFileExists(t, f.opts.Path+defragSuffix)

			crashed := open(t, Options{Path: filepath.Join(image, "state.db")})
			require.Equal(t, want, crashed.hash())
			require.NoFileExists(t, crashed.opts.Path+defragSuffix)

			if step == "defrag sync folder" {
				require.Error(t, f.Err(), "it is unknown which file a power failure would leave")
				f.reopen()
			}
			require.Equal(t, want, f.hash())
			require.NoError(t, f.Defragment(t.Context()))
			require.Equal(t, want, f.hash())
		})
	}
}

func TestDefragmentKeepsViewsAndSnapshots(t *testing.T) {
	f := open(t, Options{Mode: Logged})
	f.apply(put("a", "1"))
	snapshot, err := f.Snapshot()
	require.NoError(t, err)
	view, want, old := f.View(), f.hash(), f.base.h

	f.apply(put("a", "2"))
	require.NoError(t, f.Defragment(t.Context()))
	f.apply(put("a", "3"))
	f.flush()
	require.False(t, f.base.h.db.NoSync)

	require.Equal(t, map[string]string{"a": "1"}, rowsOf(view))
	var stream bytes.Buffer
	_, err = snapshot.WriteTo(&stream)
	require.NoError(t, err)
	restored := open(t, Options{})
	require.NoError(t, restored.Restore(&stream))
	require.Equal(t, want, restored.hash())

	// The last reader frees the old file.
	view.Release()
	require.NoError(t, snapshot.Close())
	<-old.closed
}

func TestDefragmentDoesNotTruncateAHardLink(t *testing.T) {
	f := open(t, Options{})
	f.apply(put("a", "1"))
	f.flush()
	old, size := f.base.h, f.base.h.size()
	require.Greater(t, size, int64(4<<20), "it is freed in steps")
	link := f.opts.Path + ".link"
	require.NoError(t, os.Link(f.opts.Path, link))

	require.NoError(t, f.Defragment(t.Context()))
	<-old.closed
	linked := open(t, Options{Path: link})
	require.Equal(t, size, linked.base.h.size())
	require.Equal(t, f.hash(), linked.hash())
}

func TestDefragmentBeyondMmapBytes(t *testing.T) {
	cfg := lazy()
	cfg.MmapBytes = 32 << 10
	f := open(t, Options{Mode: Volatile, Config: cfg})
	f.apply(put("a", strings.Repeat("x", 1<<20)))
	require.NoError(t, f.Defragment(t.Context()))
	require.Len(t, f.rows()["a"], 1<<20)
}
