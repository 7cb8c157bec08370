package packages

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/testkit/smalldisk"
)

func TestUnfinishedUploadsBlockOnlyTheirUser(t *testing.T) {
	for name, c := range map[string]struct {
		part, accepted int
		maxBytes, room int64
	}{
		"number": {1, maxUploads / 2, 1 << 30, 1 << 30},
		"bytes":  {100 << 10, 5, 1 << 20, 1 << 30},
		"disk":   {100 << 10, 10, 1 << 30, 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			d := smalldisk.New(t, disk.Durable, c.room)
			s := &Service{opts: Options{MaxTotalBytes: c.maxBytes, Room: d.Check}, store: newStore(d.Dir, clock.System()), metrics: newMetrics(prometheus.NewRegistry())}
			s.Disk, s.uploads = d.Account, loadUploads(s.store)
			flood := func(user string) (accepted int) {
				require.NoError(t, s.checkRoom(user, int64(c.part)))
				for ; accepted <= maxUploads; accepted++ {
					if _, err := s.receive(fmt.Sprint(user, accepted), user, &api.PackagePart{Size: 1 << 30, Data: make([]byte, c.part)}); err != nil {
						break
					}
				}
				require.LessOrEqual(t, d.Used(), min(c.maxBytes, c.room))
				require.LessOrEqual(t, len(s.uploads.byName), maxUploads)
				return accepted
			}

			require.Equal(t, c.accepted, flood("ann"))
			require.Positive(t, flood("bob"))
			require.Positive(t, flood("eve"))

			s.uploads = loadUploads(s.store) // a restart
			require.Positive(t, flood("joe"))
		})
	}
}
