package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestSyncMeter(t *testing.T) {
	const fast, slow = time.Millisecond, 200 * time.Millisecond
	write := func(m *syncMeter, count int, took time.Duration, bytes int) {
		for range count {
			time.Sleep(took)
			m.observe(took, bytes)
		}
	}

	for name, c := range map[string]struct {
		after     func(m *syncMeter) // follows 20 s of fast writes
		low, high time.Duration
	}{
		"a slow disk":       {func(m *syncMeter) { write(m, 60, slow, 100) }, slow, slow},
		"five slow seconds": {func(m *syncMeter) { write(m, 25, slow, 100) }, fast, slow},
		"one long stall":    {func(m *syncMeter) { write(m, 1, time.Minute, 100) }, fast, fast},
		"large entries":     {func(m *syncMeter) { write(m, 60, slow, 16<<20) }, slow / 16, slow / 16},
		"a burst, then idle": {func(m *syncMeter) {
			write(m, 10, slow, 100)
			time.Sleep(time.Hour)
		}, fast, fast},
		"sending a snapshot": {func(m *syncMeter) {
			m.snapshotSends.Add(1)
			write(m, 100, slow, 100)
		}, fast, fast},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				var m syncMeter
				write(&m, 20_000, fast, 100)
				c.after(&m)

				low, high, ok := m.quartiles()
				require.True(t, ok)
				require.Equal(t, c.low, low, "lower quartile")
				require.Equal(t, c.high, high, "upper quartile")
			})
		})
	}
}

// A few slow writes after the start keep the leadership away from a node, but do not take it from a leader.
func TestSyncMeterWithFewSamples(t *testing.T) {
	var m syncMeter
	_, _, ok := m.quartiles()
	require.False(t, ok)

	m.observe(time.Second, 100)
	low, high, ok := m.quartiles()
	require.True(t, ok)
	require.Zero(t, low)
	require.Equal(t, time.Second, high)
}
