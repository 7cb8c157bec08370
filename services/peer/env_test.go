package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/testkit/virtual"
)

func TestLogLimiterAllowsEachKeyOnceAMinute(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		limit := logLimiter{clock: clock.System()}
		require.True(t, limit.allow("a"))
		time.Sleep(59 * time.Second)
		require.False(t, limit.allow("a"))
		require.True(t, limit.allow("b"))
		time.Sleep(time.Second)
		require.True(t, limit.allow("a"))
	})
}
