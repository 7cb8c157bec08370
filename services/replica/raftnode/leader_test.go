package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSupersededLeaderHasTimeToRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := newLeaderView(t.Context())
		view.setLeader("n1", 1)
		_, oldCalls := view.epoch()

		view.setLeader("n2", 2)
		_, newCalls := view.epoch()
		time.Sleep(supersededGrace / 2)
		require.NoError(t, oldCalls.Err())

		time.Sleep(supersededGrace)
		require.Error(t, oldCalls.Err())
		require.NoError(t, newCalls.Err())
	})
}
