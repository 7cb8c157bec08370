package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLineageGrowsOnlyWithPromotions(t *testing.T) {
	f := open(t, Options{Mode: Logged})
	restore := func(r Restoration) Lineage {
		r.Taken = time.Unix(1, 0)
		r.Now = time.Unix(2, 0)
		_, err := f.FinishRestore(r, 0)
		require.NoError(t, err)

		view := f.View()
		defer view.Release()
		lineage, err := LineageOf(view)
		require.NoError(t, err)
		return lineage
	}
	first := Predecessor{Cluster: "first", Standby: "a", URL: "file:///backups", Key: "0123abcd"}
	second := Predecessor{Cluster: "second", Standby: "b"}

	require.Zero(t, restore(Restoration{Held: true}))
	require.Equal(t, Lineage{Predecessors: []Predecessor{first}}, restore(Restoration{Held: true, Replaces: first}))
	require.Equal(t, Lineage{Predecessors: []Predecessor{first}, Copied: true}, restore(Restoration{Held: true}))
	require.Equal(t, Lineage{Predecessors: []Predecessor{first, second}}, restore(Restoration{Replaces: second}))
}
