package naming

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"nekoq/internal/wake"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Each node saves the instances that need no heartbeats to a file, and loads it at startup. The file's
// modification time is when the node's registry was last known to be complete. If that is longer ago than
// naming.ends_kept, peers may have dropped the tombstones of its instances, so the file is used only if
// no peer can supply a copy. A file that could not be updated is backdated that far, because peers also drop
// tombstones once this node has them in memory.

const (
	instancesFile  = "instances"
	unsavedFile    = "instances.unsaved"    // has registry.UnsavedSum
	saveInterval   = 200 * time.Millisecond // how often instanceSaver.run checks for changes
	saveChunkBytes = 1 << 20
	// savePauseFactor bounds the cost of large files: after a save that took 1 s, the next starts 20 s
	// later at the earliest.
	savePauseFactor = 20
	// maxSavePause is shorter than the two minutes for which the registry keeps every tombstone. Otherwise an
	// outdated file could revive an instance after a crash.
	maxSavePause = time.Minute
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// instanceSaver keeps a registry's files up to date, and restores the registry from them.
type instanceSaver struct {
	node               string // this node's ID
	clustered          bool
	tombstoneRetention time.Duration
	registry           *registry.Registry
	dir                string
	disk               *disk.Account // nil has no limit
	clock              clock.Clock
	log                *slog.Logger
}

// load merges the saved instances into the registry. If the file is too old, it returns
// deferredMerge instead, which must be called if no peer has a copy. lastComplete is the file's
// modification time, or now if there is no readable file.
func (x *instanceSaver) load() (deferredMerge func(), lastComplete time.Time) {
	path := filepath.Join(x.dir, instancesFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, x.clock.Now()
	}
	var chunks [][]byte
	if err == nil {
		chunks, err = readChunks(path)
	}
	if err != nil {
		x.log.Warn("cannot read the instances saved by the previous run; they are missing until they register again or another node supplies them",
			"file", path, "error", err)
		return nil, x.clock.Now()
	}

	merge := func() {
		for _, chunk := range chunks {
			if _, err := x.registry.Merge(chunk, x.node, true /* isCopy */, nil); err != nil {
				x.log.Warn("cannot read some of the instances saved by the previous run", "file", path, "error", err)
			}
		}
	}
	if x.clustered && x.clock.Now().Sub(info.ModTime()) > x.tombstoneRetention {
		return merge, info.ModTime()
	}
	merge()
	return nil, info.ModTime()
}

type unsavedSum struct{ Sum uint64 }

// loadUnsavedSum returns a function that reports whether the clients have restored the instances that the
// previous run could not save. Without the file, that stays unknown.
func (x *instanceSaver) loadUnsavedSum() (isRestored func() bool) {
	var saved unsavedSum
	err := datafile.LoadJSON(filepath.Join(x.dir, unsavedFile), &saved)
	return func() bool {
		return err == nil && (saved.Sum == 0 || saved.Sum == x.registry.UnsavedSum())
	}
}

// saveUnsavedSum writes the current sum unless it is the last one, which may be nil, and returns it.
func (x *instanceSaver) saveUnsavedSum(last *uint64) *uint64 {
	path := filepath.Join(x.dir, unsavedFile)
	sum := x.registry.UnsavedSum()
	if (last == nil || *last != sum) && datafile.SaveJSON(path, unsavedSum{sum}) != nil {
		_ = os.Remove(path) // an outdated sum could end the wait for clients too early
	}
	return &sum
}

func readChunks(path string) (chunks [][]byte, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(content) < 4 || binary.BigEndian.Uint32(content) != crc32.Checksum(content[4:], castagnoli) {
		return nil, errs.New(errs.Corrupt, "the content does not match its checksum")
	}
	rest := record.NewReader(content[4:])
	for rest.Len() > 0 {
		chunks = append(chunks, rest.Bytes())
	}
	return chunks, rest.Err("the saved instances")
}

// run keeps the file up to date, and saves once more when ctx ends. mergeDeferred means
// that the file has not been merged, so it must not be overwritten before the node is ready.
func (x *instanceSaver) run(ctx context.Context, checkReady func() error, mergeDeferred bool, lastComplete time.Time) {
	path := filepath.Join(x.dir, instancesFile)
	written := x.registry.SavedChanges()
	failed := false
	var next, touched time.Time
	var unsaved *uint64
	ticker := x.clock.NewTicker(saveInterval)
	defer ticker.Stop()

	for stopping := false; !stopping; {
		stopping = !wake.Wait(ctx, ticker.C())
		now := x.clock.Now()
		ready := checkReady() == nil
		if ready && x.clustered {
			unsaved = x.saveUnsavedSum(unsaved)
		}

		tooSoon := now.Before(next) && !stopping
		awaitsMerge := mergeDeferred && !ready
		if tooSoon || awaitsMerge {
			continue
		}
		if ready {
			lastComplete = now
		}

		if changes := x.registry.SavedChanges(); changes != written {
			err := datafile.ReplaceFunc(path, x.writeChunks)
			if err != nil && !failed {
				x.log.Warn("cannot save the instances that need no heartbeats; they will be lost if all nodes restart", "file", path, "error", err)
			}
			failed = err != nil
			touched = time.Time{}
			if !failed {
				written = changes
			}
			next = now.Add(min(savePauseFactor*x.clock.Now().Sub(now), maxSavePause))
		}
		if now.Sub(touched) > time.Minute {
			touched = now
			modified := lastComplete
			if failed {
				modified = lastComplete.Add(-x.tombstoneRetention - time.Second)
			}
			_ = os.Chtimes(path, modified, modified) // the file may not exist
		}
	}
}

// writeChunks writes the file: a checksum, followed by length-prefixed chunks. It encodes one chunk at a
// time, because the instances may take half of the node's memory.
func (x *instanceSaver) writeChunks(f *os.File) error {
	if _, err := f.Seek(crc32.Size, io.SeekStart); err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	out := io.MultiWriter(x.disk.Writer("discovery instances", disk.Accepted, f), sum)

	var cursor registry.Cursor
	var framed []byte
	for chunk := x.registry.CopySaved(&cursor, saveChunkBytes); chunk != nil; chunk = x.registry.CopySaved(&cursor, saveChunkBytes) {
		framed = record.AppendBytes(framed[:0], chunk)
		if _, err := out.Write(framed); err != nil {
			return errors.Join(err, f.Truncate(0)) // frees the disk space
		}
	}

	_, err := f.WriteAt(sum.Sum(nil), 0)
	return err
}
