package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/errs"
)

// logStore is what raft sees of a log store. Around the library's it
//
//   - puts a checksum into every entry and verifies what it reads;
//   - keeps recent entries in memory, bounded by bytes (raft's own cache counts
//     entries);
//   - drops the head a little at a time in the background, and keeps some bytes of
//     log behind a snapshot;
//   - never starts a write that the disk may not hold, and reopens the files after
//     a write that failed all the same: raft-wal cannot append after one.
//
// raft's main loop writes; any goroutine reads.
type logStore struct {
	beforeWrite  func()                      // runs before each write; nil but in tests
	onFirstEntry func() error                // called when the empty log got entries, before they count
	onWrite      func(first *raft.Log)       // called when a write can no longer be refused without a trace; may be nil
	snapshot     func() (index, term uint64) // the newest one's; 0 for none

	skipped map[entryID]bool // see skip.go; fixed once the node is open

	engine logEngine
	disk   *diskGuard
	log    *slog.Logger
	m      *metrics
	fail   func(error) // stops the node

	mu     sync.RWMutex // held to reopen raw
	raw    rawLog
	broken error // why raw must be reopened before the next write
	// refused is why the last write could not be made, for want of space or descriptors;
	// nil once one succeeds.
	refused atomic.Pointer[errs.Error]

	last    atomic.Uint64 // last index that is certainly there
	ghost   atomic.Uint64 // raft may believe in entries up to here; 0 for none (see ghosts.go)
	written atomic.Int64  // bytes of entries since New
	cache   entryCache

	marksMu  sync.Mutex
	marks    []mark // every markBytes, ascending
	tailFree uint64 // entries at the end that never reach the state (no-ops, barriers)

	trailing int64
	trimMu   sync.Mutex    // one deletion at a time
	trimTo   atomic.Uint64 // the head may go up to here
	trimWake chan struct{}
	grown    chan struct{} // poked when limit bytes were written since the last snapshot
	limit    int64
	snapAt   atomic.Int64 // written when the last snapshot was taken
}

// mark says how many bytes had been written when index was.
type mark struct {
	index uint64
	bytes int64
}

const (
	markBytes     = 256 << 10
	entryOverhead = 64 // bytes an entry takes in a log beside its data, about
)

var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
)

func openLog(engine logEngine, cfg Config, disk *diskGuard, log *slog.Logger, m *metrics, fail func(error)) (*logStore, error) {
	if err := engine.check(); err != nil {
		return nil, err
	}

	raw, err := engine.open()
	if err != nil {
		return nil, corruptLog(engine.files(), err)
	}

	s := &logStore{
		engine: engine, disk: disk, log: log, m: m, fail: fail, raw: raw,
		cache:    entryCache{limit: cfg.CacheBytes},
		trailing: cfg.TrailingLogBytes, limit: cfg.SnapshotLogBytes,
		trimWake: make(chan struct{}, 1), grown: make(chan struct{}, 1),
		snapshot: func() (index, term uint64) { return 0, 0 },
	}

	if err := s.verifyEntries(); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return s, nil
}

// corruptLog is the error of a log that cannot be read: damaged, unless the cause is
// the system's refusal.
func corruptLog(files string, cause error) *errs.Error {
	return errs.File("the Raft log in "+files, cause, wayOut)
}

// verifyEntries reads every entry once: it verifies the checksums and counts the bytes.
func (s *logStore) verifyEntries() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a file that ends too early
	defer func() {
		if r := recover(); r != nil {
			err = corruptLog(s.engine.files(), fmt.Errorf("%v", r))
		}
	}()

	first, err := s.raw.FirstIndex()
	if err != nil {
		return corruptLog(s.engine.files(), err)
	}
	last, err := s.raw.LastIndex()
	if err != nil {
		return corruptLog(s.engine.files(), err)
	}

	if first > last {
		return corruptLog(s.engine.files(), fmt.Errorf("it starts at %d but ends at %d", first, last))
	}
	for i := first; i <= last && first > 0; i++ {
		var l raft.Log
		if err := s.raw.GetLog(i, &l); err != nil {
			return corruptLog(s.engine.files(), fmt.Errorf("entry %d of %d to %d: %w", i, first, last, err))
		}
		if err := verifyEntry(i, &l); err != nil {
			return corruptLog(s.engine.files(), err)
		}
		s.countEntry(&l)
	}

	s.last.Store(last)
	return nil
}

// IsMonotonic makes raft clear the log after it installed a snapshot.
func (s *logStore) IsMonotonic() bool { return true }

func (s *logStore) FirstIndex() (first uint64, err error) {
	err = s.read(func(raw rawLog) error {
		first, err = raw.FirstIndex()
		return err
	})
	return first, err
}

// read tries again to open files that a shortage has left closed. Raft reads before it writes, so no
// write might ever come to do it.
func (s *logStore) read(f func(rawLog) error) error {
	locked := func() error {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return f(s.raw)
	}

	err := locked()
	if errors.Is(err, errLogClosed) && s.reopenAfterFailure() == nil {
		err = locked()
	}
	return err
}

func (s *logStore) LastIndex() (uint64, error) { return s.last.Load(), nil }

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if s.cache.get(index, l) {
		return nil
	}

	if index > s.last.Load() {
		return s.readPlaceholder(index, l)
	}

	err := s.readLog(index, l)
	if err == nil {
		s.replaceSkipped(l)
	}
	return err
}

// readLog reads an entry from the files.
func (s *logStore) readLog(index uint64, l *raft.Log) error {
	if err := s.read(func(raw rawLog) error { return raw.GetLog(index, l) }); err != nil {
		return err // raft compares with ErrLogNotFound
	}

	if err := verifyEntry(index, l); err != nil {
		err = corruptLog(s.engine.files(), err)
		s.fail(err)
		return err
	}
	return nil
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs returns when the entries are on the disk.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	// The entries of an election usually fit into allocated space, and reads need a leader.
	if s.disk.out.Load() && slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogCommand }) {
		return s.refuse(errStorageFull(nil))
	}

	if g := s.ghost.Load(); g != 0 && logs[0].Index > g {
		return errTruncatedTail
	}

	for _, l := range logs {
		if len(l.Extensions) == 0 {
			l.Extensions = checksum(l) // the leader's; followers store what they were sent
		} else if err := verifyEntry(l.Index, l); err != nil {
			return err
		}
	}

	start := time.Now()
	if err := s.append(logs); err != nil {
		return err
	}

	// The entries are on the disk; now they count.
	s.m.logSync.Observe(time.Since(start).Seconds())
	if s.refused.Swap(nil) != nil {
		s.log.Info("the Raft log is writable again", "index", logs[0].Index)
	}

	if s.last.Load() == 0 && s.onFirstEntry != nil {
		if err := s.onFirstEntry(); err != nil {
			return err
		}
	}

	s.last.Store(logs[len(logs)-1].Index)
	s.ghost.Store(0)
	for _, l := range logs {
		s.cache.put(l)
		s.countEntry(l)
	}

	if s.written.Load()-s.snapAt.Load() >= s.limit {
		wake(s.grown)
	}
	return nil
}

func (s *logStore) append(logs []*raft.Log) error {
	if err := s.reopenAfterFailure(); err != nil {
		return err
	}

	if s.onWrite != nil {
		s.onWrite(logs[0])
	}
	if s.beforeWrite != nil {
		s.beforeWrite()
	}

	err := s.write(logs)
	if errs.DiskFull(err) && s.disk.reclaim() && s.reopenAfterFailure() == nil {
		err = s.write(logs)
	}
	return err
}

func (s *logStore) write(logs []*raft.Log) error {
	s.mu.RLock()
	err := s.raw.StoreLogs(logs)
	s.mu.RUnlock()

	if err == nil {
		return nil
	}
	return s.handleFailedWrite(err)
}

// errHalfWritten marks a write that failed on the way: after a crash some of it may
// be found whole in the log.
var errHalfWritten = errors.New("the write may be in the log")

// refuse notes why nothing can be written at present, and returns that.
func (s *logStore) refuse(cause error) error {
	why := corruptLog(s.engine.files(), cause)
	if errs.DiskFull(cause) {
		why = errStorageFull(cause)
	}
	s.refused.Store(why)
	return why
}

// handleFailedWrite decides what a failed write means. A full disk passes, and so does a want of
// descriptors: the files are reopened before the next write. After any other failure
// nobody knows what the disk holds, so the node stops.
func (s *logStore) handleFailedWrite(err error) error {
	s.mu.Lock()
	s.broken = err
	s.mu.Unlock()

	if errs.IsShortage(err) {
		s.disk.measure()
		return errors.Join(errHalfWritten, s.refuse(err))
	}

	err = fmt.Errorf("the Raft log in %s cannot be written: %w", s.engine.files(), err)
	s.fail(err)
	return err
}

// reopenAfterFailure reopens the files after a failed write and cuts what that write left
// behind its last acknowledged entry.
func (s *logStore) reopenAfterFailure() error {
	s.mu.RLock()
	broken := s.broken
	s.mu.RUnlock()
	if broken == nil {
		return nil
	}

	s.trimMu.Lock()
	defer s.trimMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken == nil {
		return nil // reopened or closed meanwhile
	}

	_ = s.raw.Close()
	raw, err := s.engine.open()
	if err != nil {
		if !errs.IsShortage(err) {
			s.fail(corruptLog(s.engine.files(), err))
		}
		s.raw = closedLog{}
		return s.refuse(err)
	}

	s.raw = raw
	want := s.last.Load()
	have, err := raw.LastIndex()
	if err == nil && have < want {
		err = corruptLog(s.engine.files(), fmt.Errorf("it ends at %d, but %d was acknowledged", have, want))
		s.fail(err)
	}

	// What the failed write left was never acknowledged.
	if err == nil && have > want {
		err = raw.DeleteRange(want+1, have)
	}
	if err != nil {
		return s.refuse(err)
	}

	s.broken = nil
	return nil
}

// closedLog stands in while the files cannot be opened.
type closedLog struct{}

var errLogClosed = errors.New("the Raft log is not open")

func (closedLog) FirstIndex() (uint64, error)      { return 0, errLogClosed }
func (closedLog) LastIndex() (uint64, error)       { return 0, errLogClosed }
func (closedLog) GetLog(uint64, *raft.Log) error   { return errLogClosed }
func (closedLog) StoreLog(*raft.Log) error         { return errLogClosed }
func (closedLog) StoreLogs([]*raft.Log) error      { return errLogClosed }
func (closedLog) DeleteRange(uint64, uint64) error { return errLogClosed }
func (closedLog) Close() error                     { return nil }

func (s *logStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.raw.Close()
	s.raw, s.broken = closedLog{}, nil
	return err
}

func (s *logStore) countEntry(l *raft.Log) {
	n := s.written.Add(int64(len(l.Data)) + entryOverhead)

	s.marksMu.Lock()
	defer s.marksMu.Unlock()
	if l.Type == raft.LogNoop || l.Type == raft.LogBarrier {
		s.tailFree++
	} else {
		s.tailFree = 0
	}

	if k := len(s.marks); k == 0 || n-s.marks[k-1].bytes >= markBytes {
		s.marks = append(s.marks, mark{l.Index, n})
	}
}

// sinceSnapshot is the bytes of log written since the last snapshot.
func (s *logStore) sinceSnapshot() int64 { return s.written.Load() - s.snapAt.Load() }

// snapshotTaken starts the count anew, from index.
func (s *logStore) snapshotTaken(index uint64) {
	s.marksMu.Lock()
	defer s.marksMu.Unlock()

	at := s.written.Load()
	for _, m := range s.marks {
		if m.index > index {
			at = m.bytes
			break
		}
	}
	s.snapAt.Store(at)
}

// countStatelessTail is how many entries at the end of the log never reach the state.
func (s *logStore) countStatelessTail() uint64 {
	s.marksMu.Lock()
	defer s.marksMu.Unlock()
	return s.tailFree
}

func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// The checksum covers everything of an entry that decides what it does. It goes
// into raft's Extensions, so it travels to the followers and is verified there.
func checksum(l *raft.Log) []byte {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	crc := crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, l.Data)
	return binary.BigEndian.AppendUint32(nil, crc)
}

func verifyEntry(index uint64, l *raft.Log) error {
	if l.Index != index {
		return fmt.Errorf("entry %d is stored with index %d", index, l.Index)
	}
	if string(checksum(l)) != string(l.Extensions) {
		return fmt.Errorf("entry %d does not match its checksum", index)
	}
	return nil
}
