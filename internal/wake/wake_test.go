package wake

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNotifyKeepsOneSignal(t *testing.T) {
	c := make(chan struct{}, 1)
	Notify(c)
	Notify(c)
	require.Len(t, c, 1)
}

func TestBroadcastWakesOnlyEarlierWaiters(t *testing.T) {
	var b Broadcast
	b.Notify()
	first, second := b.Next(), b.Next()
	require.False(t, IsClosed(first))

	b.Notify()
	require.True(t, IsClosed(first))
	require.True(t, IsClosed(second))
	require.False(t, IsClosed(b.Next()))
}
