package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

// Periodic compaction searches all revisions by time, including those that any restore skipped.
func TestSkippedRevisionsHaveTheTimeOfTheirRestore(t *testing.T) {
	s := openStore(t)
	want := map[uint64]int64{}
	for range 2 {
		require.Nil(t, s.apply(state.Restored(time.Unix(0, s.now), 100))[0].Err)
		want[s.meta().Revision-50] = s.now
	}

	v := s.m.View()
	defer v.Release()
	for rev, restored := range want {
		at, err := TimeOf(v, rev)
		require.NoError(t, err)
		require.Equal(t, restored, at)
	}
}
