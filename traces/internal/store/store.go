// Package store keeps the spans and logs of one node on its disk, within a budget.
//
// Spans and logs are two streams of the same design. Small batches collect in the head, which is
// in memory and in a write-ahead file. A full head becomes a zstd block at the end of the active
// segment, and a full segment is sealed: it gets an index file. The budget is kept by evicting
// whole segments, except for the records of small services (evict.go). Only the heads and the
// indexes of the active segments are in memory, and no file stays open.
//
// The directory holds:
//
//	format            the version of everything below
//	STREAM.head       frames (frame.go) of entries (record.go)
//	STREAM-FIRST.seg  frames of compressed entries; FIRST is the first sequence number, in hex
//	STREAM-FIRST.idx  the index (index.go), which is rebuilt if it is missing, damaged or outdated
//
// A batch is written before it is acknowledged, so it survives a crash of the process. It is
// synced a few seconds later. Damage costs the frames that it touches, and no others.
package store

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

const (
	writerName = "spans and logs" // in the disk account

	defaultMaxBytes = 4 << 30
	// maxPendingBytes limits the encoded batches that wait for the disk.
	maxPendingBytes = 32 << 20
	syncDelay       = 5 * time.Second
)

// Config configures a Store. Every field has a default.
type Config struct {
	MaxBytes int64        // the disk budget
	Reserved func() int64 // the bytes of the budget that others use
	Disk     *disk.Account
	Clock    clock.Clock
	Logger   *slog.Logger
}

// Store is safe for concurrent use.
type Store struct {
	cfg        Config
	pending    atomic.Int64 // bytes of the batches that are being written or wait for it
	closing    chan struct{}
	background sync.WaitGroup

	work         int // that a query may do
	reportDamage sync.Once

	addMu clock.Mutex // serialises batches, and is taken first

	// evictMu is held for reading by scans, so that no records move under them. It is taken before writeMu.
	evictMu sync.RWMutex

	// repairMu lets one scan at a time rebuild an index. It is taken before writeMu.
	repairMu sync.Mutex

	// writeMu serialises all changes, and is held during their I/O.
	writeMu sync.Mutex
	created bool // whether createDir has run
	closed  bool
	syncDue bool
	frame   []byte // reused for each frame

	// mu guards what queries see, and is never held during I/O. A change needs both mutexes.
	mu          sync.Mutex
	dir         string
	spans, logs stream
}

// Open recovers the store in dir. It creates no file before the first batch.
func Open(dir string, cfg Config) (*Store, error) {
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, defaultMaxBytes)
	cfg.Clock = cmp.Or(cfg.Clock, clock.System())
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Reserved == nil {
		cfg.Reserved = func() int64 { return 0 }
	}

	s := &Store{cfg: cfg, dir: dir, closing: make(chan struct{}), work: maxWork}
	s.spans.name, s.logs.name = "spans", "logs"
	if err := s.recover(); err != nil {
		return nil, s.fileError(err)
	}
	cfg.Disk.Register(writerName, s)
	s.upgradeIndexes()
	return s, nil
}

// Close makes everything durable, and ends the queries that wait.
func (s *Store) Close() error {
	defer s.background.Wait()
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	close(s.closing)

	err := errors.Join(s.seal(&s.spans), s.seal(&s.logs), syncFiles(s.unsynced()...))
	if errs.DiskFull(err) {
		return nil // only an index is missing, which Open rebuilds
	}
	return err
}

// AddSpans stores spans. They are readable when it returns.
func (s *Store) AddSpans(td ptrace.Traces) error {
	e := newEncoder()
	defer e.release()
	e.spans(td)
	return s.add(&s.spans, e)
}

// AddLogs stores log records. They are readable when it returns.
func (s *Store) AddLogs(ld plog.Logs) error {
	e := newEncoder()
	defer e.release()
	e.logs(ld, s.cfg.Clock.Now())
	return s.add(&s.logs, e)
}

func (s *Store) add(st *stream, e *encoder) error {
	if len(e.pieces) == 0 {
		return nil
	}
	size := int64(len(e.buf))
	defer s.pending.Add(-size)
	if s.pending.Add(size)-size > maxPendingBytes {
		return errs.New(errs.TooManyRequests,
			"more than %d MiB of spans and logs are waiting for the disk; retry later, or lower the sampling rate", maxPendingBytes>>20)
	}

	// One batch at a time claims space, so that waiting ones evict nothing.
	s.addMu.Lock()
	defer s.addMu.Unlock()
	release, err := s.cfg.Disk.Claim(writerName, disk.Expendable, size)
	if err != nil {
		return err
	}
	defer s.trim()
	defer release()

	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.closed {
		return errs.New(errs.Unavailable, "the store of spans and logs is closed")
	}

	start := 0
	for _, p := range e.pieces {
		if err := s.append(st, e.buf[start:p.end], p.records); err != nil {
			return s.fileError(err)
		}
		s.syncSoon()
		start = p.end
	}
	return nil
}

func (s *Store) fileError(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errs.DataFile("the store of spans and logs in "+s.dir, err, "remove the directory")
}

// Bytes implements disk.Store. It includes the indexes.
func (s *Store) Bytes() (total int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, st := range s.streams() {
		total += st.head.fileBytes
		for _, seg := range st.segments {
			total += seg.size + seg.indexBytes
		}
	}
	return total
}

func (s *Store) streams() [2]*stream { return [2]*stream{&s.spans, &s.logs} }

// publish makes a change that queries can see. The caller holds writeMu.
func (s *Store) publish(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}
