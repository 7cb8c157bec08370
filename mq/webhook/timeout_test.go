package webhook

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/fakeclock"
)

func TestTimeoutLeavesTimeToReadTheResponseAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeclock.New(time.Time{})
		advance := func(d time.Duration) {
			synctest.Wait()
			c.Advance(d)
			synctest.Wait()
		}
		ctx, cancel := withTimeout(t.Context(), c, 10*time.Second)
		defer cancel()

		advance(8 * time.Second)
		advance(3 * time.Second) // the stall
		require.NoError(t, ctx.Err())

		advance(500 * time.Millisecond)
		require.ErrorIs(t, context.Cause(ctx), context.DeadlineExceeded)
	})
}
