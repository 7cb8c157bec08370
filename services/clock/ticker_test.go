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
		require.Equal(t, 2200*time.Millisecond, (<-b.C()).Sub(start))
		require.Equal(t, 5500*time.Millisecond, (<-b.C()).Sub(start))
		synctest.Wait()
		require.Empty(t, a.C())
	})
}

func TestTickersReachWholeSecondsWithoutTickingEarly(t *testing.T) {
	for _, offset := range []time.Duration{0, 13 * time.Millisecond, 500 * time.Millisecond, 999 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			<-time.After(offset)
			ticker := System().NewTicker(2 * time.Second)
			defer ticker.Stop()

			last := time.Now()
			for range 10 {
				tick := <-ticker.C()
				require.GreaterOrEqual(t, tick.Sub(last), 2*time.Second)
				require.LessOrEqual(t, tick.Sub(last), 2100*time.Millisecond)
				last = tick
			}
			require.Zero(t, last.Nanosecond())
			require.Equal(t, 2*time.Second, (<-ticker.C()).Sub(last))
		})
	}
}

func TestUntilTick(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ now, period, want time.Duration }{
		{0, time.Second, time.Second},
		{3 * ms, time.Second, 997 * ms},
		{999 * ms, time.Second, ms},
		{3 * ms, time.Minute, time.Minute - 3*ms},
		{3 * ms, 1004 * ms, 997 * ms},
		{203 * ms, 400 * ms, 397 * ms},
		{130 * ms, 200 * ms, 70 * ms},
		{3 * ms, 10 * ms, 10 * ms},
	} {
		require.Equal(t, c.want, UntilTick(time.Unix(7, 0).Add(c.now), c.period), "%+v", c)
	}
}
