package order

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCallsRunAtTheirPositions(t *testing.T) {
	var p Progress
	var calls []string
	for i, position := range []uint64{7, 3, 0, 3, 9} {
		p.At(position, func() { calls = append(calls, fmt.Sprint(i, " at ", p.Position())) })
	}

	p.Advance(8)
	require.Equal(t, []string{"2 at 0", "1 at 3", "3 at 3", "0 at 7"}, calls)
	require.NoError(t, p.Await(t.Context(), 8))
	require.False(t, p.HasPassed(9))
}

// awaits starts to wait for a mark, and returns a function that reports whether that is still so.
func awaits(t *testing.T, m *Marks, mark uint64) (isWaiting func() bool) {
	done := make(chan struct{}, 1)
	go func() {
		m.Await(t.Context(), 1, mark)
		done <- struct{}{}
	}()
	return func() bool {
		synctest.Wait()
		return len(done) == 0
	}
}

func TestLogWaitsForAMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Marks
		isWaiting := awaits(t, &m, 5)
		require.True(t, m.Arrive(1, 4))
		require.True(t, m.Arrive(2, 5))
		require.True(t, isWaiting())

		m.Arrive(1, 5)
		require.False(t, isWaiting())
	})
}

func TestSilentNodeDelaysTheLogOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Marks
		isWaiting := awaits(t, &m, 5)
		time.Sleep(MarkTimeout)
		require.False(t, isWaiting())
		require.False(t, awaits(t, &m, 6)())

		require.False(t, m.Arrive(1, 5), "the log has overtaken it")
		require.True(t, m.Arrive(1, 6))
		require.True(t, awaits(t, &m, 7)())
	})
}
