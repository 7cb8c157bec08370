package clientauth

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/auth"
)

// enforcing is an authorizer that could deny something.
type enforcing struct{ auth.AllowAll }

func TestNodeThatStoodStillCatchesUpOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withoutQuorum := func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		control := New(t.Context(), Deps{Auth: enforcing{}, SyncState: withoutQuorum})
		delayAfter := func(pause time.Duration) time.Duration {
			time.Sleep(pause)
			start := time.Now()
			control.CatchUp()
			return time.Since(start)
		}

		for range 10 {
			require.Zero(t, delayAfter(policyPollInterval))
		}
		require.Equal(t, embedded.StallRecovery, delayAfter(stallTime))
		require.Zero(t, delayAfter(0))
	})
}
