package raftnode

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/replica/internal/space"
)

// diskGuard monitors the free space of the data directory, so that writes are rejected before the disk is
// really full. Neither raft nor the log stores cope well with a partly failed write.
//
// Node.space rejects proposals long before that. The log store itself rejects commands only below a quarter of
// the reserve, so that essential commands and elections still work.
type diskGuard struct {
	dir      string
	reserve  int64
	log      *slog.Logger
	free     func(dir string) (int64, error) // replaced in tests
	reclaim  func() bool                     // see Options.Reclaim
	critical atomic.Bool                     // below a quarter of the reserve
	lastFree atomic.Int64                    // free bytes at the last measurement
}

func newDiskGuard(dir string, reserve int64, log *slog.Logger) *diskGuard {
	return &diskGuard{dir: dir, reserve: reserve, log: log, free: disk.Free, reclaim: func() bool { return false }}
}

// measure reads the free space, reclaims space if it is below the reserve, and updates the flag. If the
// free space cannot be read, the flag is unchanged.
func (d *diskGuard) measure() {
	free, err := d.free(d.dir)
	if err == nil && free < d.reserve && d.reclaim() {
		free, err = d.free(d.dir)
	}
	if err != nil {
		d.log.Warn("cannot determine the free disk space", "dir", d.dir, "error", err)
		return
	}

	d.lastFree.Store(free)
	d.critical.Store(free < d.reserve/4)
}

// guardDisk creates the parts that watch the free space.
func guardDisk(n *Node, opts *Options) {
	n.disk = newDiskGuard(n.dir, opts.Config.DiskReserveBytes, opts.Logger)
	if opts.Reclaim != nil {
		n.disk.reclaim = opts.Reclaim
	}
	if opts.FreeBytes != nil {
		n.disk.free = opts.FreeBytes
	}

	n.alarms = &alarmReporter{node: n, due: make(chan struct{}, 1)}
	n.space = space.New(space.Options{
		Node: n.id, Machine: n.machine, Logger: n.log, Dir: opts.DataDir, Reserve: n.cfg.DiskReserveBytes,
		LogDir: n.dir, SegmentBytes: n.cfg.SegmentBytes,
		Free: n.disk.free, Expendable: opts.Disk.ExpendableBytes, Queued: n.queue.Bytes, OnChange: n.alarms.notify,
	})
}

// measureDisk runs at each Config.DiskCheckInterval.
func (n *Node) measureDisk() {
	n.disk.measure()
	n.space.Measure()
	if n.space.Alarm().Level != disk.LevelNormal {
		n.alarms.notify()
	}
}

// DiskAlarm says which writes are rejected for lack of space on this node.
func (n *Node) DiskAlarm() disk.Alarm { return n.space.Alarm() }

// Storage returns the reason why this node currently cannot write its log or state, or nil. The code is
// storage_full if the disk is full. A follower in this condition falls behind.
func (n *Node) Storage() error {
	if err := n.logs.writeErr.Load(); err != nil {
		return err
	}
	return n.machine.Storage()
}

// Disk returns the last measured free bytes of the data directory, the reserve, and the error with which
// this node rejects writes for lack of space, if any.
func (n *Node) Disk() (free, reserve int64, full error) {
	return n.disk.lastFree.Load(), n.disk.reserve, n.checkWritable()
}

// storageRecheckInterval is how long waitForState waits before each check for a full disk.
const storageRecheckInterval = 500 * time.Millisecond

// waitForState waits up to cluster.leader_patience for this node to apply index. It fails early if the
// disk is full, because this node may not catch up until space is freed and another node can serve the
// request.
func (n *Node) waitForState(ctx context.Context, index uint64) error {
	if applied, _ := n.machine.Applied(); applied >= index {
		return nil
	}

	for deadline := time.Now().Add(n.cfg.LeaderPatience); ; {
		stepCtx, cancel := context.WithTimeout(ctx, min(storageRecheckInterval, n.cfg.LeaderPatience))
		err := n.machine.WaitApplied(stepCtx, index)
		expired := stepCtx.Err() != nil
		cancel()

		if err == nil || !expired || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		if storageErr := n.Storage(); storageErr != nil {
			return errs.New(errs.StorageFull,
				"node %s is out of disk space and lags behind the others; try another node, or use a stale read", n.id).
				Wrap(storageErr)
		}
	}
}

func errStorageFull(cause error) *errs.Error {
	return errs.New(errs.StorageFull,
		"the disk of the data directory is full; reads continue, and writes resume when space is freed").Wrap(cause)
}
