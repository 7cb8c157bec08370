package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"nekoq/internal/wake"
	"nekoq/services/datafile"
	"nekoq/services/disk"
)

const (
	// blockBytes is the size from which entries compress well enough to become a block.
	blockBytes      = 64 << 10
	maxSegmentBytes = 32 << 20 // well below offsetMask
	// A segment takes at most this share of the budget, which is what is dropped at a time.
	segmentsInBudget = 16
)

// stream holds spans or logs.
type stream struct {
	name     string
	opened   uint64     // the first sequence number since Open
	segments []*segment // oldest first
	active   *segment   // the last one, if it is not sealed
	head     head
	grown    wake.Broadcast // notified after each batch
}

func (st *stream) holdsLogs() bool { return st.name == "logs" }

// head holds the newest records. Its data is only appended to, so queries can share it.
type head struct {
	block
	fileBytes int64
	synced    bool // whether some of it may be durable already
}

type segment struct {
	extent
	path             string // without the extension
	size, indexBytes int64
	index            *index // nil once it is in its file
}

func (seg *segment) dataPath() string  { return seg.path + ".seg" }
func (seg *segment) indexPath() string { return seg.path + ".idx" }

func (s *Store) headPath(st *stream) string { return filepath.Join(s.dir, st.name+".head") }

// append stores entries. If it fails, the stream holds what it held before.
func (s *Store) append(st *stream, data []byte, records int) error {
	b := block{first: st.head.next(), records: records, arrived: nanosOf(s.cfg.Clock.Now()), data: data}
	write := s.appendToHead
	if len(st.head.data)+len(data) >= blockBytes {
		write = s.appendBlock
	}

	err := fs.ErrNotExist
	if s.created {
		err = write(st, b)
	}
	if errors.Is(err, fs.ErrNotExist) { // this is the first batch, or files have been deleted
		if st.active != nil && !exists(st.active.dataPath()) {
			s.drop(st, st.active)
		}
		if err = s.createDir(); err == nil {
			s.created = true
			err = write(st, b)
		}
	}

	if err == nil {
		st.grown.Notify()
	}
	return err
}

func (s *Store) appendToHead(st *stream, b block) error {
	s.frame = encodeFrame(s.frame, st.head.fileBytes, b, false)
	if err := writeAt(s.headPath(st), os.O_CREATE, s.frame, st.head.fileBytes); err != nil {
		return err
	}
	s.publish(func() {
		st.head.add(b)
		st.head.fileBytes += int64(len(s.frame))
	})
	return nil
}

func (h *head) add(b block) {
	if h.records == 0 {
		h.first, h.arrived = b.first, b.arrived
	}
	h.data, h.records = append(h.data, b.data...), h.records+b.records
}

// appendBlock writes the head and b as one block, and empties the head.
func (s *Store) appendBlock(st *stream, b block) error {
	now := b.arrived
	if h := st.head; h.records > 0 {
		h.add(b)
		b = h.block
	}
	if seg := st.active; seg != nil && (seg.size >= s.segmentBytes() || seg.index.full()) {
		if err := s.seal(st); err != nil {
			return err
		}
	}

	seg, flag := st.active, 0
	if seg == nil {
		seg, flag = &segment{path: filepath.Join(s.dir, fmt.Sprintf("%s-%016x", st.name, b.first)), index: new(index)}, os.O_CREATE
	}
	s.frame = encodeFrame(s.frame, seg.size, b, true)
	if err := writeAt(seg.dataPath(), flag, s.frame, seg.size); err != nil {
		return err
	}

	// A head may be hours old. Once durable, its records must stay so.
	if st.head.synced {
		s.warn("cannot sync spans and logs", syncFiles(seg.dataPath(), s.dir))
	}
	if st.head.fileBytes > 0 {
		_ = os.Truncate(s.headPath(st), 0) // recovery ignores what a segment holds too
	}

	summaries, hashes := st.summarize(seg.size, len(s.frame), b)
	filters := st.filters(seg.size, b)
	s.publish(func() {
		if st.active == nil {
			st.active, st.segments = seg, append(st.segments, seg)
		}
		seg.add(seg.size, b, summaries, hashes, filters)
		seg.size, seg.lastArrived = seg.size+int64(len(s.frame)), now
		st.head = head{block: block{first: b.next()}}
	})
	return nil
}

// segmentBytes returns the size at which a segment is sealed. The disk may allow less than the budget.
func (s *Store) segmentBytes() int64 {
	budget := s.cfg.MaxBytes
	if room := s.cfg.Disk.Room(disk.Expendable); room < maxSegmentBytes*segmentsInBudget {
		budget = min(budget, max(s.Bytes()+room, blockBytes*segmentsInBudget))
	}
	return min(budget/segmentsInBudget, maxSegmentBytes)
}

// seal ends the active segment.
func (s *Store) seal(st *stream) error {
	if st.active == nil {
		return nil
	}
	if err := s.writeIndex(st.active); err != nil {
		return err
	}
	s.publish(func() { st.active = nil })
	return nil
}

// writeIndex moves the index of a segment from memory to its file.
func (s *Store) writeIndex(seg *segment) error {
	if err := syncFiles(seg.dataPath()); err != nil {
		return err
	}
	file := seg.index.encode(seg.extent)
	if err := datafile.Replace(seg.indexPath(), file); err != nil {
		_ = os.Remove(seg.indexPath() + ".new")
		return err
	}
	s.publish(func() { seg.index, seg.indexBytes = nil, int64(len(file)) })
	return nil
}

func (s *Store) drop(st *stream, seg *segment) {
	s.publish(func() {
		st.segments = slices.DeleteFunc(st.segments, func(other *segment) bool { return other == seg })
		if st.active == seg {
			st.active = nil
		}
	})
	s.warn("cannot delete a segment of spans or logs", errors.Join(os.RemoveAll(seg.dataPath()), os.RemoveAll(seg.indexPath())))
}

// syncSoon has what was written synced after syncDelay. An idle store runs no goroutine.
func (s *Store) syncSoon() {
	if s.syncDue {
		return
	}
	s.syncDue = true

	timer := s.cfg.Clock.NewTimer(syncDelay)
	s.background.Go(func() {
		defer timer.Stop()
		select {
		case <-s.closing:
		case <-timer.C():
			s.writeMu.Lock()
			paths := s.unsynced()
			s.writeMu.Unlock()
			s.warn("cannot sync spans and logs", syncFiles(paths...))
		}
	})
}

// unsynced returns the files that the caller must sync.
func (s *Store) unsynced() (paths []string) {
	if !s.syncDue {
		return nil
	}
	s.syncDue = false

	for _, st := range s.streams() {
		if st.active != nil {
			paths = append(paths, st.active.dataPath())
		}
		if st.head.records > 0 {
			paths = append(paths, s.headPath(st))
			s.publish(func() { st.head.synced = true })
		}
	}
	return append(paths, s.dir)
}

func (s *Store) warn(message string, err error) {
	if err != nil {
		s.cfg.Logger.Warn(message, "error", err)
	}
}

// writeAt writes data as the end of a file. If it fails, it leaves no part of data there.
func writeAt(path string, flag int, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, offset); err != nil {
		_ = f.Truncate(offset) // otherwise the next write replaces the torn frame
	}
	return errors.Join(err, f.Close())
}

// syncFiles syncs those of the files and directories that still exist.
func syncFiles(paths ...string) error {
	for _, path := range paths {
		f, err := os.Open(path)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
