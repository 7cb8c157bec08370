package raftnode

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"nekoq/services/errs"
)

// This file works around bugs in raft-wal 0.4.0. Each workaround describes its bug, so that it can be
// removed once the library is fixed.

// explainSealed converts wal.ErrSealed to storage_full. When raft-wal fails to create a segment it only
// logs the error, and the next write finds the old segment sealed.
func explainSealed(err error) error {
	if errors.Is(err, wal.ErrSealed) {
		return errs.New(errs.StorageFull, "the next log segment could not be created").Wrap(err)
	}
	return err
}

// resealFiler opens a sealed segment that has no index by scanning it. When raft-wal truncates the log's
// tail, it seals the last segment without writing an index, and could not read that segment after a
// restart.
type resealFiler struct{ *segment.Filer }

func (f *resealFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart == 0 {
		return f.RecoverTail(info)
	}
	return f.Filer.Open(info)
}

// repair fixes the active segment, if there is one, before raft-wal opens it.
func (e *walEngine) repair(list *segmentList, filer *resealFiler) error {
	n := len(list.Segments)
	if n == 0 || !list.Segments[n-1].SealTime.IsZero() {
		return nil
	}
	tail := list.Segments[n-1]

	path := filepath.Join(e.dir, segment.FileName(tail))
	err := clearTornWrite(path)
	if err == nil && !list.isLastWritten(tail) {
		err = extendNewSegment(path, int64(tail.SizeLimit))
	}
	if err == nil {
		err = e.finishSeal(list, filer)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a segment is listed before raft-wal creates its file
	}
	return err
}

// clearTornWrite zeroes everything after the last complete write. raft-wal leaves a torn write in place,
// and its remains after a later, shorter write would look like damage.
func clearTornWrite(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}

	data, err := os.ReadFile(path)
	if err == nil {
		good, _ := walkCommits(data, 0, walHeader)
		if rest := bytes.TrimRight(data[good:], "\x00"); len(rest) > 0 {
			_, err = f.WriteAt(make([]byte, len(rest)), int64(good))
			err = errors.Join(err, f.Sync())
		}
	}

	return errors.Join(err, f.Close())
}

// extendNewSegment gives a segment its full size, which needs no free space. If a full disk or a crash interrupts
// the preallocation, raft-wal later writes to the short file, and checkTail would take that for a truncated one.
func extendNewSegment(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	if err := f.Truncate(size); err != nil {
		return err
	}
	return f.Sync()
}

// finishSeal completes an interrupted segment rotation. The write that fills a segment seals it, and the
// list is updated afterwards with the seal and the next segment. After a crash or a full disk in between,
// raft-wal would reject all writes forever, because it rotates only after a successful write.
//
// The full segment is listed as having no index (see resealFiler).
func (e *walEngine) finishSeal(list *segmentList, filer *resealFiler) error {
	state := list.PersistentState
	state.Segments = slices.Clone(state.Segments)
	tail := &state.Segments[len(state.Segments)-1]
	w, err := filer.RecoverTail(*tail)
	if err != nil {
		return err
	}
	sealed, _, err := w.Sealed()
	last := w.LastIndex()
	if err = errors.Join(err, w.Close()); err != nil || !sealed {
		return err
	}

	tail.SealTime, tail.MaxIndex, tail.IndexStart = time.Now(), last, 0
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		SizeLimit: uint32(e.segmentBytes), Codec: wal.CodecBinaryV1, CreateTime: time.Now(),
	})
	state.NextSegmentID++
	return list.CommitState(state)
}
