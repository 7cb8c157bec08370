package raftnode

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// trimPause is the pause between compaction steps, which lets writes proceed.
const trimPause = 20 * time.Millisecond

// DeleteRange implements raft.LogStore. A suffix of the log is deleted immediately. A prefix is deleted
// in the background, and never within trailingBytes of the end, although raft asks to delete everything
// that a snapshot covers.
func (s *logStore) DeleteRange(lo, hi uint64) error {
	if lo > hi {
		return nil
	}

	first, err := s.FirstIndex()
	if err != nil {
		return err
	}

	last := s.last.Load()
	switch {
	case first == 0 || hi < first || max(lo, first) > last:
		return nil
	case hi >= last:
		return s.truncateTail(max(lo, first), last)
	case lo <= first:
		if upto := min(hi, s.indexBefore(s.trailingBytes)); upto > s.trimTo.Load() {
			s.trimTo.Store(upto)
			wake.Notify(s.trimWake)
		}
		return nil
	default:
		return fmt.Errorf("cannot delete %d to %d from the middle of a log of %d to %d", lo, hi, first, last)
	}
}

// truncateTail deletes the entries from lo to the end, which may be the whole log. A failed deletion may
// still have reached the disk, so the entries always count as deleted, and reopening the files completes
// the deletion.
func (s *logStore) truncateTail(lo, last uint64) error {
	if err := s.reopenAfterFailure(); err != nil {
		return err
	}

	s.trimMu.Lock()
	defer s.trimMu.Unlock()

	s.cache.truncateFrom(lo)
	s.mu.RLock()
	first, err := s.raw.FirstIndex()
	if err == nil {
		err = s.raw.DeleteRange(lo, last)
	}
	s.mu.RUnlock()

	newLast := lo - 1
	if lo <= first {
		newLast = 0
	}
	s.last.Store(newLast)
	s.noteTruncation(last)

	s.marksMu.Lock()
	for k := len(s.marks); k > 0 && s.marks[k-1].index >= lo; k-- {
		s.marks = s.marks[:k-1]
	}
	s.statelessTail = 0
	s.marksMu.Unlock()

	if err != nil {
		return s.handleFailedWrite(err)
	}
	return nil
}

// indexBefore returns the last marked index that is at least the given bytes before the end of the log.
func (s *logStore) indexBefore(bytes int64) (index uint64) {
	s.marksMu.Lock()
	defer s.marksMu.Unlock()

	written := s.written.Load()
	for len(s.marks) > 1 && s.marks[1].bytes <= written-max(s.trailingBytes, maxRetainedBytes, maxRetainFactor*s.snapshotThreshold) {
		s.marks = s.marks[1:] // no caller looks back that far
	}
	for _, m := range s.marks {
		if m.bytes > written-bytes {
			break
		}
		index = m.index
	}
	return index
}

// runTrim deletes the oldest entries in steps, up to trimTo.
func (s *logStore) runTrim(stop <-chan struct{}) {
	for {
		select {
		case <-s.trimWake:
		case <-stop:
			return
		}

		for more := true; more; {
			if !sleep.Unless(stop, trimPause) {
				return
			}
			more = s.trimOnce()
		}
	}
}

// trimOnce runs one compaction step and reports whether it deleted anything.
func (s *logStore) trimOnce() bool {
	s.trimMu.Lock()
	defer s.trimMu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()

	first, err := s.raw.FirstIndex()
	upto := min(s.trimLimit(), s.last.Load())
	if err != nil || first == 0 || first > upto || s.broken != nil {
		return false
	}

	step := s.engine.trimStep(first, upto)
	if step < first || step >= s.last.Load() {
		return false
	}

	start := time.Now()
	if err := s.raw.DeleteRange(first, step); err != nil {
		s.log.Warn("cannot compact the Raft log", "from", first, "to", step, "error", err)
		if errs.IsShortage(err) {
			return false
		}
		go s.fail(fmt.Errorf("the Raft log in %s cannot be truncated: %w", s.engine.files(), err))
		return false
	}

	s.m.trimmed.Observe(time.Since(start).Seconds())
	return true
}

var _ raft.LogStore = closedLog{}
