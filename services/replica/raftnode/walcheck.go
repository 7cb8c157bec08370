package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A raft-wal segment has a 32-byte header followed by frames. A frame has an 8-byte header (type, 3 zero
// bytes, length or checksum) and a body padded to a multiple of 8. A commit frame carries the checksum of
// everything since the previous commit frame.
const (
	walHeader      = 32
	walFrame       = 8
	walFrameEntry  = 1
	walFrameIndex  = 2
	walFrameCommit = 3
)

// check verifies all segments. raft-wal itself verifies only the last write of the last segment. It
// treats damage anywhere in that segment as a torn write, which would silently drop acknowledged entries.
func (e *walEngine) check() error {
	list, err := openSegmentList(e.dir)
	if err != nil {
		return corruptLog(e.dir, err)
	}
	defer func() { _ = list.Close() }()

	for _, info := range list.Segments {
		path := filepath.Join(e.dir, segment.FileName(info))
		data, err := os.ReadFile(path)
		isNew := info.SealTime.IsZero() && !list.isLastWritten(info)
		switch {
		case errors.Is(err, fs.ErrNotExist) && isNew:
			continue // a segment is listed before raft-wal creates its file
		case errors.Is(err, fs.ErrNotExist):
			err = errors.New("it is missing")
		case err == nil && info.SealTime.IsZero():
			err = checkTail(data, info, isNew)
		case err == nil:
			err = checkSealed(data, info)
		}
		if err != nil {
			return corruptLog(path, err)
		}
	}
	return nil
}

func checkSealed(data []byte, info types.SegmentInfo) error {
	validEnd, entries := walkCommits(data, 0, walHeader)

	if validEnd == 0 || binary.LittleEndian.Uint64(data[8:]) != info.BaseIndex || binary.LittleEndian.Uint64(data[16:]) != info.ID {
		return errors.New("its header does not match the segment")
	}
	if want := info.MaxIndex + 1 - info.BaseIndex; uint64(entries) < want {
		return fmt.Errorf("%d of %d entries are intact; the damage starts at byte %d", entries, want, validEnd)
	}
	return nil
}

// walkCommits scans the frames from pos and verifies each commit. The first checksum starts at offset
// from. It returns the end of the last valid commit (0 if there is none) and the number of entries before
// it.
func walkCommits(data []byte, from, pos int) (validEnd, entries int) {
	seen := 0
	for pos+walFrame <= len(data) {
		kind, n := data[pos], int(binary.LittleEndian.Uint32(data[pos+4:]))
		if data[pos+1]|data[pos+2]|data[pos+3] != 0 {
			return validEnd, entries
		}

		switch kind {
		case walFrameEntry, walFrameIndex:
			if kind == walFrameEntry {
				seen++
			}
			if n > segment.MaxEntrySize || pos+walFrame+n > len(data) {
				return validEnd, entries
			}
			pos += walFrame + (n+7)&^7
		case walFrameCommit:
			if crc32.Checksum(data[from:pos], castagnoli) != uint32(n) {
				return validEnd, entries
			}
			pos += walFrame
			validEnd, entries, from = pos, seen, pos
		default:
			return validEnd, entries
		}
	}
	return validEnd, entries
}

// sectorSize is the number of bytes that a disk writes atomically.
const sectorSize = 512

// checkTail verifies the active segment. isNew means that it has never held an acknowledged entry.
func checkTail(data []byte, info types.SegmentInfo, isNew bool) error {
	validEnd, _ := walkCommits(data, 0, walHeader)
	if !isNew && len(data) < int(info.SizeLimit) {
		return fmt.Errorf("it was truncated to %d of %d bytes", len(data), info.SizeLimit)
	}
	if err := checkLastWrite(data, validEnd); err != nil {
		return err
	}
	if !isNew && validEnd == 0 {
		return errors.New("its entries are missing")
	}
	return nil
}

// checkLastWrite returns an error unless the bytes after validEnd are zeros or a torn write, which was
// never acknowledged. The segment is preallocated with zeros, so a write interrupted by a power failure
// leaves a zeroed sector (etcd's WAL uses the same rule). Anything else is damage, even in the newest
// entry, as is any bad write that intact writes follow.
func checkLastWrite(data []byte, validEnd int) error {
	end := validEnd + len(bytes.TrimRight(data[validEnd:], "\x00"))
	end = min((end+7)&^7, len(data)) // frames are padded to 8
	if end == validEnd {
		return nil
	}
	for pos := max(validEnd, walHeader) &^ 7; pos+walFrame <= end; pos += 8 {
		if data[pos] != walFrameCommit || data[pos+1]|data[pos+2]|data[pos+3] != 0 {
			continue
		}
		if next, n := walkCommits(data, pos+walFrame, pos+walFrame); next > 0 && n > 0 {
			return fmt.Errorf("the write at byte %d is damaged, and intact writes follow it up to byte %d", validEnd, next)
		}
	}

	if hasZeroSector(data, validEnd, end) || endsEarly(data, validEnd, end) {
		return nil
	}
	return fmt.Errorf("the last write, at byte %d, is damaged: it is complete but does not match its checksum", validEnd)
}

// hasZeroSector reports whether any sector, clipped to data[from:to], holds only zeros.
func hasZeroSector(data []byte, from, to int) bool {
	for from < to {
		next := min(from/sectorSize*sectorSize+sectorSize, to)
		if len(bytes.TrimLeft(data[from:next], "\x00")) == 0 {
			return true
		}
		from = next
	}
	return false
}

// endsEarly reports whether the write that starts at validEnd lacks its final sectors: it has no commit
// frame, and its frames run past the last written sector. end is where the non-zero data ends.
func endsEarly(data []byte, validEnd, end int) bool {
	if last := data[end-walFrame : end]; last[0] == walFrameCommit &&
		last[1]|last[2]|last[3] == 0 && binary.LittleEndian.Uint32(last[4:]) != 0 {
		return false
	}

	written := min((end+sectorSize-1)/sectorSize*sectorSize, len(data))
	pos := max(validEnd, walHeader)
	for pos+walFrame <= written {
		kind, n := data[pos], int(binary.LittleEndian.Uint32(data[pos+4:]))
		if (kind != walFrameEntry && kind != walFrameIndex) || data[pos+1]|data[pos+2]|data[pos+3] != 0 || n > segment.MaxEntrySize {
			return false
		}
		pos += walFrame + (n+7)&^7
	}
	return true
}
