package scheduling

import (
	"context"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// oneAdmin gives every user all permissions but admin, which only the user "root" has.
type oneAdmin struct{}

func (oneAdmin) Allow(_ context.Context, p auth.Principal, a auth.Action, _ auth.Resource) error {
	if a == auth.Admin && p.Name != "root" {
		return errs.New(errs.Forbidden, "denied")
	}
	return nil
}

func TestWorkerAccessToReports(t *testing.T) {
	b := newBenchReplica(t)
	access := &workerAccess{replica: b, auth: oneAdmin{}}
	b.addJob("job", "")
	key := b.addRun("job")
	b.apply(t, table.KindGive, &table.Dispatch{
		Holders: []uint64{b.addWorker("ann")},
		Items:   []table.DispatchItem{{Key: key, Picks: []uint64{1}}},
	})
	token, err := replica.Read(t.Context(), b, replica.Stale, (*state.View).Revision)
	require.NoError(t, err)

	for user, want := range map[string]errs.Code{"ann": "", "root": "", "bob": errs.Forbidden} {
		ctx := auth.NewContext(t.Context(), auth.Principal{Name: user})
		held, err := access.authorizeReport(ctx, &table.AttemptResult{Key: key, Token: token})
		require.True(t, held, user)
		require.Equal(t, want, errs.CodeOf(err), user)
	}

	// The applier rejects an old token. A future one must be voided, because it could become valid before that.
	for sent, submitted := range map[uint64]uint64{token - 1: token - 1, token + 1: math.MaxUint64} {
		report := table.AttemptResult{Key: key, Token: sent}
		held, err := access.authorizeReport(t.Context(), &report)
		require.NoError(t, err)
		require.False(t, held)
		require.Equal(t, submitted, report.Token)
	}
}

func TestWorkerAccessLetsNobodyActAsANode(t *testing.T) {
	access := &workerAccess{auth: oneAdmin{}}
	ctx := auth.NewContext(t.Context(), auth.Principal{Name: "root"})
	require.Equal(t, errs.Forbidden, errs.CodeOf(access.authorizeWorker(ctx, &table.Holder{Node: "n1"})))
}
