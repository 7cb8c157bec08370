package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/internal/table"
	"nekoq/services/testkit/virtual"
)

func TestRosterPrefersTheLatestAddress(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.roster.learnAddress("n2", "learned:2")
		f.roster.learnAddress("n3", "stored:3")
		require.Equal(t, []string{"learned:2", "stored:2", "configured:2"}, f.roster.addresses("n2"))
		require.Equal(t, []string{"stored:3", "configured:3"}, f.roster.addresses("n3"))
		require.Empty(t, f.roster.addresses("n4"))
	})
}

func TestRosterRepeatsARefreshUntilItIsApplied(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		calls := 0
		f.roster.onRefresh = func(_, _ *table.Snapshot) bool {
			calls++
			return calls > 1
		}
		f.roster.refreshIfChanged()
		require.Zero(t, calls)

		require.NoError(t, f.cluster.propose(t.Context(), table.Join(voter(4))))
		for range 3 {
			f.roster.refreshIfChanged()
		}
		require.Equal(t, 2, calls)
		require.Equal(t, []string{"n2", "n3", "n4"}, f.roster.others())
	})
}
