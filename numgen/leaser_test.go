package numgen_test

import (
	"testing"
	"time"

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

func TestClientsReturnOnlyWhatTheyLeased(t *testing.T) {
	ctx := t.Context()
	svc, _ := numgentest.Start(t, numgentest.Local(t, clock.System()), clock.System(), numgen.DefaultConfig())
	_, _, err := svc.Create(ctx, api.CreateRequest{Name: "orders", Kind: "segment"})
	require.NoError(t, err)
	lease := func(holder string, nonce uint64) uint64 {
		b, err := svc.LeaseSegment(ctx, api.LeaseSegmentRequest{Name: "orders", Holder: holder, Step: 10, Nonce: nonce})
		require.NoError(t, err)
		return b.Lo
	}
	giveBack := func(blocks ...idgen.Block) error {
		return svc.ReturnSegment(ctx, api.ReturnSegmentRequest{Name: "orders", Holder: "a", Nonce: 3, Blocks: blocks})
	}
	require.Equal(t, []uint64{1, 11, 21, 31, 41}, []uint64{lease("b", 1), lease("a", 1), lease("b", 2), lease("a", 2), lease("a", 3)})

	for _, foreign := range []idgen.Block{{Lo: 1, Hi: 51}, {Lo: 10, Hi: 21}, {Lo: 15, Hi: 51}, {Lo: 21, Hi: 31}, {Lo: 30, Hi: 51}} {
		require.Equal(t, errs.StaleToken, errs.CodeOf(giveBack(foreign)), foreign)
	}
	require.NoError(t, giveBack(idgen.Block{Lo: 15, Hi: 21}, idgen.Block{Lo: 31, Hi: 51}))
	require.Equal(t, []uint64{15, 31}, []uint64{lease("c", 1), lease("c", 2)})
}

func TestAnotherClientCannotCauseDuplicatesWithAWorkerToken(t *testing.T) {
	ctx := t.Context()
	svc, _ := numgentest.Start(t, numgentest.Local(t, clock.System()), clock.System(), numgen.DefaultConfig())
	acquire := func(holder string) *idgen.Grant {
		g, err := svc.AcquireWorker(ctx, idgen.AcquireRequest{Holder: holder, Max: 1, NowMS: time.Now().UnixMilli(), ReserveMS: 5000})
		require.NoError(t, err)
		return g
	}
	first := acquire("first")

	_, err := svc.ExtendWorker(ctx, idgen.ExtendRequest{Holder: "other", Numbers: first.Numbers, Token: first.Token, Max: 1})
	require.Equal(t, errs.StaleToken, errs.CodeOf(err))
	require.NoError(t, svc.ReleaseWorker(ctx, idgen.ReleaseRequest{Numbers: first.Numbers, Token: first.Token}))
	require.Equal(t, first.High, acquire("next").Floor)
}
