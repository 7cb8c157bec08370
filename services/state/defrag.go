package state

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"nekoq/services/errs"
)

// Defragmenting copies the file into a new one in steps, while commits continue. Each step
// first replays the commits since the previous one, and then copies more rows from the newest
// state. So neither memory nor the age of a read transaction grows with the file. The files
// are swapped between two commits.

const (
	// defragSuffix is appended to the name of the new file. A leftover file is removed at startup.
	defragSuffix = ".defrag"
	// defragStepBytes is the amount of row data that one step copies and syncs.
	defragStepBytes = 8 << 20
	// smallReplayBytes limits the commits that are merged into one transaction of the copy. It also
	// limits the backlog that is replayed while commits are paused for the swap, unless that is a single
	// commit.
	smallReplayBytes = 1 << 20
	// batchOverhead is the estimated memory of a batch, excluding its rows.
	batchOverhead = 2 << 10
	// maxCatchUps is how many steps a complete copy may take to catch up with the commits.
	maxCatchUps = 64
)

// defragBacklog holds the commits that have not been replayed on the copy. commitMu guards it.
type defragBacklog struct {
	h       *handle // the file that is copied; nil once too many commits are pending
	pending []*batch
	bytes   int64
}

// recordForDefrag adds a committed batch to the backlog of a running defragmentation. If the backlog
// grows too large, it is dropped and the attempt fails. The caller holds commitMu.
func (m *Machine) recordForDefrag(b *batch) {
	d := m.defrag
	if d == nil || d.h != m.base.h {
		return
	}
	if d.bytes += b.bytes + batchOverhead; d.bytes > max(m.cfg.MaxLagBytes, 2*defragStepBytes) {
		d.h, d.pending = nil, nil
		return
	}
	d.pending = append(d.pending, b)
}

// Sizes returns the size of the state file and the number of its bytes that hold data. The rest is free for reuse.
func (m *Machine) Sizes() (file, inUse int64) {
	b := m.acquireBase()
	if b == nil {
		return 0, 0
	}
	defer b.release()

	inUse, _ = b.usage()
	return max(b.tx.Size(), b.h.size()), inUse
}

// acquireBase takes a reference to the newest read transaction. It returns nil if the machine is closed.
func (m *Machine) acquireBase() *base {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.base != nil {
		m.base.refs.Add(1)
	}
	return m.base
}

// usage returns the bytes in used and in free pages. Neither includes the space that bbolt has
// preallocated at the end of the file.
func (b *base) usage() (inUse, free int64) {
	stats := b.h.db.Stats()
	free = int64(stats.FreePageN+stats.PendingPageN) * b.h.pageSize
	return max(b.tx.Size()-free, 0), free
}

// size returns the length of the file, or 0 if it is unknown.
func (h *handle) size() int64 {
	info, err := h.file.Stat()
	if err != nil {
		return 0
	}
	return info.Size()
}

// Defragment rewrites the state file without its free pages, which returns them to the file system. Reads
// and writes continue; commits wait only for the swap. Open views and snapshots keep the old file until
// they are released. A failure changes nothing, and a crash leaves the old or the new file, with the same
// content. A concurrent call fails with conflict.
func (m *Machine) Defragment(ctx context.Context) error {
	return m.defragment(ctx, func(int64) error { return nil })
}

// defragment implements Defragment. Before each step it calls checkDisk with the current size of the copy.
func (m *Machine) defragment(ctx context.Context, checkDisk func(copied int64) error) error {
	if !m.defragMu.TryLock() {
		return errs.New(errs.Conflict, "the state file is already being defragmented")
	}
	defer m.defragMu.Unlock()

	began := time.Now()
	stats, err := m.rewriteFile(ctx, checkDisk)
	if err != nil {
		m.metrics.defrags.WithLabelValues("failed").Inc()
		return err
	}

	m.metrics.defrags.WithLabelValues("done").Inc()
	m.metrics.reclaimed.Add(float64(max(stats.before-stats.after, 0)))
	m.log.Info("the state file was defragmented", "file", m.opts.Path, "bytes_before", stats.before, "bytes", stats.after,
		"duration", time.Since(began), "commits_paused", stats.pause)
	return nil
}

// swapStats describes a completed swap of the files.
type swapStats struct {
	before, after int64 // file sizes in bytes
	pause         time.Duration
}

// rewriteFile makes one attempt to copy and swap the file. It leaves no temporary file behind.
func (m *Machine) rewriteFile(ctx context.Context, checkDisk func(copied int64) error) (stats *swapStats, err error) {
	if err := m.Flush(ctx); err != nil {
		return nil, err
	}
	if err := checkDisk(0); err != nil {
		return nil, err
	}

	c, err := m.createCopy()
	if err != nil {
		return nil, err
	}
	defer c.h.release()
	defer func() { _ = os.Remove(c.path) }()

	// A damaged page that no request reads must not end the process.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(m.opts.Path, panicError(p))
		}
	}()

	m.commitMu.Lock()
	m.defrag = &defragBacklog{h: c.source}
	m.commitMu.Unlock()
	defer func() {
		m.commitMu.Lock()
		defer m.commitMu.Unlock()
		m.defrag = nil
	}()

	for catchUps := 0; catchUps < maxCatchUps; {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}
		if err := checkDisk(c.h.size()); err != nil {
			return nil, err
		}
		if err := m.advanceCopy(c); err != nil {
			return nil, err
		}

		if c.complete {
			if stats, err := m.swapIfCaughtUp(c); stats != nil || err != nil {
				return stats, err
			}
			catchUps++
		}
	}
	return nil, errDefragOvertaken()
}

// createCopy creates the new file in the directory of the current file.
func (m *Machine) createCopy() (*fileCopy, error) {
	b := m.acquireBase()
	if b == nil {
		return nil, m.err
	}
	defer b.release()

	// Renaming over a link would move the data to another disk.
	info, err := os.Lstat(m.opts.Path)
	if err != nil {
		return nil, defragError(m.opts.Path, err)
	}
	if !info.Mode().IsRegular() {
		return nil, errs.New(errs.Conflict,
			"the state file %s is a symbolic link, which defragmentation would replace; link the data directory instead", m.opts.Path)
	}

	path := m.opts.Path + defragSuffix
	_ = os.Remove(path)
	if err := m.injectFault("defrag create"); err != nil {
		return nil, err
	}

	cfg := m.cfg
	cfg.MmapBytes = b.h.mapBytes // the file may have outgrown the setting
	h, _, err := openFile(path, m.reg, &cfg, Volatile, nil)
	if err != nil {
		_ = os.Remove(path)
		return nil, err
	}
	_ = h.file.Chmod(info.Mode().Perm()) // where that fails, only the owner can read it
	return &fileCopy{m: m, source: b.h, path: path, h: h}, nil
}

// advanceCopy performs one step: it replays the backlog, copies more rows and syncs the copy. Commits
// continue meanwhile.
func (m *Machine) advanceCopy(c *fileCopy) error {
	m.commitMu.Lock()
	commits, err := m.takePending()
	from := m.acquireBase()
	m.commitMu.Unlock()
	if from != nil {
		defer from.release()
	}
	if err != nil {
		return err
	}

	err = c.replay(commits)
	if err == nil && !c.complete {
		err = c.copyRows(from.tx)
	}
	if err == nil {
		err = c.sync() // one large sync at the end would delay those of the log
	}
	if err == nil {
		err = m.injectFault("defrag copy")
	}
	return defragError(c.path, err)
}

// takePending returns and clears the backlog. It fails if the backlog overflowed or the file was
// replaced. The caller holds commitMu.
func (m *Machine) takePending() ([]*batch, error) {
	if m.isHalted() {
		return nil, m.err
	}
	d := m.defrag
	if d.h != m.base.h {
		return nil, errDefragOvertaken()
	}

	commits := d.pending
	d.pending, d.bytes = nil, 0
	return commits, nil
}

// swapIfCaughtUp replays the remaining backlog and replaces the file with the complete copy. It returns
// nil, nil if the backlog is so large that commits would be paused for too long.
func (m *Machine) swapIfCaughtUp(c *fileCopy) (*swapStats, error) {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	if d := m.defrag; len(d.pending) > 1 && d.bytes > smallReplayBytes {
		return nil, nil
	}

	began := time.Now()
	commits, err := m.takePending()
	if err != nil {
		return nil, err
	}
	if len(commits) > 0 {
		if err = c.replay(commits); err == nil {
			err = c.sync()
		}
		if err != nil {
			return nil, defragError(c.path, err)
		}
	}

	before := m.base.h.size()
	if err := m.installCopy(c); err != nil {
		return nil, err
	}
	return &swapStats{before: before, after: c.h.size(), pause: time.Since(began)}, nil
}

// installCopy renames the copy over the state file and makes it the base of new views. All steps that can
// fail harmlessly precede the rename; a failure after it halts the machine. The caller holds commitMu.
func (m *Machine) installCopy(c *fileCopy) error {
	dir, err := os.Open(filepath.Dir(m.opts.Path))
	if err != nil {
		return defragError(c.path, err)
	}
	defer func() { _ = dir.Close() }()

	next, err := newBase(c.h, m.reg)
	if err != nil {
		return defragError(c.path, err)
	}
	if err = m.injectFault("defrag rename"); err == nil {
		err = os.Rename(c.path, m.opts.Path)
	}
	if err != nil {
		next.release()
		return defragError(c.path, err)
	}

	if err = m.injectFault("defrag sync folder"); err == nil && m.opts.Mode != Volatile {
		err = dir.Sync()
	}
	if err != nil {
		next.release()
		return m.halt(fmt.Errorf("defragmenting the state file %s: %w", m.opts.Path, err))
	}

	// From now on the copy is synced and grown like the file that it replaces.
	old := m.base
	c.h.db.NoSync, c.h.db.NoGrowSync, c.h.db.AllocSize = old.h.db.NoSync, old.h.db.NoGrowSync, old.h.db.AllocSize
	c.h.onDamage = m.haltDamaged
	c.h.refs.Add(1) // the machine's reference
	old.h.replaced = m.done

	m.publishMu.Lock()
	m.base = next
	m.publishLocked()
	m.publishMu.Unlock()
	old.release()
	old.h.release()
	return nil
}

func errDefragOvertaken() error {
	return errs.New(errs.Unavailable, "the state file was replaced or written too fast during defragmentation; nothing was changed, try again")
}

// defragError converts a failure to write the copy into an *errs.Error. It returns nil for nil.
func defragError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case isStorageFull(err):
		return errs.New(errs.StorageFull,
			"not enough disk space for %s, the defragmented copy of the state file; free some space and try again", path).Wrap(err)
	default:
		return errs.New(errs.Internal, "defragmenting to %s: %v", path, err).Wrap(err)
	}
}
