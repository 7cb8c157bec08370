package state_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

func TestRaiseFromBelowFloorKeepsTheSiteMode(t *testing.T) {
	for _, mode := range []state.SiteMode{state.SiteHeld, state.SiteHandedOver} {
		m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: state.NewRegistry(), Mode: state.Volatile})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, m.Close()) })
		apply := func(index uint64, entry []byte) {
			results, err := m.ApplyEntry(index, 1, entry)
			require.NoError(t, err)
			for _, result := range results {
				require.Nil(t, result.Err)
			}
		}
		require.NoError(t, m.CheckFloor(), "requests to an empty state wait for its first leader")

		apply(1, command.AppendBatch(nil, []command.Command{state.SetClusterVersion(clusterversion.Floor - 1), state.SetSite(state.SiteActive, mode)}))
		require.Equal(t, errs.Unavailable, errs.CodeOf(m.CheckFloor()))

		old := m.View()
		entry := state.RaiseFromBelowFloor(old, clusterversion.Floor, 1)
		old.Release()
		apply(2, entry)
		require.NoError(t, m.CheckFloor())

		raised := m.View()
		require.EqualValues(t, clusterversion.Floor, raised.ClusterVersion())
		require.Equal(t, mode, state.SiteOf(raised).Mode)
		raised.Release()
	}
}
