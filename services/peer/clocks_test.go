package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestClockFollowsTheMajority(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.clocks.compare()
		require.False(t, f.clocks.knowsTime())

		majority := time.Now().Add(time.Hour)
		f.hear("n2", api.Report{Now: majority})
		f.hear("n3", api.Report{Now: majority})
		require.True(t, f.clocks.knowsTime())
		require.True(t, f.clocks.ownIsWrong.Load())
		require.Equal(t, -time.Hour, f.clocks.offset("n1"))
		require.True(t, f.clocks.isFar("n1"))
		require.False(t, f.clocks.isFar("n2"))
	})
}
