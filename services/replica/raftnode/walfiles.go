package raftnode

import (
	"os"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// walFiles opens raft-wal's segments so that most syncs write no metadata. The first write to
// preallocated space changes the file's metadata, so its sync waits for the file system's journal,
// including the pending changes of all other files. To avoid that, a write that reaches unwritten space
// also writes zeros after itself, and the following writes overwrite those in place.
type walFiles struct{ *walfs.FS }

// zeroStep is how many bytes of zeros are written ahead. It makes a sync about a millisecond longer once
// in about a hundred entries.
const zeroStep = 512 << 10

// largeWrite is the write size from which zeroing costs more than it saves, since every byte is written twice.
const largeWrite = 48 << 10

var zeros [zeroStep]byte

// Create implements types.VFS.
func (v walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.FS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return withZerosAhead(f, int64(size)), nil
}

// OpenWriter implements types.VFS.
func (v walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := v.FS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}

	if file, ok := f.(*os.File); ok {
		if info, err := file.Stat(); err == nil {
			return withZerosAhead(f, info.Size()), nil
		}
	}
	return f, nil
}

func withZerosAhead(f types.WritableFile, size int64) types.WritableFile {
	if d, ok := f.(descriptor); ok {
		return &walFile{WritableFile: f, file: d, size: size}
	}
	return f
}

type descriptor interface{ Fd() uintptr }

// walFile is the active segment. It supports one writing goroutine.
type walFile struct {
	types.WritableFile
	file          descriptor
	size          int64
	written       int64 // all bytes before this offset are known to have been written
	meanWriteSize int   // moving average, in bytes
	synced        bool
}

// WriteAt implements io.WriterAt.
func (f *walFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.WritableFile.WriteAt(p, offset)
	f.meanWriteSize += (n - f.meanWriteSize) / 8

	if end := offset + int64(n); err == nil && end > f.written {
		f.written = end
		to := min((end/zeroStep+1)*zeroStep, f.size)
		if to > end && max(n, f.meanWriteSize) < largeWrite {
			// Zeroing is only an optimization. If it fails, the next write tries again.
			if _, err := f.WritableFile.WriteAt(zeros[:to-end], end); err == nil {
				f.written = to
			}
		}
	}
	return n, err
}

// Sync implements types.WritableFile. The first call is a full sync, which also persists a new file's
// directory entry.
func (f *walFile) Sync() error {
	if f.synced {
		return syncData(f.file)
	}
	err := f.WritableFile.Sync()
	f.synced = err == nil
	return err
}
