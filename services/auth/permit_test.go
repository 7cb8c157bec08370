package auth_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/command"
)

var errOutdated, errDenied = errors.New("outdated"), errors.New("denied")

// changingPolicy denies the resources of one name.
type changingPolicy struct {
	auth.Policy
	guard  *command.Guard
	denied string
}

func (*changingPolicy) IsOff() bool             { return false }
func (*changingPolicy) Outdated(err error) bool { return errors.Is(err, errOutdated) }
func (p *changingPolicy) Guard() *command.Guard { return p.guard }

func (p *changingPolicy) Allow(_ context.Context, _ auth.Principal, _ auth.Action, r auth.Resource) error {
	if r.Name == p.denied {
		return errDenied
	}
	return nil
}

func TestPermitRenewsTheGuardUntilTheCallerIsDenied(t *testing.T) {
	for _, lost := range []string{"declared", "checked by the handler"} {
		policy := &changingPolicy{guard: &command.Guard{}}
		caller := auth.Principal{Guard: policy.guard, Granted: &auth.Grants{}}
		permit := auth.NewPermit(auth.NewContext(t.Context(), caller), policy, []auth.Demand{{Resource: auth.Resource{Name: "declared"}}})
		caller.Granted.Add(auth.Read, auth.Resource{Name: "checked by the handler"})

		proposals := 0
		err := permit.Submit(caller.Guard, func(guard *command.Guard) error {
			require.Same(t, policy.guard, guard)
			policy.guard = &command.Guard{}
			proposals++
			if proposals == 20 {
				policy.denied = lost
			}
			return errOutdated
		})
		require.ErrorIs(t, err, errDenied)
		require.Equal(t, 20, proposals)

		own := &command.Guard{}
		err = permit.Submit(own, func(guard *command.Guard) error {
			require.Same(t, own, guard)
			return errOutdated
		})
		require.ErrorIs(t, err, errOutdated)
	}
}
