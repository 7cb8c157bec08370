package raftnode

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// diskGuard watches the free space of the data folder, so that writes are
// refused while every file can still be written: neither raft nor a log store
// takes half a failure well.
//
// Proposals stop below the reserve. The log itself stops only below a quarter of
// it, so that elections and membership changes go on.
type diskGuard struct {
	dir     string
	reserve int64
	log     *slog.Logger
	free    func(dir string) (int64, error) // replaced in tests
	reclaim func() bool                     // see Options.Reclaim
	low     atomic.Bool                     // below the reserve
	out     atomic.Bool                     // below a quarter of it
	last    atomic.Int64                    // free bytes at the last measurement
}

func newDiskGuard(dir string, reserve int64, log *slog.Logger) *diskGuard {
	return &diskGuard{dir: dir, reserve: reserve, log: log, free: disk.Free, reclaim: func() bool { return false }}
}

// measure reads the free space and decides what it still allows. When the system does not
// tell it, nothing changes.
func (d *diskGuard) measure() {
	free, err := d.free(d.dir)
	if err == nil && free < d.reserve && d.reclaim() {
		free, err = d.free(d.dir)
	}
	if err != nil {
		d.log.Warn("cannot determine the free disk space", "dir", d.dir, "error", err)
		return
	}

	d.last.Store(free)
	low := free < d.reserve
	if d.low.Swap(low) != low {
		if low {
			d.log.Error("disk almost full: writes are rejected until space is freed", "dir", d.dir, "free_bytes", free, "reserve_bytes", d.reserve)
		} else {
			d.log.Info("disk space is available again: writes resume", "dir", d.dir, "free_bytes", free)
		}
	}

	d.out.Store(free < d.reserve/4)
}

func (d *diskGuard) run(interval time.Duration, stop <-chan struct{}) {
	t := clock.System().NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-t.C():
			d.measure()
		case <-stop:
			return
		}
	}
}

// Storage is nil, or says why this node cannot write its log or its state at present,
// with the code storage_full for want of space. A follower then falls behind the others.
func (n *Node) Storage() error {
	if why := n.logs.refused.Load(); why != nil {
		return why
	}
	return n.machine.Storage()
}

// Disk gives the free bytes of the data folder when they were last measured, the reserve, and
// why this node would refuse writes for want of space.
func (n *Node) Disk() (free, reserve int64, full error) {
	return n.disk.last.Load(), n.disk.reserve, n.checkWritable()
}

// followWait is how long a read, or an answer from the leader, waits for a node that
// has no space for what it must show.
const followWait = 500 * time.Millisecond

// waitForState waits until this node's state has reached index, for cluster.leader_patience
// at most. A node without space may not get there before space returns: the caller is
// told soon, since another node can answer.
func (n *Node) waitForState(ctx context.Context, index uint64) error {
	if at, _ := n.machine.Applied(); at >= index {
		return nil
	}

	for end := time.Now().Add(n.cfg.LeaderPatience); ; {
		short, cancel := context.WithTimeout(ctx, min(followWait, n.cfg.LeaderPatience))
		err := n.machine.WaitApplied(short, index)
		expired := short.Err() != nil
		cancel()

		if err == nil || !expired || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
		if full := n.Storage(); full != nil {
			return errs.New(errs.StorageFull, "node %s is out of disk space and lags behind the others; try another node, or use a stale read", n.id).Wrap(full)
		}
	}
}

func errStorageFull(cause error) *errs.Error {
	return errs.New(errs.StorageFull, "the disk of the data directory is full; reads continue, and writes resume when space is freed").Wrap(cause)
}

// FreeBytes returns the free bytes of a directory's file system.
func FreeBytes(dir string) (int64, error) { return disk.Free(dir) }
