package raftnode

import (
	"github.com/hashicorp/raft"

	"nekoq/services/errs"
)

// ReplayLog applies all unapplied entries in this node's log, whether or not they were committed. It is
// for recovery after the cluster is lost, and must be called on a node that was not started.
func (n *Node) ReplayLog() error { return n.ReplayTo(n.logs.last.Load()) }

// ReplayTo is ReplayLog up to and including the entry at last.
func (n *Node) ReplayTo(last uint64) error {
	if n.started.Load() {
		return errs.New(errs.Internal, "the node is running and applies its own log")
	}
	applied, _ := n.machine.Applied()
	snapIndex, _ := n.snaps.newestPosition()
	for index := max(applied, snapIndex) + 1; index <= last; index++ {
		entry := &raft.Log{}
		if err := n.logs.GetLog(index, entry); err != nil {
			return corruptLog(n.logs.engine.files(), err)
		}
		if err, failed := n.fsm.Apply(entry).(error); failed {
			return err
		}
	}
	return nil
}
