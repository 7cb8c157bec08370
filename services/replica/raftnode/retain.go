package raftnode

import (
	"errors"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

const (
	// maxRetainedBytes limits the log that RetainAfter keeps.
	maxRetainedBytes = 1 << 30
	// retainMargin is the free space beyond the disk reserve without which it keeps nothing.
	retainMargin = 256 << 20
	// maxRetainFactor limits the log that beginSnapshotSend keeps, as a multiple of the snapshot threshold.
	maxRetainFactor = 8
)

// RetainAfter delays trimming the entries after index, for a reader of Entry. Call it regularly, because each call
// also checks the free space again.
func (n *Node) RetainAfter(index uint64) {
	n.logs.retainAfter.Store(index)
	wake.Notify(n.logs.trimWake)
}

// beginSnapshotSend delays trimming until end is called, because the receiver of a snapshot will need the
// entries after it. A read replica has only the trailing log. Meanwhile the node does not measure its syncs.
func (n *Node) beginSnapshotSend(to raft.ServerID) (end func()) {
	retains := !n.isReplica(string(to))
	if retains {
		n.logs.transfers.Add(1)
	}
	n.logs.syncs.snapshotSends.Add(1)

	return func() {
		n.logs.syncs.snapshotSends.Add(-1)
		if retains {
			n.logs.transfers.Add(-1)
			wake.Notify(n.logs.trimWake)
		}
	}
}

// Entry returns an applied entry of the log, which must not be modified. data is nil if the entry has no commands.
// The error is compacted if the entry was trimmed, or came in a snapshot.
func (n *Node) Entry(index uint64) (term uint64, data []byte, err error) {
	var l raft.Log
	err = raft.ErrLogNotFound
	if index <= n.logs.last.Load() {
		err = n.logs.GetLog(index, &l)
	}

	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return 0, nil, errs.New(errs.Compacted, "entry %d is not in the Raft log any more", index)
	case err != nil || l.Type != raft.LogCommand:
		return l.Term, nil, err
	}
	return l.Term, l.Data, nil
}

// trimLimit returns the last index that may be trimmed now.
func (s *logStore) trimLimit() uint64 {
	limit := s.trimTo.Load()
	if s.transfers.Load() > 0 {
		limit = min(limit, s.indexBefore(maxRetainFactor*s.snapshotThreshold))
	}
	if s.disk.lastFree.Load() < s.disk.reserve+retainMargin {
		return limit
	}
	return min(limit, max(s.retainAfter.Load(), s.indexBefore(maxRetainedBytes)))
}
