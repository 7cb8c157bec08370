package raftnode

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// hashicorp/raft 1.7.3 caches the index of its last entry and updates it only when entries are stored.
// After the tail of a follower's log is truncated, the cached index points at deleted entries. Normally
// the leader's entries follow at once and correct it. It stays wrong until a restart if they cannot be
// stored (a full disk), or if the log was cleared by installing a snapshot that ends before the log did.
// raft then fails to read a deleted entry and rejects the leader's requests forever.
//
// The log store therefore returns placeholders for the deleted entries. They have term 0, so the leader's
// entries replace them like any other conflicting entry. raft does not know their type, and would panic
// rather than apply one. The placeholder at the snapshot's index has the snapshot's term, so that the
// leader can append after it.

const placeholderType raft.LogType = 0xff

// errTruncatedTail rejects entries that depend on placeholders and so would leave a gap in the log. raft
// reacts by retrying from an earlier index, or by stepping down.
var errTruncatedTail = errors.New("the end of the log was truncated, and the replacement entries have not arrived yet")

// refersToPlaceholder reports whether req contains a placeholder or names one as its previous entry. A
// node that was elected with placeholders in its log may build such a request before its first write as
// leader fails.
func refersToPlaceholder(req *raft.AppendEntriesRequest) bool {
	return (req.PrevLogEntry > 0 && req.PrevLogTerm == 0) ||
		slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Type == placeholderType })
}

// noteTruncation records the index at which the log ended before its tail was truncated.
func (s *logStore) noteTruncation(last uint64) {
	if snapIndex, _ := s.snapshot(); last > snapIndex && last > s.lastPlaceholder.Load() {
		s.lastPlaceholder.Store(last)
	}
}

// readPlaceholder serves a read beyond the end of the log. It returns raft.ErrLogNotFound unless index
// needs a placeholder.
func (s *logStore) readPlaceholder(index uint64, l *raft.Log) error {
	if index > s.lastPlaceholder.Load() {
		return raft.ErrLogNotFound
	}

	snapIndex, term := s.snapshot()
	switch {
	case index < snapIndex:
		return raft.ErrLogNotFound
	case index > snapIndex:
		term = 0
	}

	*l = raft.Log{Index: index, Term: term, Type: placeholderType}
	return nil
}

// hasEntriesAfter reports whether the given entry is in the log or ends the snapshot, and further entries
// follow it. Those entries may have been acknowledged to the leader.
func (s *logStore) hasEntriesAfter(index, term uint64) bool {
	if s.last.Load() <= index {
		return false
	}

	if snapIndex, t := s.snapshot(); snapIndex == index {
		return t == term
	}

	var l raft.Log
	return s.GetLog(index, &l) == nil && l.Term == term
}
