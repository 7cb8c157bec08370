package main

import (
	"slices"
	"testing"
	"time"
)

func TestSuperlinearCosts(t *testing.T) {
	// row returns large fixed costs plus some units of each, of which loaded were spent on this row's load.
	row := func(units, loaded int) capacityRow {
		start := startCost{elapsed: time.Duration(100+units) * time.Second}
		return capacityRow{
			memory: int64(100+units) << 24, idleCores: float64(100+units) / 50, idleEntries: float64(100 + units),
			restart: start, join: start, loadCPU: time.Duration(loaded) * time.Second,
		}
	}

	for name, c := range map[string]struct {
		usual, large capacityRow
		want         []string
	}{
		"constant":  {row(0, 0), row(0, 0), nil},
		"noise":     {row(-1, 0), row(1, 1), nil},
		"linear":    {row(1, 1), row(10, 9), nil},
		"slow load": {row(1, 1), row(10, 14), []string{"CPU to load"}},
		"hidden by fixed costs": {
			row(1, 1), row(30, 9),
			[]string{"memory", "idle CPU", "idle log entries", "restart time", "join time"},
		},
	} {
		if got := superlinearCosts(row(0, 0), c.usual, c.large); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
