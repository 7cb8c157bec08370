package stats

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/disk"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/smalldisk"
)

func TestMetricsOnASmallDisk(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 1<<20)
	s, err := Open(d.Dir, Config{Disk: d.Account, Clock: fakeclock.New(time.Unix(3600, 0))})
	require.NoError(t, err)
	d.Flood(t, 30, func(i int) error { return s.files.append(bucket{Minute, int64(60 * i)}, make([]byte, 100<<10)) })
	require.NoError(t, s.Close())
}
