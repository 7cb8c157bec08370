package scheduling

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/lease"
)

type countingKeeper struct {
	calls int
	err   error
}

func (k *countingKeeper) KeepAlive(context.Context, uint64) (lease.Info, error) {
	k.calls++
	return lease.Info{}, k.err
}

func TestLeaseRenewerSkipsRecentRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 30 * time.Second
		b := newBenchReplica(t)
		keeper := &countingKeeper{}
		l := &leaseRenewer{replica: b, leases: keeper, clock: clock.System()}
		id := b.addWorker("ann")

		for range 60 {
			require.NoError(t, l.renew(t.Context(), id, "w", ttl))
			time.Sleep(ttl / 60)
		}
		require.Equal(t, maxRenewalsPerTTL, keeper.calls)

		unregistered := id + 1
		l.recordRenewal(unregistered, time.Now())
		require.ErrorContains(t, l.renew(t.Context(), unregistered, "w", ttl), "register again")

		keeper.err = errs.New(errs.LeaseNotFound, "expired")
		for range 2 { // a failure does not count as a renewal
			require.ErrorContains(t, l.renew(t.Context(), id, "w", ttl), "register again")
		}
	})
}
