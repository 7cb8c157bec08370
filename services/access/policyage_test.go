package access

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestPolicyExpiresWithoutContactWithALeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		isBehind := false
		age := &policyAge{
			store:    &store{},
			clock:    clock.System(),
			limit:    time.Hour,
			isBehind: func() bool { return isBehind },
		}
		age.reset()

		time.Sleep(time.Hour)
		require.NoError(t, age.check("mq"))
		time.Sleep(time.Second)
		require.Equal(t, errs.NoLeader, errs.CodeOf(age.check("mq")))
		require.NoError(t, age.check("warehouse"), "its data is no newer than the rules")

		age.store.attach(stalledReplica{leader: "n1"})
		isBehind = true
		require.Equal(t, errs.NoLeader, errs.CodeOf(age.check("mq")))
		isBehind = false
		require.NoError(t, age.check("mq"))
	})
}
