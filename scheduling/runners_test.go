package scheduling

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRunsThatHangHoldNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r runners
		var begun atomic.Int64
		release := make(chan struct{})
		for range 2000 {
			r.start(func() {
				begun.Add(1)
				<-release
			})
		}
		synctest.Wait()
		require.EqualValues(t, firstRunners, begun.Load())

		<-time.After(10 * queueCheck) // of the test's own clock
		require.EqualValues(t, 2000, begun.Load())
		close(release)
		r.wait()
	})
}
