package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestAResetPassesTheEpochsThatARestoreLost(t *testing.T) {
	m := meter.Open(t, Register)
	m.Upgrade()
	m.Apply(KindApply, record.Encode(&Apply{Name: "orders", ID: "0123456789ab", Definition: Definition{Parallel: 1}}))
	epoch := func() uint64 {
		v := m.View()
		defer v.Release()
		e, err := Get(v, "orders")
		require.NoError(t, err)
		return e.Epoch
	}

	const lost = 1000 // revisions, each of which may have been a reset
	_, err := m.FinishRestore(state.Restoration{}, lost)
	require.NoError(t, err)
	require.EqualValues(t, 1, epoch(), "the restored positions stay valid")

	m.Apply(KindReset, record.Encode(&Ref{Name: "orders"}))
	first := epoch()
	require.Greater(t, first, uint64(lost))
	m.Apply(KindReset, record.Encode(&Ref{Name: "orders"}))
	require.Equal(t, first+1, epoch())
}
