package state

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
)

// BenchmarkDefragment rewrites a drained file while one client writes. It reports the longest
// write until the old file is closed, and for comparison the longest in as much time afterwards.
// Run it with -benchtime 1x, and with TMPDIR on a disk.
func BenchmarkDefragment(b *testing.B) {
	for _, mode := range []struct {
		name string
		Mode
	}{{"logged", Logged}, {"synced", Synced}} {
		for _, size := range []struct{ drained, live int }{{50, 5}, {50, 50}, {500, 5}, {500, 50}, {500, 500}} {
			b.Run(fmt.Sprintf("%s/drained=%dMiB/live=%dMiB", mode.name, size.drained, size.live), func(b *testing.B) {
				for range b.N {
					benchDefragment(b, drainedMachine(b, mode.Mode, size.drained, size.live))
				}
			})
		}
	}
}

func benchDefragment(b *testing.B, f *fixture) {
	before, _ := f.Sizes()
	old := f.base.h
	var took, freed time.Duration
	var done *swapStats
	longest := longestWrite(f, func() {
		began := time.Now()
		var err error
		done, err = f.rewriteFile(b.Context(), func(int64) error { return nil })
		require.NoError(b, err)
		took = time.Since(began)
		<-old.closed
		freed = time.Since(began)
	})
	after, _ := f.Sizes()
	usual := longestWrite(f, func() { time.Sleep(freed) })
	require.NoError(b, f.Close())

	b.ReportMetric(float64(took), "ns/op")
	b.ReportMetric(float64(before)/(1<<20), "MiB-before")
	b.ReportMetric(float64(after)/(1<<20), "MiB-after")
	b.ReportMetric(freed.Seconds()*1000, "ms-until-freed")
	b.ReportMetric(done.pause.Seconds()*1000, "ms-swap")
	b.ReportMetric(longest.Seconds()*1000, "ms-longest-write")
	b.ReportMetric(usual.Seconds()*1000, "ms-longest-write-afterwards")
}

// drainedMachine has a file with so many MiB of deleted and of live rows of 256 bytes.
func drainedMachine(b *testing.B, mode Mode, drained, live int) *fixture {
	const rowsPerMiB = 3600
	f, value := benchMachine(b, Volatile, 0), strings.Repeat("x", 256)
	each := func(from, to int, cmd func(key string) command.Command) {
		for mib := from; mib < to; mib++ {
			cmds := make([]command.Command, rowsPerMiB)
			for i := range cmds {
				cmds[i] = cmd(fmt.Sprintf("q%011d", mib*rowsPerMiB+i))
			}
			f.apply(cmds...)
		}
		f.flush()
	}

	each(0, drained+live, func(key string) command.Command { return put(key, value) })
	each(0, drained, del)

	f.opts.Mode = mode
	f.reopen()
	require.NoError(b, f.base.h.db.Sync())
	return f
}

// longestWrite writes up to 1,000 times a second while fn runs.
func longestWrite(f *fixture, fn func()) (longest time.Duration) {
	stop := make(chan struct{})
	var writer sync.WaitGroup
	defer writer.Wait()
	defer close(stop)

	writer.Go(func() {
		for i := 0; ; i++ {
			began := time.Now()
			f.apply(put(fmt.Sprintf("w%011d", i), strings.Repeat("x", 256)))
			longest = max(longest, time.Since(began))
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})
	fn()
	return
}
