package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestSilenceCountsWhatOtherNodesHear(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.Equal(t, NeverHeard, f.health.silence("n3"))

		f.hear("n2", api.Report{Silence: map[string]int64{"n3": 500}})
		time.Sleep(time.Second)
		require.Equal(t, 1500*time.Millisecond, f.health.silence("n3"))
		require.True(t, f.health.alive("n2"))
		require.False(t, f.health.alive("n3"))

		time.Sleep(f.cfg.DeadAfter)
		require.Zero(t, f.health.countAlive())
		require.Equal(t, NeverHeard, f.health.silence("n3"), "the report of a dead node does not count")
	})
}
