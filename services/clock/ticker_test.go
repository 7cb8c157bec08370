package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTickersTickTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		<-time.After(13 * time.Millisecond)
		a := System().NewTicker(time.Second)
		<-time.After(58 * time.Millisecond)
		b := System().NewTicker(time.Second)
		defer b.Stop()
		require.Equal(t, 1100*time.Millisecond, (<-a.C()).Sub(start))
		require.Equal(t, 1100*time.Millisecond, (<-b.C()).Sub(start))

		// A slow reader loses ticks, and a stopped ticker has none.
		<-time.After(3500 * time.Millisecond)
		a.Stop()
		require.Equal(t, 2100*time.Millisecond, (<-b.C()).Sub(start))
		require.Equal(t, 5100*time.Millisecond, (<-b.C()).Sub(start))
		synctest.Wait()
		require.Empty(t, a.C())
	})
}
