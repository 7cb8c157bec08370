package link

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachShareKeepsItsReservedPart(t *testing.T) {
	b := NewBudget(1800)
	greedy, modest := b.Share(), b.Share()
	taken := int64(0)
	for greedy.Take(10) {
		taken += 10
	}
	require.Equal(t, int64(1400), taken, "its own part, and all that is nobody's")
	require.True(t, modest.Take(50), "the other has its own")
	require.False(t, modest.Take(1))

	greedy.Return(50)
	require.True(t, modest.Take(50))
	require.False(t, greedy.Take(1))

	greedy.Return(taken - 50)
	modest.Return(100)
	require.True(t, greedy.Take(1400), "all of it came back")
}

func TestSmallReservationsAreNotCounted(t *testing.T) {
	b := NewBudget(16 * reservationStep)
	l := Reservation{Holder: Holder{Share: b.Share()}}
	require.True(t, l.Set(UnreservedBytes))
	require.Zero(t, l.held)
	require.True(t, l.Set(UnreservedBytes+1))
	require.Equal(t, int64(reservationStep), l.held)
	require.False(t, l.Set(17*reservationStep))
	require.Equal(t, int64(reservationStep), l.held, "as before")
	require.True(t, l.Set(0))
	require.True(t, b.Share().Take(12*reservationStep), "all of it came back")
	require.True(t, (&Reservation{}).Set(1<<60), "without a share there is no end")
}
