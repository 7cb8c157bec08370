package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

func TestEachRestoreResumesAboveTheReleasesOfTheOneBefore(t *testing.T) {
	publish := Op{Verb: DoPublish, Address: address("a")}
	highest := uint64(20) // of the original
	for i, releases := range []string{"x", "xyz", "x"} {
		s := open(t)
		for _, content := range releases {
			s.must(publish, string(content))
		}

		s.now = s.now.Add(time.Duration(i+1) * 10 * time.Second)
		restored := state.Restored(s.now, 1000)
		require.NoError(t, s.apply(restored.Kind, restored.Payload).Err)
		require.EqualValues(t, len(releases), s.must(publish, releases[len(releases)-1:]).Release.Number, "the current release keeps its number")

		require.Greater(t, s.must(publish, "first").Release.Number, highest)
		highest = s.must(publish, "second").Release.Number
	}
}
