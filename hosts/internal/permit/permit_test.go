package permit

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestOnlyAFreshResponsePermits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		calls := 0
		r, err := Await(t.Context(), func(context.Context) (*api.Permit, error) {
			switch calls++; calls {
			case 1:
				return nil, errs.New(errs.NoLeader, "no leader")
			case 2:
				return &api.Permit{Wait: true}, nil
			case 3:
				time.Sleep(time.Minute)
				return &api.Permit{}, nil
			}
			return &api.Permit{Refusal: "too late"}, nil
		})
		require.NoError(t, err)
		require.Equal(t, "too late", r.Refusal)
	})
}

func TestPermitOnASlowLinkLivesLonger(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, err := Await(t.Context(), func(context.Context) (*api.Permit, error) {
			time.Sleep(3 * minLife)
			return &api.Permit{}, nil
		})
		require.NoError(t, err)
		require.Empty(t, r.Refusal)
		require.False(t, r.Stale())

		time.Sleep(maxLife)
		require.True(t, r.Stale())
	})
}
