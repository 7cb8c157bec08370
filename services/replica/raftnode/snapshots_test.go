package raftnode

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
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
