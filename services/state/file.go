package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nekoq/services/errs"
	"nekoq/services/state/internal/pages"
)

// The bucket that holds the file's metadata, and its keys.
var (
	metaBucket = []byte("_meta")
	metaKey    = []byte("state")
	confKey    = []byte("raft_configuration")
)

// meta is the log position of the state, with the replicated clock, the chain hash and the Raft
// configuration. Every commit stores it.
type meta struct {
	index, term, revision uint64
	time                  int64
	chain                 uint64
	configIndex           uint64
	config                []byte
}

const (
	fileMagic   = "NQSTATE\x00"
	fileVersion = 7
	metaBytes   = 8 + 2 + 6*8 + 8
)

// migratedVersion is the older format that the server migrates at start.
const migratedVersion = 3

// ErrFormat3 is wrapped by the error of Open for a file that needs that migration.
var ErrFormat3 = errors.New("state file in format 3")

func (m *meta) encode() []byte {
	b := make([]byte, 0, metaBytes)
	b = append(b, fileMagic...)
	b = binary.BigEndian.AppendUint16(b, fileVersion)
	for _, v := range []uint64{m.index, m.term, m.revision, uint64(m.time), m.chain, m.configIndex} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return binary.BigEndian.AppendUint64(b, rowChecksum(b, m.config))
}

func readMeta(tx *bolt.Tx) (meta, error) {
	b := tx.Bucket(metaBucket)
	if b == nil {
		return meta{}, errors.New("it has no format marker")
	}
	v := b.Get(metaKey)
	if len(v) < 10 || string(v[:8]) != fileMagic {
		return meta{}, errors.New("its format marker is damaged")
	}

	switch version := binary.BigEndian.Uint16(v[8:]); version {
	case fileVersion:
	case migratedVersion:
		return meta{}, errs.New(errs.VersionTooOld, "the state file has format version %d; run `nekoq serve` on it first to migrate it", version).
			Wrap(ErrFormat3)
	default:
		return meta{}, errs.New(errs.VersionTooOld, "the state file has format version %d, but this binary reads version %d; "+
			"start the binary that wrote it, or set node.data_dir to an empty directory", version, fileVersion)
	}
	if len(v) != metaBytes {
		return meta{}, errors.New("its position record is damaged")
	}

	n := func(i int) uint64 { return binary.BigEndian.Uint64(v[10+8*i:]) }
	m := meta{index: n(0), term: n(1), revision: n(2), time: int64(n(3)), chain: n(4), configIndex: n(5)}
	m.config = append([]byte(nil), b.Get(confKey)...)
	if n(6) != rowChecksum(v[:metaBytes-8], m.config) {
		return meta{}, errors.New("its position record does not match its checksum")
	}
	return m, nil
}

func writeMeta(tx *bolt.Tx, m *meta) error {
	b := tx.Bucket(metaBucket)
	if b == nil {
		return errors.New("the format marker is missing")
	}
	if err := b.Put(metaKey, m.encode()); err != nil {
		return err
	}
	return b.Put(confKey, m.config)
}

// corrupt returns the error for a state file that cannot be read. It reports corruption unless the cause
// is an operating system error.
func corrupt(path string, cause error) error {
	return errs.DataFile("the state file "+path, cause, "move it away and let the node rejoin, or restore a backup")
}

// handle is a reference-counted open bbolt file. The machine, every base and every snapshot hold a
// reference. Releasing the last reference closes the file.
type handle struct {
	db       *bolt.DB
	file     *os.File // the descriptor that bbolt uses
	mapBytes int64    // lower bound of the memory map's size; covers every page
	mapStart uintptr
	pageSize int64
	refs     atomic.Int64
	closed   chan struct{}
	err      error  // the result of closing; valid once closed is closed
	onClosed func() // must be set before the machine releases its reference

	// replaced is set to Machine.done when a defragmented copy has replaced the file, before the machine
	// releases its reference. The last release then calls discard.
	replaced <-chan struct{}

	// onDamage is called when a row fails its checksum. It is nil while adoptFile loads the file, which
	// detects damage through the panic instead.
	onDamage func(error)

	mu      sync.Mutex
	txs     map[int]int   // number of open read transactions by transaction ID
	txEnded chan struct{} // closed and replaced when a read transaction ends
}

func (h *handle) release() {
	if h.refs.Add(-1) != 0 {
		return
	}
	if h.replaced != nil {
		go h.discard(h.replaced) // slow for a large file, and the caller may be the apply goroutine
	} else {
		h.close()
	}
}

func (h *handle) close() {
	h.err = h.db.Close()
	if h.onClosed != nil {
		h.onClosed()
	}
	close(h.closed)
}

// beginRead opens a read transaction that holds a reference.
func (h *handle) beginRead() (*bolt.Tx, error) {
	tx, err := h.db.Begin(false /* writable */)
	if err != nil {
		return nil, err
	}
	h.refs.Add(1)
	h.mu.Lock()
	h.txs[tx.ID()]++
	h.mu.Unlock()
	return tx, nil
}

// endRead ends a transaction opened by beginRead, and releases its reference.
func (h *handle) endRead(tx *bolt.Tx) {
	id := tx.ID()
	_ = tx.Rollback()
	h.mu.Lock()
	if h.txs[id]--; h.txs[id] == 0 {
		delete(h.txs, id)
	}
	close(h.txEnded)
	h.txEnded = make(chan struct{})
	h.mu.Unlock()
	h.release()
}

// opener opens the file that bbolt works on.
type opener func(name string, flag int, perm os.FileMode) (*os.File, error)

// mapSize rounds n up to a size that bbolt maps without further rounding: a power of two from 32 KiB to 1
// GiB, or a multiple of 1 GiB.
func mapSize(n int64) int64 {
	for size := int64(32 << 10); size <= 1<<30; size *= 2 {
		if n <= size {
			return size
		}
	}
	return (n + 1<<30 - 1) >> 30 << 30
}

// openFile opens or creates the file at path, adds missing buckets and reads the metadata. Every failure
// is returned as an *errs.Error, including bbolt's panics on damaged pages.
func openFile(path string, reg *Registry, cfg *Config, mode Mode, open opener) (h *handle, m meta, err error) {
	// Reading past the end of a truncated file faults in the memory map. Turn that crash into a recoverable panic.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))

	if open == nil {
		open = os.OpenFile
	}

	opened := &handle{closed: make(chan struct{}), txs: make(map[int]int), txEnded: make(chan struct{})}
	opened.refs.Store(1)
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(path, panicError(p))
		}
		if err != nil {
			h = nil
			closeQuietly(opened)
		}
	}()

	opened.mapBytes = mapSize(cfg.MmapBytes)
	if info, serr := os.Stat(path); serr == nil {
		opened.mapBytes = max(opened.mapBytes, mapSize(info.Size()))
	}

	opened.db, err = bolt.Open(path, 0o600, &bolt.Options{
		Timeout:         cfg.LockTimeout,
		FreelistType:    bolt.FreelistMapType,
		InitialMmapSize: int(opened.mapBytes),
		NoSync:          mode == Volatile,
		NoGrowSync:      mode == Volatile,
		OpenFile: func(name string, flag int, perm os.FileMode) (*os.File, error) {
			f, err := open(name, flag, perm)
			opened.file = f
			return f, err
		},
	})
	if err != nil {
		return nil, meta{}, openError(path, err)
	}
	if !cfg.NoPageReads {
		if err := pages.CheckHeaders(opened.file); err != nil {
			return nil, meta{}, corrupt(path, err)
		}
	}

	if mode == Volatile {
		opened.db.AllocSize = 1 << 20
	}
	if err := opened.createMissing(path, reg); err != nil {
		return nil, meta{}, err
	}

	if err := opened.db.View(func(tx *bolt.Tx) error {
		opened.mapBytes = max(opened.mapBytes, mapSize(tx.Size())) // createMissing may have grown it
		var err error
		m, err = readMeta(tx)
		return err
	}); err != nil {
		return nil, meta{}, corrupt(path, err)
	}

	opened.mapStart, opened.pageSize = opened.db.Info().Data, int64(opened.db.Info().PageSize)
	opened.limitSize(cfg)
	return opened, m, nil
}

// copyIfMapped returns a copy of b if b points into the memory map, where it is valid only during its
// transaction. Otherwise it returns b.
func (h *handle) copyIfMapped(b []byte) []byte {
	addr := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	if addr >= h.mapStart && addr-h.mapStart < uintptr(h.mapBytes) {
		return append(make([]byte, 0, len(b)), b...)
	}
	return b
}

// limitSize makes a commit fail if it would grow the file beyond the configured size or to the end of the
// memory map. In the latter case bbolt would wait for all readers in order to remap; see remap.go.
func (h *handle) limitSize(cfg *Config) {
	h.db.MaxSize = int(h.mapBytes - 1)
	if cfg.MaxFileBytes > 0 {
		h.db.MaxSize = int(min(cfg.MaxFileBytes, h.mapBytes-1))
	}
}

func openError(path string, err error) error {
	if errors.Is(err, berrors.ErrTimeout) {
		return errs.New(errs.Conflict, "the state file %s is in use by another process; "+
			"stop it, or give this node its own node.data_dir", path).Wrap(err)
	}
	return corrupt(path, err)
}

// createMissing creates the metadata of a new file, and the buckets of any missing tables. A file that
// has buckets but no format marker belongs to another program, and is rejected unmodified.
func (h *handle) createMissing(path string, reg *Registry) error {
	fresh, missing := false, false
	err := h.db.View(func(tx *bolt.Tx) error {
		info, err := h.file.Stat()
		if err != nil {
			return err
		}
		if tx.Size() > info.Size() {
			return fmt.Errorf("it was truncated to %d of %d bytes", info.Size(), tx.Size())
		}

		if k, _ := tx.Cursor().First(); k == nil {
			fresh = true
		} else if _, err := readMeta(tx); err != nil {
			return err
		}
		for _, t := range reg.tables {
			missing = missing || tx.Bucket(t.bucket) == nil
		}
		return nil
	})
	if err != nil {
		return corrupt(path, err)
	}

	if !fresh && !missing {
		return nil
	}
	if err := h.db.Update(func(tx *bolt.Tx) error { return createBuckets(tx, reg) }); err != nil {
		return openError(path, err)
	}
	return nil
}

func createBuckets(tx *bolt.Tx, reg *Registry) error {
	if tx.Bucket(metaBucket) == nil {
		if _, err := tx.CreateBucket(metaBucket); err != nil {
			return err
		}
		if err := writeMeta(tx, &meta{}); err != nil {
			return err
		}
	}

	for _, t := range reg.tables {
		if _, err := tx.CreateBucketIfNotExists(t.bucket); err != nil {
			return err
		}
	}
	return nil
}

// closeQuietly closes a file that failed to open. After a panic, bbolt may still hold its mutexes, so
// that Close would block forever. In that case closeQuietly only closes the descriptor, after releasing
// the file lock, which the memory map would otherwise keep.
func closeQuietly(h *handle) {
	if h.db == nil {
		if h.file != nil {
			_ = unlockFile(h.file)
			_ = h.file.Close()
		}
		return
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { _ = recover() }()
		_ = h.db.Close()
	}()

	select {
	case <-done:
	case <-time.After(time.Second):
		_ = unlockFile(h.file)
		_ = h.file.Close()
	}
}

// base is a reference-counted bbolt read transaction, the bottom layer of one or more generations. Any
// number of goroutines may share it, because Bucket.Get and Bucket.Cursor do not modify a read-only
// transaction except for atomic counters.
type base struct {
	h       *handle
	tx      *bolt.Tx
	reg     *Registry
	buckets []atomic.Pointer[bolt.Bucket]
	cursors []sync.Pool // by slot: reusable *bolt.Cursor values, to save an allocation per read
	refs    atomic.Int64
}

// newBase begins a read transaction. The caller owns its only reference.
func newBase(h *handle, reg *Registry) (*base, error) {
	tx, err := h.beginRead()
	if err != nil {
		return nil, err
	}
	n := len(reg.tables)
	b := &base{h: h, tx: tx, reg: reg, buckets: make([]atomic.Pointer[bolt.Bucket], n), cursors: make([]sync.Pool, n)}
	b.refs.Store(1)
	return b, nil
}

// bucket returns the table's bucket, and caches it.
func (b *base) bucket(slot int) *bolt.Bucket {
	if p := b.buckets[slot].Load(); p != nil {
		return p
	}
	p := b.tx.Bucket(b.reg.tables[slot].bucket)
	b.buckets[slot].Store(p)
	return p
}

// pages returns the table's B+tree for direct access to its pages.
func (b *base) pages(slot int) pages.Tree {
	mapped := unsafe.Add(unsafe.Pointer(nil), b.h.mapStart) // not Go memory: mapped by bbolt
	return pages.Tree{
		File: unsafe.Slice((*byte)(mapped), b.h.mapBytes), PageSize: int(b.h.pageSize),
		Root: uint64(b.bucket(slot).Root()),
	}
}

// cursor returns a cursor over the table. The caller returns it to b.cursors.
func (b *base) cursor(slot int) *bolt.Cursor {
	if c, _ := b.cursors[slot].Get().(*bolt.Cursor); c != nil {
		return c
	}
	return b.bucket(slot).Cursor()
}

// getRow returns the verified value of key in the file.
func (b *base) getRow(slot int, key []byte) ([]byte, bool) {
	c := b.cursor(slot)
	k, stored := c.Seek(key)
	b.cursors[slot].Put(c)
	if k == nil || !bytes.Equal(k, key) {
		return nil, false
	}
	return b.rowValue(slot, k, stored, false /* skipLargeChecksum */), true
}

// rowValue verifies a row that a bbolt cursor returned, and returns its value without the checksum. On a
// mismatch it halts the machine and panics, because the Reader methods cannot return errors.
func (b *base) rowValue(slot int, key, stored []byte, skipLargeChecksum bool) []byte {
	bucket := b.bucket(slot)
	if skipLargeChecksum && stored == nil {
		if value, _ := findLarge(bucket, key); value != nil {
			return value
		}
	}
	value, ok := verifyRow(bucket, key, stored)
	if ok {
		return value
	}

	damage := damagedRow(b.reg.tables[slot].name, key)
	if b.h.onDamage != nil {
		b.h.onDamage(damage)
	}
	panic(damage)
}

func (b *base) release() {
	if b.refs.Add(-1) == 0 {
		b.h.endRead(b.tx)
	}
}

// CheckHeaders returns an error if one of the two meta pages of a bbolt file is damaged. bbolt would
// silently use the other one, and could lose the newest transaction.
func CheckHeaders(file io.ReaderAt) error { return pages.CheckHeaders(file) }
