package raftnode

import (
	"io"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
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

func TestStalledSnapshotStreamReleasesTheState(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: state.NewRegistry(), Mode: state.Logged})
		require.NoError(t, err)
		defer machine.Close()
		store := &snapshotStore{machine: machine, m: newMetrics()}
		_, stream, err := store.stream(&snapshotMeta{Configuration: raft.EncodeConfiguration(raft.Configuration{})})
		require.NoError(t, err)
		defer stream.Close()

		readAfter := func(pause time.Duration) error {
			time.Sleep(pause)
			_, err := stream.Read(make([]byte, 1))
			return err
		}
		require.NoError(t, readAfter(streamIdleTimeout-time.Second))
		require.NoError(t, readAfter(streamIdleTimeout-time.Second))
		require.ErrorIs(t, readAfter(streamIdleTimeout+time.Second), io.ErrClosedPipe)
	})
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
