// Package reserve holds a little disk space for the agent's own small files. On a full disk, the agent could otherwise
// not record a command, not even the one that would free the disk, nor which processes its successor must adopt.
package reserve

import (
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/shirou/gopsutil/v4/disk"
)

const (
	fileName = "reserve"
	size     = 1 << 20
)

// Reserve is a file that takes up space until that is needed. It is safe for concurrent use.
// A nil Reserve has no space to lend, and its disk is never full.
type Reserve struct {
	dir string
	mu  sync.Mutex
}

// Open creates the reserve of a directory, as far as there is space for it.
func Open(dir string) *Reserve {
	r := &Reserve{dir: dir}
	r.fill()
	return r
}

// IsDiskFull reports whether less space is free than the reserve holds.
func (r *Reserve) IsDiskFull() bool {
	if r == nil {
		return false
	}
	r.mu.Lock() // the disk is still full while the reserve is lent
	defer r.mu.Unlock()

	usage, err := disk.Usage(r.dir)
	return err == nil && usage.Total > 0 && usage.Free < size
}

// Lend calls write. On a full disk, it frees the reserve first, and takes back what is left at once, because
// the output of apps would use that up.
func (r *Reserve) Lend(write func() error) error {
	if r == nil {
		return write()
	}
	isFull := r.IsDiskFull()

	r.mu.Lock()
	if !isFull {
		r.fill() // it may be short since the disk was last full
		r.mu.Unlock()
		return write()
	}

	defer r.mu.Unlock()
	defer r.fill()
	_ = os.Remove(filepath.Join(r.dir, fileName)) // if this fails, write reports the full disk
	return write()
}

// fill extends the file as far as the disk allows. Its bytes are random, so that no file system compresses them.
func (r *Reserve) fill() {
	f, err := os.OpenFile(filepath.Join(r.dir, fileName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() < size {
		_, _ = io.CopyN(f, rand.Reader, size-info.Size())
	}
}
