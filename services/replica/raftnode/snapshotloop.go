package raftnode

import (
	"cmp"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// runSnapshots takes a snapshot whenever the log has grown by Config.SnapshotLogBytes.
func (n *Node) runSnapshots(r *raft.Raft) {
	retry := n.clock.NewTimer(time.Hour)
	defer retry.Stop()
	for {
		select {
		case <-n.logs.snapshotDue:
		case <-retry.C():
		case <-n.ctx.Done():
			return
		}

		if n.logs.sinceSnapshot() < n.logs.snapshotThreshold || n.fsm.halted.Load() {
			continue
		}

		if err := n.snapshot(r); err != nil {
			n.log.Warn("snapshot failed; the Raft log grows until one succeeds", "error", err)
			retry.Reset(time.Second)
		}
	}
}

// snapshot makes the state durable and lets raft compact the log.
func (n *Node) snapshot(r *raft.Raft) error {
	start := time.Now()
	if err := n.await(r.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return cmp.Or(n.machine.Storage(), err) // raft keeps only the text of an error
	}

	if m := n.snaps.newestMeta(); m != nil {
		n.logs.snapshotTaken(m.Index)
	}
	n.m.snapshots.Observe(time.Since(start).Seconds())
	return nil
}

// Snapshot records a snapshot now.
func (n *Node) Snapshot() error {
	r := n.raft.Load()
	if r == nil {
		return errNoRaft
	}
	return n.snapshot(r)
}
