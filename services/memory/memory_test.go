package memory

import (
	"context"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestSmallestLimitWins(t *testing.T) {
	var l Limit
	l.lowerTo(8<<30, SourceMachine)
	require.Zero(t, l.SoftLimit())

	l.lowerTo(math.MaxUint64, SourceData)
	l.lowerTo(0, SourceData)
	l.lowerTo(512<<20, SourceCgroup)
	l.lowerTo(1<<30, SourceData)
	require.Equal(t, Limit{Bytes: 512 << 20, Source: SourceCgroup}, l)
	require.EqualValues(t, 384<<20, l.SoftLimit())

	l.lowerTo(256<<20, SourceGo)
	require.Zero(t, l.SoftLimit(), "the user has set it")
}

func TestAccountsShareTheBudget(t *testing.T) {
	const all = 1 << 20
	ctx, b := t.Context(), NewBudget(all*Copies)
	first, second, third := &Account{Budget: b}, &Account{Budget: b}, &Account{Budget: b}

	require.True(t, errs.Has(first.Reserve(ctx, 2*all), errs.TooLarge))
	require.NoError(t, first.Reserve(ctx, all*3/4))
	require.NoError(t, first.Cover(all/2), "it is covered already")
	require.NoError(t, second.Reserve(ctx, all/4))
	require.ErrorIs(t, second.Reserve(ctx, all/4), ErrBusy)
	require.ErrorIs(t, third.Cover(all/4), ErrBusy)
	require.NoError(t, third.Reserve(ctx, Small), "small requests go on")

	left, cancel := context.WithCancel(ctx)
	cancel()
	require.True(t, errs.Has(third.Reserve(left, all/4), errs.Canceled))

	waited := make(chan error)
	go func() { waited <- third.Reserve(ctx, all/2) }()
	first.Close()
	require.NoError(t, <-waited)

	require.NoError(t, first.Reserve(ctx, all), "a closed account counts nothing")
	require.NoError(t, second.Reserve(ctx, -all/4))
	third.Release()
	used, _ := b.Usage()
	require.Zero(t, used)
}

func TestSizeOfCountsEveryReference(t *testing.T) {
	type item struct {
		Text   *string
		Labels map[string][]byte
		cached []byte
	}
	text := strings.Repeat("x", 1000)
	one := item{Text: &text, Labels: map[string][]byte{"a": make([]byte, 1000)}, cached: make([]byte, 1<<20)}
	require.InEpsilon(t, 6000, SizeOf([]any{one, &one, one, nil}), 0.05)
}

func TestFullHeapRejectsMoreData(t *testing.T) {
	cgroup, data := Limit{Bytes: 1 << 30, Source: SourceCgroup}, Limit{Bytes: 1 << 30, Source: SourceData}
	require.NoError(t, cgroup.checkHeap(700<<20, 800<<20))
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(cgroup.checkHeap(800<<20, 800<<20)))
	require.NoError(t, data.checkHeap(200<<20, 250<<20))
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(data.checkHeap(200<<20, 600<<20)))
	require.NoError(t, Limit{Bytes: 1 << 30, Source: SourceGo}.checkHeap(200<<20, 1<<30), "garbage may fill GOMEMLIMIT")
	require.NoError(t, Limit{}.checkHeap(1<<40, 1<<40))
}
