package state

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"
	bolt "go.etcd.io/bbolt"

	"nekoq/services/errs"
	"nekoq/services/state/internal/pages"
)

// A snapshot stream is a header, the bbolt file as one read transaction sees
// it, and the xxh3 hash (8 bytes, big-endian) of everything before:
//
//	magic "NQSNAP\x00\x01", then big-endian uint64: index, term, revision,
//	configuration index, chain, length of the file; and the xxh3 hash of these.
const (
	snapshotMagic        = "NQSNAP\x00\x01"
	snapshotHeaderBytes  = 8 + 6*8 + 8
	snapshotTrailerBytes = 8
)

// Snapshot is the file's state at one index, streamed from a bbolt read transaction. While it is open,
// freed pages cannot be reused.
type Snapshot struct {
	h         *handle
	tx        *bolt.Tx
	meta      meta
	closeOnce sync.Once
	m         *Machine
}

// Snapshot flushes the applied state and returns a snapshot of the file. The caller must close it.
func (m *Machine) Snapshot() (*Snapshot, error) {
	if err := m.Flush(context.Background()); err != nil {
		return nil, err
	}

	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.base == nil {
		return nil, errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	h := m.base.h
	tx, err := h.beginRead()
	if err != nil {
		return nil, errs.New(errs.Internal, "state file %s: %v", m.opts.Path, err).Wrap(err)
	}

	mt, err := readMeta(tx)
	if err != nil {
		h.endRead(tx)
		return nil, corrupt(m.opts.Path, err)
	}
	m.openViews.Add(1)
	return &Snapshot{h: h, tx: tx, meta: mt, m: m}, nil
}

// Index returns the last log index that the snapshot includes.
func (s *Snapshot) Index() uint64 { return s.meta.index }

// Term returns the term of the entry at Index.
func (s *Snapshot) Term() uint64 { return s.meta.term }

// Revision returns the snapshot's store revision.
func (s *Snapshot) Revision() uint64 { return s.meta.revision }

// Size returns the exact number of bytes that WriteTo writes.
func (s *Snapshot) Size() int64 {
	return snapshotHeaderBytes + s.tx.Size() + snapshotTrailerBytes
}

// WriteTo streams the snapshot. It may be called more than once.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) { return s.write(w, s.tx.WriteTo) }

// WriteCleanTo is WriteTo without the deleted and replaced values that remain in the file's free pages, such as
// a secret from before its encryption. It is for a copy that leaves the cluster, and reads the file twice.
func (s *Snapshot) WriteCleanTo(w io.Writer) (int64, error) {
	if s.m.cfg.NoPageReads {
		return s.WriteTo(w)
	}

	file := pages.File{
		Reader:   s.h.file,
		PageSize: int(s.h.pageSize),
		Pages:    uint64(s.tx.Size() / s.h.pageSize),
		Root:     uint64(s.tx.Cursor().Bucket().Root()),
	}
	return s.write(w, func(out io.Writer) (int64, error) {
		clean, err := file.BlankFree(out)
		if err != nil {
			return 0, corrupt(s.m.opts.Path, err)
		}
		return s.tx.WriteTo(clean)
	})
}

// write streams the snapshot with the file that copyFile writes.
func (s *Snapshot) write(w io.Writer, copyFile func(io.Writer) (int64, error)) (int64, error) {
	sum := xxh3.New()
	out := io.MultiWriter(w, sum)
	header := encodeHeader(&s.meta, s.tx.Size())
	n, err := out.Write(header)
	total := int64(n)
	if err != nil {
		return total, err
	}

	size, err := copyFile(out)
	total += size
	if err != nil {
		return total, err
	}

	n, err = w.Write(binary.BigEndian.AppendUint64(nil, sum.Sum64()))
	return total + int64(n), err
}

// Close ends the read transaction.
func (s *Snapshot) Close() error {
	s.closeOnce.Do(func() {
		s.m.openViews.Add(-1)
		s.h.endRead(s.tx)
	})
	return nil
}

func encodeHeader(m *meta, size int64) []byte {
	b := make([]byte, 0, snapshotHeaderBytes)
	b = append(b, snapshotMagic...)
	for _, v := range []uint64{m.index, m.term, m.revision, m.configIndex, m.chain, uint64(size)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return binary.BigEndian.AppendUint64(b, xxh3.Hash(b))
}

// SnapshotInfo is the decoded header of a snapshot stream.
type SnapshotInfo struct {
	Index, Term, Revision, ConfigurationIndex, Chain uint64
	FileBytes                                        int64
}

var errSnapshot = errors.New("incomplete or damaged snapshot")

// ReadSnapshotInfo reads and verifies the header of a snapshot stream.
func ReadSnapshotInfo(r io.Reader) (SnapshotInfo, error) {
	var b [snapshotHeaderBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return SnapshotInfo{}, badSnapshot(fmt.Errorf("%w: its header: %w", errSnapshot, err))
	}
	return parseHeader(b[:])
}

func parseHeader(b []byte) (SnapshotInfo, error) {
	if !bytes.HasPrefix(b, []byte(snapshotMagic)) {
		return SnapshotInfo{}, badSnapshot(fmt.Errorf("%w: it has no snapshot marker for this version", errSnapshot))
	}
	body := b[:snapshotHeaderBytes-8]
	if binary.BigEndian.Uint64(b[len(body):]) != xxh3.Hash(body) {
		return SnapshotInfo{}, badSnapshot(fmt.Errorf("%w: its header is damaged", errSnapshot))
	}

	n := func(i int) uint64 { return binary.BigEndian.Uint64(b[8+8*i:]) }
	info := SnapshotInfo{
		Index: n(0), Term: n(1), Revision: n(2), ConfigurationIndex: n(3), Chain: n(4), FileBytes: int64(n(5)),
	}
	if info.FileBytes <= 0 || info.FileBytes > 1<<50 {
		return SnapshotInfo{}, badSnapshot(fmt.Errorf("%w: its length is %d", errSnapshot, info.FileBytes))
	}
	return info, nil
}

func badSnapshot(err error) error {
	if known, ok := errors.AsType[*errs.Error](err); ok && known.Code == errs.Corrupt {
		return errs.New(errs.Corrupt, "%s; nothing was changed", strings.TrimSuffix(known.Message, ".")).Wrap(err)
	}
	return errs.New(errs.Corrupt, "the snapshot cannot be used (%v); nothing was changed", err).Wrap(err)
}
