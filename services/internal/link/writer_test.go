package link

import (
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A connection keeps its buffers while it writes, and none once it is idle.
func TestIdleWritersKeepNoBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		w := NewWriter(ours, func(err error) { t.Error(err) })
		go w.Run()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		kept := func() int {
			w.mu.Lock()
			defer w.mu.Unlock()
			return cap(w.Buf) + cap(w.spare)
		}
		for _, lone := range []bool{true, false, false} {
			require.NoError(t, w.Begin(nil, nil, false))
			w.Buf = append(w.Buf, make([]byte, 10_000)...)
			w.End(lone)
			synctest.Wait()
			w.Trim()
			require.GreaterOrEqual(t, kept(), 10_000)
		}
		require.NoError(t, w.Begin(nil, nil, false))
		w.Buf = append(w.Buf, "held"...)
		w.EndBuffered()
		w.Trim()
		require.Equal(t, "held", string(w.Buf))
		w.Flush(true)
		w.Trim()
		require.NotZero(t, kept())
		w.Trim()
		require.Zero(t, kept())
		w.Stop(net.ErrClosed)
		require.NoError(t, ours.Close())
	})
}

func TestALargeBufferOutlastsOnlyAFewSmallWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 4 * smallBufferBytes
		ours, theirs := net.Pipe()
		w := NewWriter(ours, func(err error) { t.Error(err) })
		go w.Run()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		keptAfter := func(size int) int {
			require.NoError(t, w.Begin(nil, nil, false))
			w.Buf = append(w.Buf, make([]byte, size)...)
			w.End(false /* lone */)
			synctest.Wait()
			return max(cap(w.Buf), cap(w.spare))
		}

		keptAfter(large)
		for range maxSparseWrites {
			require.GreaterOrEqual(t, keptAfter(10), large)
		}
		for range maxSparseWrites { // the two buffers take turns
			keptAfter(10)
		}
		require.Less(t, keptAfter(10), smallBufferBytes)

		w.Stop(net.ErrClosed)
		require.NoError(t, ours.Close())
	})
}

func TestALargeFrameLeavesRoomForUrgentOnes(t *testing.T) {
	w := NewWriter(nil, func(error) {})
	w.Buf = make([]byte, maxBufferedBytes+1)
	require.NoError(t, w.Begin(nil, nil, true /* urgent */))
	w.Buf = append(w.Buf, make([]byte, maxBufferedBytes)...)
	w.mu.Unlock()

	require.ErrorContains(t, w.Begin(nil, nil, true /* urgent */), "not reading")
}
