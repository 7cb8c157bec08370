package scheduling

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/services/clock"
)

func TestOverviewLagsOnlyIfItIsCostly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBenchReplica(t)
		c := &overviewCache{replica: b, clock: clock.System()}
		get := func() *api.Overview {
			totals, err := c.get(t.Context(), &api.Choice{}, overviewMaxAge)
			require.NoError(t, err)
			return totals
		}

		require.Zero(t, get().Jobs)
		b.addJob("first", "")
		b.addRun("first")
		require.Equal(t, []api.QueueWaiting{{Area: "default", Queue: "q", Waiting: 1}}, get().Queues)

		for range cheapOverviewRows {
			b.addWorker("ann")
		}
		require.Equal(t, cheapOverviewRows, get().Workers)

		b.addJob("second", "")
		require.Equal(t, 1, get().Jobs)
		time.Sleep(overviewMaxAge)
		require.Equal(t, 2, get().Jobs)
	})
}
