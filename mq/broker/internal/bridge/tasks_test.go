package bridge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClosedGroupFinishesItsTasksAndStartsNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g taskGroup
		start := time.Now()
		g.start(func() {
			time.Sleep(time.Second)
			g.start(func() { time.Sleep(time.Hour) })
		})

		g.close()
		g.wait()
		require.Equal(t, time.Second, time.Since(start))
	})
}
