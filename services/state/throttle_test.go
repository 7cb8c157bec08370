package state

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"
)

func TestCommitIsThrottledOnlyWhileNobodyWaitsForIt(t *testing.T) {
	m := &Machine{}
	m.opts.Mode, m.cfg.MaxLagBytes = Logged, 1000
	m.flushThreshold.Store(300)
	m.flushingBytes.Store(300)
	throttle := commitThrottle{m: m}

	for active, want := range map[int64]float64{0: 0, 50: 0.75, 100: 0.5, 200: 0, 400: 0} {
		m.activeBytes.Store(active)
		require.InDelta(t, want, throttle.slack(), 1e-9, "%d bytes were applied during the commit", active)
	}

	m.activeBytes.Store(50)
	m.flushWaiters.Store(1)
	require.Zero(t, throttle.slack())

	m.flushWaiters.Store(0)
	m.opts.Mode = Synced
	require.Zero(t, throttle.slack())
}

func TestBoltWritesPagesThroughItsHook(t *testing.T) {
	db, err := bolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	require.NoError(t, err)
	defer db.Close()
	hook := writeHookOf(db)
	require.NotNil(t, hook)

	write, pages := *hook, 0
	*hook = func(page []byte, offset int64) (int, error) {
		pages++
		return write(page, offset)
	}
	require.NoError(t, db.Update(func(*bolt.Tx) error { return nil }))
	require.Positive(t, pages)
}

func TestSmallerCommitsLeaveRoomForApplying(t *testing.T) {
	m := &Machine{cfg: DefaultConfig()}
	m.flushThreshold.Store(32 << 20)
	m.activeBytes.Store(20 << 20)

	m.adaptFlushBytes(32<<20, 320<<20, leafCounts{leaves: 80_000}, 4096)
	require.Less(t, m.flushThreshold.Load(), int64(20<<20))
	require.Greater(t, m.maxLag(), m.activeBytes.Load())
}
