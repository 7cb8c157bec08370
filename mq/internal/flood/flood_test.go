package flood

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

// holds is a state in which only the table of holds changes.
type holds struct {
	replica.Viewer
	stamp uint64
}

func (h *holds) Written(...state.TableID) (stamp, revision uint64) { return h.stamp, 0 }

func TestCommandsAreSmallOnlyWhileConsumersAreAtWork(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var limiter Limiter
		h := &holds{stamp: 7}
		require.Equal(t, 1000, limiter.Share(h, 1000), "long after a delivery")

		h.stamp++
		require.Equal(t, maxBesideConsumers, limiter.Share(h, 1000), "after a delivery")
		require.Equal(t, 7, limiter.Share(h, 7))

		time.Sleep(consumingFor + time.Millisecond)
		require.Equal(t, 1000, limiter.Share(h, 1000), "when the consumers have paused")
	})
}
