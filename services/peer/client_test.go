package peer

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestRequestFollowsTheLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.hear("n2", api.Report{ID: "n2"})
		stepDown := func(ctx context.Context, _ api.Done) (api.Report, error) {
			require.NoError(t, f.TransferLeadership(ctx, "n2"))
			return api.Report{}, errs.New(errs.OutcomeUnknown, "leadership was lost")
		}

		report, maybeApplied, err := onLeader(t.Context(), f.cluster, methodPing, api.Done{}, stepDown)
		require.NoError(t, err)
		require.Equal(t, "n2", report.ID)
		require.True(t, maybeApplied)
		require.Equal(t, errs.NoLeader, errs.CodeOf(f.cluster.checkLeader()))
	})
}
