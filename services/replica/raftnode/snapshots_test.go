package raftnode

import (
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/state"
)

func TestConcurrentSnapshotsKeepTheNewest(t *testing.T) {
	const writers = 8
	store := &snapshotStore{dir: t.TempDir()}
	for newest := uint64(writers); newest <= 50*writers; newest += writers {
		var closing sync.WaitGroup
		for age := range uint64(writers) {
			sink := &snapshotSink{store: store, meta: &snapshotMeta{Index: newest - age, StateIndex: 1}}
			closing.Go(func() { _ = sink.Close() }) // an older snapshot may be rejected
		}
		closing.Wait()

		reopened, err := openSnapshots(store.dir, nil, nil)
		require.NoError(t, err)
		require.Equal(t, newest, reopened.newestMeta().Index)
		require.Equal(t, newest, store.newestMeta().Index)
	}
}

func TestSnapshotFlushesOutsideTheApplyGoroutine(t *testing.T) {
	cfg := state.DefaultConfig()
	cfg.FlushInterval = time.Minute
	machine, err := state.Open(state.Options{
		Path: filepath.Join(t.TempDir(), "state.db"), Registry: state.NewRegistry(), Mode: state.Logged, Config: cfg,
	})
	require.NoError(t, err)
	defer machine.Close()
	_, err = machine.ApplyEntry(7, 1, command.AppendBatch(nil, []command.Command{state.OpenSession(1)}))
	require.NoError(t, err)

	snapshot, err := (&fsm{machine: machine}).Snapshot()
	require.NoError(t, err)
	require.Zero(t, machine.Durable())

	store := &snapshotStore{dir: t.TempDir()}
	require.NoError(t, snapshot.Persist(&snapshotSink{store: store, meta: &snapshotMeta{Index: 7}}))
	require.EqualValues(t, 7, machine.Durable())
	require.EqualValues(t, 7, store.newestMeta().StateIndex)
}
