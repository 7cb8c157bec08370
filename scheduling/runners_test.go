package scheduling

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHangingRunsDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r runnerPool
		var begun atomic.Int64
		release := make(chan struct{})
		for range 2000 {
			r.start(func() {
				begun.Add(1)
				<-release
			})
		}
		synctest.Wait()
		require.EqualValues(t, baseRunners, begun.Load())

		<-time.After(10 * queueCheckInterval) // of the test's own clock
		require.EqualValues(t, 2000, begun.Load())
		close(release)
		r.wait()
	})
}
