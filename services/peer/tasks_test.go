package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestClosedTaskGroupLetsItsTasksFinish(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tasks := newTaskGroup()
		finished := false
		require.True(t, tasks.spawn(func() {
			<-tasks.ctx.Done()
			time.Sleep(time.Second)
			finished = true
		}))

		require.True(t, tasks.close())
		require.False(t, tasks.close())
		require.NoError(t, tasks.ctx.Err())
		require.False(t, tasks.spawn(func() { t.Error("a task ran after close") }))

		tasks.cancel()
		tasks.wait()
		require.True(t, finished)
	})
}
