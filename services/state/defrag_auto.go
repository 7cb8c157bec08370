package state

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
)

// maxDefragBackoff is the longest wait after a failed attempt, in units of Config.DefragDelay.
const maxDefragBackoff = 64

// Node provides the facts about the local node that automatic defragmentation needs.
type Node struct {
	// Disk returns the free bytes on the state file's disk, and the reserve that must stay free for writes.
	Disk func() (free, reserve int64, err error)
	// Rank returns the node's position among the cluster's members, from 0. All nodes free their pages at
	// the same moment, so Rank staggers them: each waits one Config.DefragDelay longer than the previous
	// node.
	Rank func() int
}

// DefragmentOn is Defragment, but fails instead of using the disk reserve of the node.
func (m *Machine) DefragmentOn(ctx context.Context, node Node) error {
	return m.defragment(ctx, (&autoDefrag{m: m, node: node}).checkDisk)
}

// AutoDefragment defragments the file whenever it has stayed mostly unused for Config.DefragDelay.
// It returns when the machine halts or is closed, and at once with Config.NoAutoDefrag.
func (m *Machine) AutoDefragment(node Node) {
	if m.cfg.NoAutoDefrag {
		return
	}

	ticker := time.NewTicker(m.cfg.DefragDelay / 10)
	defer ticker.Stop()
	a := autoDefrag{m: m, node: node, now: time.Now}
	for {
		a.poll()
		select {
		case <-ticker.C:
		case <-m.done:
			return
		}
	}
}

// usageRange tracks the minimum and maximum number of file bytes that commits have needed. Polling alone
// would miss a short-lived backlog, and the pages that each commit copies on write.
type usageRange struct {
	mu        sync.Mutex
	low, high int64
}

// widen extends the range to include low and high, and returns its width.
func (r *usageRange) widen(low, high int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.low, r.high = min(r.low, low), max(r.high, high)
	return r.high - r.low
}

func (r *usageRange) reset(inUse int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.low, r.high = inUse, inUse
}

// autoDefrag decides when to defragment.
type autoDefrag struct {
	m    *Machine
	node Node
	now  func() time.Time

	freeSince time.Time // zero while the file is not mostly free
	retryAt   time.Time
	failures  int
}

// poll defragments if it is due.
func (a *autoDefrag) poll() {
	if !a.isDue() {
		return
	}

	m := a.m
	err := m.defragment(context.Background(), a.checkDisk) // it ends when the machine halts
	if err == nil || m.isHalted() {
		a.freeSince, a.failures = time.Time{}, 0
		return
	}

	delay := backoff.Delay(m.cfg.DefragDelay, maxDefragBackoff*m.cfg.DefragDelay, a.failures)
	a.failures++
	a.retryAt = a.now().Add(delay)
	m.log.Warn("cannot defragment the state file; it stays in use as it is", "file", m.opts.Path, "retry_in", delay, "error", err)
}

// isDue reports whether the file has been mostly free, with stable usage, for this node's delay.
func (a *autoDefrag) isDue() bool {
	m, now := a.m, a.now()
	b := m.acquireBase()
	if b == nil {
		return false
	}
	defer b.release()

	// Require half of the file to be free, so that at least as much is reclaimed as copied.
	inUse, free := b.usage()
	if free < max(inUse, m.cfg.DefragMinBytes) {
		a.freeSince = time.Time{}
		return false
	}

	// Restart the delay if usage fluctuates, because the file would grow right back. Freed pages are
	// reused only two commits later, so a workload occupies up to three times the space that it needs at
	// any moment.
	if a.freeSince.IsZero() || m.fileUsage.widen(inUse, inUse) > free/4 {
		a.freeSince = now
		m.fileUsage.reset(inUse)
	}

	wait := m.cfg.DefragDelay * time.Duration(1+a.node.Rank())
	return now.Sub(a.freeSince) >= wait && !now.Before(a.retryAt)
}

// checkDisk fails if the rest of the copy could make the node reject writes.
func (a *autoDefrag) checkDisk(copied int64) error {
	free, reserve, err := a.node.Disk()
	if err != nil {
		return errs.New(errs.Unavailable, "cannot determine the free disk space: %v", err).Wrap(err)
	}
	if free < reserve {
		reserve /= 2 // writes are rejected already, and a smaller file may end that
	}

	_, inUse := a.m.Sizes()
	need := max(inUse+inUse/4-copied, 0) + defragStepBytes + reserve // the copy's pages are not filled completely
	if free < need {
		return errs.New(errs.StorageFull,
			"a copy of the state file needs %d bytes of free disk space, and %d are free; free some space", need, free)
	}
	return nil
}
