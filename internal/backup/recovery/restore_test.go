package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestEachRestoreResumesAtAHigherRevision(t *testing.T) {
	open := func() *meter.Machine {
		m := meter.Open(t, func(*state.Registry) {})
		m.Upgrade()
		return m
	}
	original, again := open(), open()
	taken := time.UnixMilli(int64(original.Now))

	var warnings []string
	restore := func(m *meter.Machine, after time.Duration, lossless bool) uint64 {
		revision, err := MakeNew(t.Context(), m.Machine, state.Restoration{Now: taken.Add(after), Lossless: lossless, Warnings: &warnings})
		require.NoError(t, err)
		return revision
	}

	first := restore(original, time.Second, false /* lossless */)
	require.Greater(t, first, uint64(1e9))
	copyOfCopy := restore(original, 2*time.Second, false /* lossless */)
	require.Greater(t, copyOfCopy, first)
	originalAgain := restore(again, 3*time.Second, false /* lossless */)
	require.Greater(t, originalAgain, copyOfCopy)
	require.Equal(t, originalAgain+1, restore(again, 4*time.Second, true /* lossless */))
	require.Empty(t, warnings)

	require.Greater(t, restore(again, -time.Hour, false /* lossless */), originalAgain+1e9)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "clock is 1h0m4s behind")
}
