package disk_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/disk"
	"nekoq/services/testkit/smalldisk"
)

func TestClaimsInProgressCount(t *testing.T) {
	d := smalldisk.New(t, disk.Durable, 1<<20)
	var followed int64
	d.Follow(func(room func(disk.Class) int64) { followed = room(disk.Durable) })

	release, err := d.Claim("first", disk.Durable, 600<<10)
	require.NoError(t, err)
	require.Less(t, followed, int64(500<<10))
	_, err = d.Claim("second", disk.Durable, 600<<10)
	require.ErrorContains(t, err, "cluster.disk_reserve_bytes")

	release()
	_, err = d.Claim("second", disk.Durable, 600<<10)
	require.NoError(t, err)
}

// mebibytes is a store of so many MiB.
type mebibytes struct {
	disk  *smalldisk.Disk
	count int64
}

func (s *mebibytes) Bytes() int64 { return s.count << 20 }

func (s *mebibytes) Shrink() (int64, bool) {
	s.count--
	s.disk.Grow(1 << 20)
	return 1 << 20, true
}

func TestLargestStoreShrinksFirst(t *testing.T) {
	d := smalldisk.New(t, disk.Durable, 0)
	d.Register("small", &mebibytes{d, 2})
	d.Register("large", &mebibytes{d, 10})

	require.NoError(t, d.Check(12<<20))
	require.Error(t, d.Check(13<<20))
	_, err := d.Claim("hopeless", disk.Durable, 13<<20)
	require.Error(t, err)
	require.Empty(t, d.Dropped(time.Hour))

	_, err = d.Claim("package", disk.Durable, 5<<20)
	require.NoError(t, err)
	require.Equal(t, []string{"large"}, d.Dropped(time.Hour))
}

func TestOverdraftIsCoveredByExpendableData(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 0)
	d.Reclaim()
	require.Zero(t, d.Overdraft())

	d.Register("logs", &mebibytes{d, 10})
	d.Reclaim()
	require.Equal(t, d.Room(disk.Accepted), d.Room(disk.Durable)+d.Overdraft(), "the overdraft ends where accepted data stops")

	_, err := d.Claim("package", disk.Durable, 10<<20)
	require.NoError(t, err)
	require.EqualValues(t, 1<<20, d.ExpendableBytes())
	require.EqualValues(t, 1<<20, d.Overdraft())
}

// undeletable is a store that has nothing left to delete.
type undeletable struct{}

func (undeletable) Bytes() int64          { return 1 << 20 }
func (undeletable) Shrink() (int64, bool) { return 0, false }

func TestNoOverdraftForWhatCannotBeDeleted(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 0)
	d.Register("logs", undeletable{})
	d.Reclaim()
	require.Positive(t, d.Overdraft())

	d.Grow(-1)
	d.Reclaim()
	require.Zero(t, d.Overdraft())
}

func TestWriterStopsAtMinimumFreeSpace(t *testing.T) {
	d := smalldisk.New(t, disk.Durable, 1<<20)
	f, err := os.Create(filepath.Join(d.Dir, "backup"))
	require.NoError(t, err)
	defer f.Close()

	w := d.Writer("backups", disk.Durable, f)
	for range 20 {
		_, err = w.Write(make([]byte, 100<<10))
	}
	require.ErrorContains(t, err, "backups")
	require.EqualValues(t, 1000<<10, d.Used())
}
