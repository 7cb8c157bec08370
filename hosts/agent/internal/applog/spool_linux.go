package applog

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"nekoq/internal/leader"
)

// punchHole frees the first length bytes of a file and keeps its size.
func punchHole(f *os.File, length int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, length)
		if err != unix.EINTR {
			return err
		}
	}
}

// firstData returns the position of the first block that is not part of a hole.
func firstData(f *os.File) int64 {
	size, _ := f.Seek(0, unix.SEEK_END) // first, since the app may append at any time
	position, err := f.Seek(0, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return size
	}
	return position
}

// Watcher wakes logs when their app writes. They share one because a user gets only 128 inotify
// instances by default. The zero value is ready to use.
type Watcher struct {
	mu      sync.Mutex
	fd      int
	events  *os.File // owns fd
	waiting map[int]leader.Signal
	reader  sync.WaitGroup
}

// Close releases the watcher, after its logs are closed.
func (w *Watcher) Close() {
	if w.events != nil {
		_ = w.events.Close()
	}
	w.reader.Wait()
}

// notifyOnce notifies written after the next write to the file.
func (w *Watcher) notifyOnce(path string, written leader.Signal) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.events == nil {
		fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		if err != nil {
			return err
		}
		w.fd, w.events, w.waiting = fd, os.NewFile(uintptr(fd), "inotify"), map[int]leader.Signal{}
		w.reader.Go(w.dispatch)
	}

	watch, err := unix.InotifyAddWatch(w.fd, path, unix.IN_MODIFY|unix.IN_ONESHOT)
	if err == nil {
		w.waiting[watch] = written
	}
	return err
}

func (w *Watcher) forget(written leader.Signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.waiting, func(_ int, c leader.Signal) bool { return c == written })
}

func (w *Watcher) dispatch() {
	var buffer [64 * unix.SizeofInotifyEvent]byte // events of a file carry no name
	for {
		n, err := w.events.Read(buffer[:])
		if err != nil {
			return
		}

		w.mu.Lock()
		for at := 0; at < n; at += unix.SizeofInotifyEvent {
			watch := int(int32(binary.NativeEndian.Uint32(buffer[at:])))
			w.waiting[watch].Notify()
			delete(w.waiting, watch)
		}
		w.mu.Unlock()
	}
}
