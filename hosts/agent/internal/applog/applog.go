// Package applog keeps the output of apps.
//
// An app appends to a spool file, not to a pipe, so it neither blocks nor dies while no agent reads.
// The agent moves the output to rotated segments and punches a hole where it was. The end of the
// hole is the read position, so none has to be stored. A Log is safe for concurrent use.
package applog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"nekoq/internal/leader"
)

const (
	maxSegments     = 5
	maxSegmentBytes = 10 << 20
	maxBacklogBytes = maxSegments * maxSegmentBytes // rotation would delete what exceeds it
	maxCatchUps     = 16

	segmentFormat = "%016d.log" // the position of its first byte in the app's whole output

	batchDelay   = 20 * time.Millisecond // between two moves, so that a busy app is read in large parts
	pollInterval = time.Second           // where the spool cannot be watched
)

// SpoolName is the file in a log's directory to which the app writes.
const SpoolName = "spool"

var buffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// Log is the output of one app.
type Log struct {
	dir       string
	logger    *slog.Logger
	stop      chan struct{}
	following sync.WaitGroup
	written   leader.Signal // to the spool
	stored    leader.Signal

	mu           sync.Mutex
	spool        *os.File
	segments     []int64 // start positions, ascending
	end          int64
	dropping     bool
	segmentBytes int64
	punch        func(f *os.File, length int64) error
}

// Open opens or creates the log in dir, and moves output to its segments until Close.
func Open(dir string, watcher *Watcher, logger *slog.Logger) (*Log, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	l := &Log{
		dir: dir, logger: logger, stop: make(chan struct{}), written: leader.NewSignal(), stored: leader.NewSignal(),
		segmentBytes: maxSegmentBytes, punch: punchHole,
	}
	for _, entry := range entries {
		var start int64
		if _, err := fmt.Sscanf(entry.Name(), segmentFormat, &start); err != nil {
			continue
		}
		info, err := entry.Info()
		if err != nil {
			return nil, err
		}
		l.segments, l.end = append(l.segments, start), start+info.Size()
	}

	if l.spool, err = l.create(l.spoolPath(), os.O_RDWR); err != nil {
		return nil, err
	}
	l.following.Go(func() { l.follow(watcher) })
	return l, nil
}

// Output empties the spool and opens it for a new process, which must be its only writer.
// The process's user owns the file, so that it can open /dev/stdout. The caller closes it.
func (l *Log) Output(uid int) (*os.File, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.drain()

	// Somebody may have deleted the file while the last process wrote to it.
	spool, err := l.create(l.spoolPath(), os.O_RDWR|os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	_ = l.spool.Close()
	l.spool = spool
	l.written.Notify() // so that follow watches this file

	if err := spool.Chown(uid, -1); err != nil {
		return nil, err
	}
	return os.OpenFile(l.spoolPath(), os.O_WRONLY|os.O_APPEND, 0)
}

// Append adds the output of another process than the app's.
func (l *Log) Append(text []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(text) > 0 {
		l.store(text)
	}
}

// Close stops moving output. The app can go on writing.
func (l *Log) Close() {
	close(l.stop)
	l.following.Wait()

	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.spool.Close()
}

func (l *Log) follow(watcher *Watcher) {
	defer watcher.forget(l.written)
	for {
		var poll <-chan time.Time
		if watcher.notifyOnce(l.spoolPath(), l.written) != nil {
			poll = time.After(pollInterval)
		}
		l.mu.Lock()
		l.drain()
		l.mu.Unlock()

		select {
		case <-l.written:
			time.Sleep(batchDelay)
		case <-poll:
		case <-l.stop:
			return
		}
	}
}

// drain moves what the spool holds now to the segments.
func (l *Log) drain() {
	info, err := l.spool.Stat()
	if err != nil || info.Size() == 0 {
		return
	}
	buffer := buffers.Get().(*[64 << 10]byte)
	defer buffers.Put(buffer)

	position, moved := l.copyFrom(firstData(l.spool), info.Size(), buffer[:], true)
	if !moved || l.punch(l.spool, position) == nil {
		return
	}

	// Without holes, what is written between the last read and the truncation is lost. Catch up first.
	for range maxCatchUps {
		info, err := l.spool.Stat()
		if err != nil || info.Size() <= position {
			break
		}
		position, _ = l.copyFrom(position, info.Size(), buffer[:], false)
	}
	_ = l.spool.Truncate(0)
}

// copyFrom stores a range of the spool, and returns the position after it. A hole ends in the
// middle of a block, whose beginning reads as zeros; afterHole skips them.
func (l *Log) copyFrom(position, end int64, buffer []byte, afterHole bool) (next int64, moved bool) {
	if end-position > maxBacklogBytes {
		position, moved = l.skip(position, end-maxSegmentBytes), true
	}

	for position < end {
		n, err := l.spool.ReadAt(buffer, position)
		position += int64(n)

		text := buffer[:n]
		if afterHole && !moved {
			text = bytes.TrimLeft(text, "\x00")
		}
		if len(text) > 0 {
			moved = true
			l.store(text)
		}
		if err != nil {
			break
		}
	}
	return position, moved
}

// skip drops a range of the spool, so that an app that writes faster than the agent can copy does
// not fill the disk. It returns the position after the range.
func (l *Log) skip(from, to int64) int64 {
	_ = l.punch(l.spool, to) // without holes, drain truncates the spool

	marker := fmt.Sprintf("[nekoq: dropped %d MiB of output that the agent could not store in time]\n", (to-from)>>20)
	if last, _ := l.read(l.end-1, l.end); len(last) > 0 && last[0] != '\n' {
		marker = "\n" + marker
	}
	l.store([]byte(marker))
	return to
}

// store appends to the last segment. If that fails the text is dropped, which frees disk space.
func (l *Log) store(text []byte) {
	err := l.append(text)
	if err != nil && !l.dropping {
		l.logger.Warn("cannot store the app's output; dropping it", "error", err)
	}
	l.dropping = err != nil

	l.stored.Notify()
}

func (l *Log) append(text []byte) error {
	if !l.fitsLastSegment(len(text)) {
		l.segments = append(l.segments, l.end)
	}
	for len(l.segments) > maxSegments {
		_ = os.Remove(l.segmentPath(l.segments[0]))
		l.segments = l.segments[1:]
	}

	start := l.segments[len(l.segments)-1]
	f, err := l.create(l.segmentPath(start), os.O_WRONLY)
	if err != nil {
		return err
	}
	n, err := io.NewOffsetWriter(f, l.end-start).Write(text)
	l.end += int64(n)
	return errors.Join(err, f.Close())
}

// fitsLastSegment reports whether text can continue the last segment. One that somebody has deleted or emptied
// would get zeros in place of its earlier text.
func (l *Log) fitsLastSegment(textBytes int) bool {
	if len(l.segments) == 0 {
		return false
	}
	start := l.segments[len(l.segments)-1]
	if start == l.end {
		return true
	}

	info, err := os.Stat(l.segmentPath(start))
	return err == nil && info.Size() >= l.end-start && l.end-start+int64(textBytes) <= l.segmentBytes
}

// create opens a file of the log, even if somebody has deleted it or the whole directory.
func (l *Log) create(path string, flags int) (*os.File, error) {
	if err := os.Mkdir(l.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return os.OpenFile(path, flags|os.O_CREATE, 0o600)
}

func (l *Log) spoolPath() string { return filepath.Join(l.dir, SpoolName) }

func (l *Log) segmentPath(start int64) string {
	return filepath.Join(l.dir, fmt.Sprintf(segmentFormat, start))
}
