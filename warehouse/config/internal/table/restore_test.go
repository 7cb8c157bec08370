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

func TestARestoreNamesTheItemsThatAreNewerThanItsMoment(t *testing.T) {
	original := open(t)
	original.must(Op{Verb: DoPublish, Address: address("older")}, "x")
	original.must(Op{Verb: DoPublish, Address: address("newer")}, "x")
	later := original.m.View()
	defer later.Release()

	s := open(t)
	s.must(Op{Verb: DoPublish, Address: address("older")}, "x")
	var warnings []string
	_, err := s.m.FinishRestore(state.Restoration{Taken: s.now, Now: s.now, Later: later, Warnings: &warnings}, 1000)
	require.NoError(t, err)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "/newer")
	require.NotContains(t, warnings[0], "/older")
}
