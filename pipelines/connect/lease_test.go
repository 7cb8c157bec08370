package connect

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLeaseEndsItsTasksWithoutThePollingLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lease runtimeLease
		defer lease.drop()
		require.True(t, lease.extend(10*time.Second))
		tasks := lease.context()

		time.Sleep(9 * time.Second)
		require.True(t, lease.extend(10*time.Second))
		time.Sleep(9 * time.Second)
		require.NoError(t, tasks.Err())

		time.Sleep(2 * time.Second)
		require.ErrorIs(t, context.Cause(tasks), errLeaseEnding)
		require.False(t, lease.extend(10*time.Second), "the tasks must start again")

		lease.drop()
		require.True(t, lease.extend(10*time.Second))
		require.NoError(t, lease.context().Err())
	})
}
