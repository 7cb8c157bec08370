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

// New returns an empty disk on which writers of the class c may use the given number of bytes.
func New(t testing.TB, c disk.Class, available int64) *Disk {
	d := &Disk{Dir: t.TempDir()}
	d.Account = disk.New(disk.Options{Dir: d.Dir, Free: func(string) (int64, error) { return d.size.Load() - d.Used(), nil }})
	d.Grow(available - d.Room(c))
	return d
}

// Grow changes the size of the disk. A negative value simulates another program that fills it.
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

// Flood tests a writer of expendable data with more writes than fit. The writer must stay within the
// available space, free it when another program fills the disk, and resume afterwards.
func (d *Disk) Flood(t testing.TB, writes int, write func(i int) error) {
	t.Helper()
	available := d.Room(disk.Expendable)
	for i := range writes {
		require.NoError(t, write(i))
		require.LessOrEqual(t, d.Used(), available)
	}
	require.NotEmpty(t, d.Dropped(time.Hour))

	d.Grow(-available)
	d.Reclaim()
	require.Less(t, d.Used(), available/100)
	require.Equal(t, errs.StorageFull, errs.CodeOf(write(writes)))

	d.Grow(available)
	require.NoError(t, write(writes))
}
