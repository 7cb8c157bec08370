// Package smalldisk simulates a small disk for the writers of a disk account. Only tests import it.
package smalldisk

import (
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/disk"
	"nekoq/services/errs"
)

// Disk is an account whose free space shrinks by the size of the files in Dir.
type Disk struct {
	*disk.Account
	Dir  string
	size atomic.Int64
}

// New returns an empty disk on which a class has room for so many bytes.
func New(t testing.TB, c disk.Class, room int64) *Disk {
	d := &Disk{Dir: t.TempDir()}
	d.Account = disk.New(disk.Options{Dir: d.Dir, Free: func(string) (int64, error) { return d.size.Load() - d.Used(), nil }})
	d.Grow(room - d.Room(c))
	return d
}

// Grow changes the size of the disk. Negative bytes stand for another program that fills it.
func (d *Disk) Grow(bytes int64) { d.size.Add(bytes) }

// Used returns the size of all files.
func (d *Disk) Used() (bytes int64) {
	_ = filepath.Walk(d.Dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// Flood checks a writer of expendable data, with more writes than fit: it stays within its room,
// gives its space up to another program, and resumes afterwards.
func (d *Disk) Flood(t testing.TB, writes int, write func(i int) error) {
	t.Helper()
	room := d.Room(disk.Expendable)
	for i := range writes {
		require.NoError(t, write(i))
		require.LessOrEqual(t, d.Used(), room)
	}
	require.NotEmpty(t, d.Dropped(time.Hour))

	d.Grow(-room)
	d.Reclaim()
	require.Less(t, d.Used(), room/100)
	require.Equal(t, errs.StorageFull, errs.CodeOf(write(writes)))

	d.Grow(room)
	require.NoError(t, write(writes))
}
