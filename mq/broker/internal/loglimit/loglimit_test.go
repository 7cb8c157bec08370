package loglimit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEachPeriodAllowsItsFirstLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limit Limit
		for range 2 {
			require.True(t, limit.Allow(2, time.Minute))
			require.True(t, limit.Allow(2, time.Minute))

			time.Sleep(time.Minute)
			require.False(t, limit.Allow(2, time.Minute))
			time.Sleep(time.Second)
		}
	})
}
