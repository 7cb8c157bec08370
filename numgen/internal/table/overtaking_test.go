package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

func TestACopyKnowsWhenAnotherRestoreWouldRepeatItsNumbers(t *testing.T) {
	m := withSequences(t)
	restoredAt := time.UnixMilli(int64(m.Now))
	viewAfterRestore(t, m, state.Restoration{})
	m.Apply(KindAllocate, (&Allocation{Element: 1, N: 30_000}).Encode())
	v := m.View()
	defer v.Release()

	for delay, repeats := range map[time.Duration]bool{3 * time.Second: true, 25 * time.Second: true, 26 * time.Second: false} {
		second := withSequences(t)
		_, err := second.FinishRestore(state.Restoration{Taken: restoredAt, Now: restoredAt.Add(delay)}, 0)
		require.NoError(t, err)
		secondView := second.View()
		require.Equal(t, repeats, NextNumber(secondView, 1) < NextNumber(v, 1), delay)
		secondView.Release()

		overtakings, err := Overtakings(v, restoredAt.Add(delay))
		require.NoError(t, err)
		if repeats {
			require.Equal(t, []Overtaking{{Name: "plain", Next: NextNumber(v, 1)}}, overtakings, delay)
		} else {
			require.Empty(t, overtakings, delay)
		}
	}
}
