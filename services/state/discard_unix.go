//go:build unix

package state

import (
	"syscall"
	"time"

	"nekoq/internal/sleep"
)

const (
	discardStep  = 4 << 20
	discardPause = 10 * time.Millisecond
)

// discard closes a file that was replaced, and frees its blocks in steps until stop is closed.
// Freeing them at once blocks other syncs on the disk for a time that grows with the file.
func (h *handle) discard(stop <-chan struct{}) {
	defer close(h.closed)
	f, err := dupFile(h.file)
	h.err = h.db.Close()
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()

	var info syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &info) != nil || info.Nlink > 0 { // a hard link still refers to the data
		return
	}

	for size := info.Size - discardStep; size > 0; size -= discardStep {
		began := time.Now()
		if f.Truncate(size) != nil {
			return
		}
		if !sleep.Unless(stop, max(discardPause, time.Since(began))) {
			return
		}
	}
}
