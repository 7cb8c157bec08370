package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// An operator can skip a log entry that no node can apply. The log files are not modified. Instead the
// entry is saved in skippedDir, and the log store returns state.Skipped in place of any entry that has a
// file there. Followers that replicate the entry from this node also get the replacement.

const (
	skippedDir        = "skipped"
	skippedFileFormat = "entry-%d-term-%d.bin"
)

// entryID identifies an entry in the logs of all nodes.
type entryID struct{ index, term uint64 }

func readSkipped(dir string) (map[entryID]bool, error) {
	files, err := os.ReadDir(filepath.Join(dir, skippedDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.DataFile("the skipped log entries in "+dir, err, "")
	}

	skipped := map[entryID]bool{}
	for _, f := range files {
		var id entryID
		if _, err := fmt.Sscanf(f.Name(), skippedFileFormat, &id.index, &id.term); err == nil && id.fileName() == f.Name() {
			skipped[id] = true
		}
	}
	return skipped, nil
}

func (id entryID) fileName() string { return fmt.Sprintf(skippedFileFormat, id.index, id.term) }

// replaceSkipped substitutes the replacement for l's data if l is a skipped entry.
func (s *logStore) replaceSkipped(l *raft.Log) {
	if s.skipped[entryID{l.Index, l.Term}] {
		l.Data = state.Skipped(l.Index, l.Data)
		l.Extensions = checksum(l)
	}
}

// PendingEntry is a log entry that the state file does not have yet.
type PendingEntry struct {
	Index, Term uint64
	Data        []byte // encoded by command.AppendBatch
	File        string // where Skip saves it
	Skipped     bool   // Skip was called for it; Data is still the original
	Fatal       bool   // the previous process exited while applying the entry
}

// Pending returns the entry at index, if it can be skipped. It is for offline repair: call it after New,
// without Start.
func (n *Node) Pending(index uint64) (*PendingEntry, error) {
	applied, _ := n.machine.Applied()
	if last := n.logs.last.Load(); index > last {
		return nil, errs.New(errs.NotFound,
			"this node's log ends at entry %d and has no entry %d; skip it on the other nodes, and this node will get the replacement from them", last, index)
	}
	if index <= applied {
		return nil, errs.New(errs.FailedPrecond, "this node has applied entry %d (it is at %d), so the entry cannot be skipped here. "+
			"Unless it was already skipped here, do not skip it on any node: the states would diverge. Replace the failing nodes instead",
			index, applied)
	}

	var l raft.Log
	if err := n.logs.readLog(index, &l); err != nil {
		return nil, corruptLog(n.logs.engine.files(), err)
	}
	if l.Type != raft.LogCommand {
		return nil, errs.New(errs.FailedPrecond,
			"entry %d is internal to Raft (%s) and cannot be skipped; check the index in the node's log", index, l.Type)
	}
	id := entryID{index, l.Term}
	return &PendingEntry{
		Index: index, Term: l.Term, Data: l.Data, File: filepath.Join(n.dir, skippedDir, id.fileName()),
		Skipped: n.logs.skipped[id], Fatal: n.fsm.replay.interrupted() == index,
	}, nil
}

// Skip saves the entry in its file, which makes the node skip it from its next start on.
func (n *Node) Skip(e *PendingEntry) error {
	err := os.MkdirAll(filepath.Dir(e.File), 0o700)
	if err == nil {
		err = errors.Join(datafile.Replace(e.File, e.Data), datafile.SyncDir(n.dir))
	}
	if err != nil {
		return errs.DataFile("the file "+e.File, err, "")
	}
	return nil
}

// WithSkipAdvice adds instructions for the operator to an error from applying an entry. It returns other
// errors unchanged.
func WithSkipAdvice(err error) error {
	failed, ok := errors.AsType[*state.EntryError](err)
	if !ok {
		return err
	}
	return fmt.Errorf("cannot apply log %w. Nothing of it was stored. %s", err, skipAdvice(failed.Index))
}

func skipAdvice(index uint64) string {
	return fmt.Sprintf("If every node stops at this entry and no newer version applies it, run on each: nekoq cluster skip-entry %d", index)
}

// replayMarker is a file that records which entry is being applied during the replay at startup. A
// process that is killed for lack of memory cannot log the entry, so the next process does. New entries
// are not recorded and cost nothing: an entry that kills the process is replayed at the next start.
type replayMarker struct {
	path string
	last uint64   // last log index at startup; 0 after the replay
	file *os.File // nil until the first entry
}

const replayMarkerFile = "applying"

// interrupted returns the index that the previous process was applying when it exited, or 0.
func (m *replayMarker) interrupted() uint64 {
	if b, err := os.ReadFile(m.path); err == nil && len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// set records the index being applied, or 0 between entries. Errors are ignored, because the marker is
// only diagnostic and a node must be able to start on a full disk.
func (m *replayMarker) set(index uint64) {
	if m.last == 0 {
		return
	}
	if index > m.last {
		m.close()
		m.last = 0
		_ = os.Remove(m.path)
		return
	}

	if m.file == nil {
		m.file, _ = os.OpenFile(m.path, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	_, _ = m.file.WriteAt(binary.BigEndian.AppendUint64(nil, index), 0)
}

func (m *replayMarker) close() {
	_ = m.file.Close()
	m.file = nil
}
