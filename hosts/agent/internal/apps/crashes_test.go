package apps

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEndOfACrashLoop(t *testing.T) {
	const s, m = time.Second, time.Minute
	for name, c := range map[string]struct {
		pauses []time.Duration
		want   time.Duration // after the last crash; 0 for no loop
	}{
		"two crashes":                  {[]time.Duration{s}, 0},
		"every 20 s":                   {[]time.Duration{20 * s, 20 * s}, 40 * s},
		"every 5 minutes":              {[]time.Duration{5 * m, 5 * m, 5 * m}, 10 * m},
		"every hour":                   {[]time.Duration{60 * m, 60 * m, 60 * m}, 0},
		"irregular":                    {[]time.Duration{s, 3 * m, s}, 6 * m},
		"a burst long after one":       {[]time.Duration{60 * m, s, 2 * s}, 4 * s},
		"after the clock was set back": {[]time.Duration{s, s, -60 * m}, 0},
	} {
		now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		recent := crashes{now}
		for _, pause := range c.pauses {
			now = now.Add(pause)
			recent = recent.with(now)
		}

		end := recent.loopEnd()
		if c.want == 0 {
			require.Zero(t, end, name)
		} else {
			require.Equal(t, c.want, end.Sub(now), name)
		}
	}
}
