package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestReleasesOfAnAppPassThoseThatARestoreLost(t *testing.T) {
	release := func(m *meter.Machine, name, digest string) uint64 {
		m.Apply(KindAppApply, record.Encode(&ApplyApp{Area: "prod", Name: name, Definition: Definition{Digest: digest}}))
		v := m.View()
		defer v.Release()
		app, err := GetApp(v, "prod/"+name)
		require.NoError(t, err)
		return app.Latest
	}

	highest := uint64(20) // of the original
	for i := range 3 {
		m := meter.Open(t, registerWithEveryArea)
		released := state.SetClusterVersion(clusterversion.Sites)
		m.Apply(released.Kind, released.Payload)
		release(m, "shop", "first")

		taken := time.UnixMilli(int64(m.Now))
		_, err := m.FinishRestore(state.Restoration{Taken: taken, Now: taken.Add(time.Duration(i) * time.Second)}, 1000)
		require.NoError(t, err)
		m.Upgrade()

		next := release(m, "shop", "second")
		require.Greater(t, next, highest)
		highest = release(m, "shop", "third")
		require.Equal(t, next+1, highest)
		require.EqualValues(t, 1, release(m, "new", "first"))
	}
}
