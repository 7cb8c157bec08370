package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/disk"
	"nekoq/services/testkit/smalldisk"
	"nekoq/traces/api"
)

func addFlood(s *Store, n int) error {
	ld, _ := logBatch("flood", "web-1", noise(n, 64<<10))
	return s.AddLogs(ld)
}

func TestLogsOnASmallDisk(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 1<<20)
	s := open(t, d.Dir, Config{Disk: d.Account})
	d.Flood(t, 60, func(i int) error { return addFlood(s, i) })
}

func TestAFloodDisplacesOnlyItsOwnService(t *testing.T) {
	const limit, rounds = 2 << 20, 50
	for name, c := range map[string]struct{ budget, room int64 }{"budget": {limit, 1 << 40}, "disk": {1 << 40, limit}} {
		t.Run(name, func(t *testing.T) {
			d := smalldisk.New(t, disk.Expendable, c.room)
			cfg := Config{MaxBytes: c.budget, Disk: d.Account}
			s := open(t, d.Dir, cfg)
			check := func(count int) {
				got, _ := drain(t, s, api.LogsRequest{Service: "shop", Limit: rounds}, 0)
				require.Equal(t, numbers(0, count), got)
				require.Equal(t, numbers(0, count), present(t, s, count))
			}

			for n := range rounds {
				addTraces(t, s, n, n+1)
				addLogs(t, s, n, n+1) // shares a block with the flood
				for range 3 {
					require.NoError(t, addFlood(s, n))
				}
				require.LessOrEqual(t, d.Used(), int64(limit))
			}
			check(rounds)
			require.Equal(t, diskBytes(t, d.Dir), s.Bytes())
			require.Less(t, len(s.logs.segments), 2*segmentsInBudget, "remainders are merged")

			require.NoError(t, s.Close())
			s = open(t, d.Dir, cfg)
			check(rounds)
		})
	}
}
