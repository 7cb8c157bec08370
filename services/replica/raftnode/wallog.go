package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// walEngine stores the log with raft-wal, as append-only segments and a small file that lists them.
// walrepair.go has the workarounds for the library's bugs.
type walEngine struct {
	dir          string
	segmentBytes int64
	log          hclog.Logger
}

func (e *walEngine) files() string { return e.dir }

func (e *walEngine) open() (rawLog, error) {
	list, err := openSegmentList(e.dir)
	if err != nil {
		return nil, err
	}
	filer := &resealFiler{segment.NewFiler(e.dir, walFiles{walfs.New()})}
	if err := e.repair(list, filer); err != nil {
		return nil, errors.Join(err, list.Close())
	}

	w, err := wal.Open(e.dir, wal.WithLogger(e.log), wal.WithMetaStore(list),
		wal.WithSegmentSize(int(e.segmentBytes)), wal.WithSegmentFiler(filer))
	if err != nil {
		return nil, errors.Join(err, list.Close())
	}
	return &walLog{WAL: w, list: list}, nil
}

// trimStep returns the end of the oldest segment, if that is at most upto. Deleting less would rewrite
// the segment list without freeing space.
func (e *walEngine) trimStep(first, upto uint64) uint64 {
	bases, err := segmentBases(e.dir)
	if err != nil {
		return 0
	}

	for _, b := range bases {
		if b > first {
			if b-1 <= upto {
				return b - 1
			}
			return 0
		}
	}
	return 0
}

// segmentBases lists the first index of every segment file, ascending.
func segmentBases(dir string) ([]uint64, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil {
		return nil, err
	}

	bases := make([]uint64, 0, len(names))
	for _, n := range names {
		var base, id uint64
		if _, err := fmt.Sscanf(filepath.Base(n), "%020d-%016x.wal", &base, &id); err == nil {
			bases = append(bases, base)
		}
	}
	slices.Sort(bases)
	return bases, nil
}

// walLog is an open raft-wal.
type walLog struct {
	*wal.WAL
	list *segmentList
}

// StoreLogs implements raft.LogStore.
func (w *walLog) StoreLogs(logs []*raft.Log) error {
	if err := w.WAL.StoreLogs(logs); err != nil {
		return explainSealed(err)
	}
	return w.list.noteWritten(logs[0].Index)
}

// Close closes the list too, which raft-wal leaves open.
func (w *walLog) Close() error { return errors.Join(w.WAL.Close(), w.list.Close()) }

// segmentList implements raft-wal's types.MetaStore on a slotFile. The library's own store has no
// checksum, which is dangerous because raft-wal deletes segments that are missing from the list.
type segmentList struct {
	file *slotFile

	mu sync.Mutex
	segmentListData
}

// segmentListData is the JSON content of the segment list's file.
type segmentListData struct {
	types.PersistentState
	// Written is the ID of the newest segment that has held an entry. If that segment is empty or
	// missing, data was lost.
	Written *uint64
}

// openSegmentList opens the list, or creates it if the directory has no segments.
func openSegmentList(dir string) (*segmentList, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, metadb.FileName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if bases, err := segmentBases(dir); err != nil || len(bases) > 0 {
			return nil, errors.Join(err, fmt.Errorf("%s is missing although %d segments exist", metadb.FileName, len(bases)))
		}
		if err := createSlots(path, 1, []byte("{}")); err != nil {
			return nil, err
		}
	}

	file, value, err := openSlots(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", metadb.FileName, err)
	}
	list := &segmentList{file: file}
	if err := json.Unmarshal(value, &list.segmentListData); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", metadb.FileName, err), file.Close())
	}
	return list, nil
}

// Load implements types.MetaStore.
func (l *segmentList) Load(string) (types.PersistentState, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.PersistentState, nil
}

// CommitState implements types.MetaStore.
func (l *segmentList) CommitState(state types.PersistentState) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.save(segmentListData{state, l.Written})
}

// noteWritten records, once per segment, that the segment containing index has entries. The entry must
// not be acknowledged until this record is durable.
func (l *segmentList) noteWritten(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range slices.Backward(l.Segments) {
		if s.BaseIndex > index {
			continue // created after the entry was written
		}
		if l.isLastWritten(s) {
			return nil
		}
		id := s.ID // a copy, so that only this path allocates
		return l.save(segmentListData{l.PersistentState, &id})
	}

	return fmt.Errorf("entry %d is not in any segment of %s", index, l.file.path)
}

// isLastWritten reports whether s is the newest segment that has held an entry.
func (l *segmentList) isLastWritten(s types.SegmentInfo) bool {
	return l.Written != nil && *l.Written == s.ID
}

func (l *segmentList) save(next segmentListData) error {
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := l.file.save(value); err != nil {
		return err
	}
	l.segmentListData = next
	return nil
}

// GetStable and SetStable are required by types.MetaStore but unused, because stableStore holds the vote.
func (l *segmentList) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
func (l *segmentList) SetStable(_, _ []byte) error      { return errors.ErrUnsupported }

// Close implements types.MetaStore.
func (l *segmentList) Close() error { return l.file.Close() }
