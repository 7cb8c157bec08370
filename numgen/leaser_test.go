package numgen_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/numgentest"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

func TestClientsCannotChangeTheLeaseOfANode(t *testing.T) {
	ctx := t.Context()
	svc, _ := numgentest.Start(t, numgentest.Local(t, clock.System()), clock.System(), numgen.DefaultConfig())
	_, err := svc.IDs(ctx, "orders", 1)
	require.NoError(t, err)
	list, err := svc.Workers(ctx, api.WorkersRequest{})
	require.NoError(t, err)
	numbers, token := []uint16{uint16(list.Workers[0].Number)}, list.Workers[0].Token

	_, extendErr := svc.ExtendWorker(ctx, idgen.ExtendRequest{Holder: "c", Numbers: numbers, Token: token, Max: 8})
	releaseErr := svc.ReleaseWorker(ctx, idgen.ReleaseRequest{Numbers: numbers, Token: token})
	require.Equal(t, errs.Forbidden, errs.CodeOf(releaseErr))
	require.Equal(t, errs.Forbidden, errs.CodeOf(extendErr))

	own, err := svc.AcquireWorker(ctx, idgen.AcquireRequest{Holder: "c", Max: 8})
	require.NoError(t, err)
	_, err = svc.ExtendWorker(ctx, idgen.ExtendRequest{Holder: "c", Numbers: own.Numbers, Token: own.Token, Max: 8})
	require.NoError(t, err)
	require.NoError(t, svc.ReleaseWorker(ctx, idgen.ReleaseRequest{Numbers: own.Numbers, Token: own.Token}))
}
