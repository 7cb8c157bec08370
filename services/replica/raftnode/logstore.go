package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// logStore is the raft.LogStore that raft uses. It wraps a library's store and
//   - adds a checksum to every entry and verifies it on reads;
//   - caches recent entries up to a limit in bytes (raft's own cache counts entries);
//   - compacts the log incrementally in the background, keeping some trailing bytes after a snapshot;
//   - rejects commands when the disk is nearly full, and reopens the files if a write fails anyway,
//     because raft-wal cannot append after a failure.
//
// Only raft's main loop appends. Any goroutine may read.
type logStore struct {
	beforeWrite  func()                      // test hook that runs before each write
	afterWrite   func(bytes int)             // gets the size of the stored entries; may be nil
	onFirstEntry func() error                // called after a write to an empty log, before it is acknowledged
	onWrite      func([]*raft.Log)           // optional; called when a write has passed all checks and is about to start
	snapshot     func() (index, term uint64) // returns the newest snapshot's position, or zeros

	skipped map[entryID]bool // see skip.go; fixed once the node is open

	engine logEngine
	disk   *diskGuard
	log    *slog.Logger
	m      *metrics
	fail   func(error) // stops the node

	mu     sync.RWMutex // read-locked to use raw, write-locked to replace it
	raw    rawLog
	broken error // why raw must be reopened before the next write
	// writeErr is the error of the last write, if it failed for lack of space or file descriptors. A
	// successful write clears it.
	writeErr atomic.Pointer[errs.Error]

	last            atomic.Uint64 // last index known to be stored
	lastPlaceholder atomic.Uint64 // 0 if there is none; see placeholders.go
	written         atomic.Int64  // bytes of the entries found at open and written since
	cache           entryCache
	syncs           syncMeter

	marksMu       sync.Mutex
	marks         []sizeMark // one per markBytes of log, ascending
	statelessTail uint64     // number of no-ops and barriers at the end of the log

	trailingBytes     int64
	trimMu            sync.Mutex    // one deletion at a time
	trimTo            atomic.Uint64 // entries up to this index may be compacted
	retainAfter       atomic.Uint64 // see Node.RetainAfter
	transfers         atomic.Int64  // see Node.beginSnapshotSend
	trimWake          chan struct{}
	snapshotDue       chan struct{} // signaled when sinceSnapshot reaches snapshotThreshold
	snapshotThreshold int64
	writtenAtSnapshot atomic.Int64 // the value of written at the last snapshot
}

// sizeMark records the value of logStore.written at an index. Marks translate sizes in bytes to indexes.
type sizeMark struct {
	index uint64
	bytes int64
}

const (
	markBytes     = 256 << 10
	entryOverhead = 64 // approximate bytes per entry in addition to its data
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
		cache:         entryCache{maxBytes: cfg.CacheBytes},
		trailingBytes: cfg.TrailingLogBytes, snapshotThreshold: cfg.SnapshotLogBytes,
		trimWake: make(chan struct{}, 1), snapshotDue: make(chan struct{}, 1),
		snapshot: func() (index, term uint64) { return 0, 0 },
	}

	s.retainAfter.Store(math.MaxUint64)

	if err := s.verifyEntries(); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return s, nil
}

// corruptLog returns the error for an unreadable log. It reports corruption unless the operating system
// denied the operation.
func corruptLog(files string, cause error) *errs.Error {
	return errs.DataFile("the Raft log in "+files, cause, recoveryAdvice)
}

// verifyEntries reads every entry once: it verifies the checksums and counts the bytes.
func (s *logStore) verifyEntries() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a truncated memory-mapped file faults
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

// read calls f with the underlying store. If a lack of space or descriptors left the files closed, it
// tries to reopen them. That cannot be left to the next write, because raft reads before it writes.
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

// StoreLogs implements raft.LogStore. It returns after the entries are synced.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	// Reject only commands. The entries of an election usually fit into allocated space, and reads need a leader.
	if s.disk.critical.Load() && slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogCommand }) {
		return s.rejectWrite(errStorageFull(nil))
	}

	if placeholder := s.lastPlaceholder.Load(); placeholder != 0 && logs[0].Index > placeholder {
		return errTruncatedTail
	}

	for _, l := range logs {
		if len(l.Extensions) == 0 {
			l.Extensions = checksum(l) // set by the leader and replicated with the entry
		} else if err := verifyEntry(l.Index, l); err != nil {
			return err
		}
	}

	start := time.Now()
	if err := s.append(logs); err != nil {
		return err
	}

	// The entries are durable, so make them visible.
	took := time.Since(start)
	s.m.logSync.Observe(took.Seconds())
	if s.writeErr.Swap(nil) != nil {
		s.log.Info("the Raft log is writable again", "index", logs[0].Index)
	}

	if s.last.Load() == 0 && s.onFirstEntry != nil {
		if err := s.onFirstEntry(); err != nil {
			return err
		}
	}

	s.last.Store(logs[len(logs)-1].Index)
	s.lastPlaceholder.Store(0)
	bytes := 0
	for _, l := range logs {
		s.cache.put(l)
		s.countEntry(l)
		bytes += len(l.Data)
	}
	s.syncs.observe(took, bytes)
	if s.afterWrite != nil {
		s.afterWrite(bytes)
	}

	if s.written.Load()-s.writtenAtSnapshot.Load() >= s.snapshotThreshold {
		wake.Notify(s.snapshotDue)
	}
	return nil
}

// append writes entries. If the disk is full, it reclaims space and retries once.
func (s *logStore) append(logs []*raft.Log) error {
	if err := s.reopenAfterFailure(); err != nil {
		return err
	}

	if s.onWrite != nil {
		s.onWrite(logs)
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

// errPartialWrite marks a write that failed after it began. After a crash, some of its entries may be
// found intact in the log.
var errPartialWrite = errors.New("the write may be in the log")

// rejectWrite records and returns the reason why the log is currently unwritable.
func (s *logStore) rejectWrite(cause error) error {
	err := corruptLog(s.engine.files(), cause)
	if errs.DiskFull(cause) {
		err = errStorageFull(cause)
	}
	s.writeErr.Store(err)
	return err
}

// handleFailedWrite classifies a failed write. A lack of space or file descriptors is temporary, and the
// files are reopened before the next write. Any other failure leaves the content of the disk unknown, so
// it stops the node.
func (s *logStore) handleFailedWrite(err error) error {
	s.mu.Lock()
	s.broken = err
	s.mu.Unlock()

	if errs.IsShortage(err) {
		s.disk.measure()
		return errors.Join(errPartialWrite, s.rejectWrite(err))
	}

	err = fmt.Errorf("the Raft log in %s cannot be written: %w", s.engine.files(), err)
	s.fail(err)
	return err
}

// reopenAfterFailure reopens the files if a write has failed, and truncates the log to the last acknowledged entry.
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
		return s.rejectWrite(err)
	}

	s.raw = raw
	want := s.last.Load()
	have, err := raw.LastIndex()
	if err == nil && have < want {
		err = corruptLog(s.engine.files(), fmt.Errorf("it ends at %d, but %d was acknowledged", have, want))
		s.fail(err)
	}

	// The entries of the failed write were never acknowledged.
	if err == nil && have > want {
		err = raw.DeleteRange(want+1, have)
	}
	if err != nil {
		return s.rejectWrite(err)
	}

	s.broken = nil
	return nil
}

// closedLog replaces the underlying store while the files are closed.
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

// countEntry updates the byte count, the size marks and statelessTail for a stored entry.
func (s *logStore) countEntry(l *raft.Log) {
	n := s.written.Add(int64(len(l.Data)) + entryOverhead)

	s.marksMu.Lock()
	defer s.marksMu.Unlock()
	if l.Type == raft.LogNoop || l.Type == raft.LogBarrier {
		s.statelessTail++
	} else {
		s.statelessTail = 0
	}

	if k := len(s.marks); k == 0 || n-s.marks[k-1].bytes >= markBytes {
		s.marks = append(s.marks, sizeMark{l.Index, n})
	}
}

// sinceSnapshot returns the bytes of log written since the last snapshot.
func (s *logStore) sinceSnapshot() int64 { return s.written.Load() - s.writtenAtSnapshot.Load() }

// snapshotTaken makes sinceSnapshot count from index, rounded up to the next size mark.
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
	s.writtenAtSnapshot.Store(at)
}

// countStatelessTail returns the number of entries at the end of the log that never reach the state machine.
func (s *logStore) countStatelessTail() uint64 {
	s.marksMu.Lock()
	defer s.marksMu.Unlock()
	return s.statelessTail
}

// checksum returns the CRC of an entry's index, term, type and data. It is stored in the entry's
// Extensions, so followers receive and verify it too.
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
