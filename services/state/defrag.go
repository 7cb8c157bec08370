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
	// defragSuffix marks the new file. One that is found at start is removed.
	defragSuffix = ".defrag"
	// defragStep is the bytes of rows that one step copies and syncs.
	defragStep = 8 << 20
	// smallReplay is the bytes of commits that share a transaction of the copy, and that may be
	// left to replay while commits wait for the swap.
	smallReplay = 1 << 20
	// batchOverhead is the estimated memory of a batch beside its rows.
	batchOverhead = 2 << 10
	// maxCatchUps is how many steps a complete copy may take to catch up with the commits.
	maxCatchUps = 64
)

// defragging records the commits that the copy lacks. commitMu guards it.
type defragging struct {
	h       *handle // the file that is copied; nil once too many commits are pending
	pending []*batch
	bytes   int64
}

// recordForDefrag notes a batch that was written. The caller holds commitMu.
func (m *Machine) recordForDefrag(b *batch) {
	d := m.defrag
	if d == nil || d.h != m.base.h {
		return
	}
	if d.bytes += b.bytes + batchOverhead; d.bytes > max(m.cfg.MaxLagBytes, 2*defragStep) {
		d.h, d.pending = nil, nil
		return
	}
	d.pending = append(d.pending, b)
}

// Sizes gives the bytes of the state file on the disk and those of them that hold
// data; the rest is free and will be used again.
func (m *Machine) Sizes() (file, inUse int64) {
	b := m.acquireBase()
	if b == nil {
		return 0, 0
	}
	defer b.release()

	inUse, _ = b.usage()
	return max(b.tx.Size(), b.h.size()), inUse
}

// acquireBase takes a reference on the newest state of the file; nil once the machine is closed.
func (m *Machine) acquireBase() *base {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.base != nil {
		m.base.refs.Add(1)
	}
	return m.base
}

// usage gives the bytes of used and of free pages. The end of the file, which bbolt allocates
// ahead and has not written, is in neither.
func (b *base) usage() (inUse, free int64) {
	stats := b.h.db.Stats()
	free = int64(stats.FreePageN+stats.PendingPageN) * b.h.pageSize
	return max(b.tx.Size()-free, 0), free
}

// size is the length of the file, or 0 if that is unknown.
func (h *handle) size() int64 {
	info, err := h.file.Stat()
	if err != nil {
		return 0
	}
	return info.Size()
}

// Defragment rewrites the state file without its free pages, and so returns them to the file
// system. Reads and writes continue; commits wait only for the swap. Open views and snapshots
// keep the old file until they end. A failure changes nothing, and a crash leaves the old or
// the new file, with the same content. One runs at a time.
func (m *Machine) Defragment(ctx context.Context) error {
	return m.defragment(ctx, func(int64) error { return nil })
}

// defragment calls checkDisk before each step, with the bytes that the copy has so far.
func (m *Machine) defragment(ctx context.Context, checkDisk func(copied int64) error) error {
	if !m.defragMu.TryLock() {
		return errs.New(errs.Conflict, "the state file is already being defragmented")
	}
	defer m.defragMu.Unlock()

	began := time.Now()
	done, err := m.rewriteFile(ctx, checkDisk)
	if err != nil {
		m.metrics.defrags.WithLabelValues("failed").Inc()
		return err
	}

	m.metrics.defrags.WithLabelValues("done").Inc()
	m.metrics.reclaimed.Add(float64(max(done.before-done.after, 0)))
	m.log.Info("the state file was defragmented", "file", m.opts.Path, "bytes_before", done.before, "bytes", done.after,
		"duration", time.Since(began), "commits_paused", done.pause)
	return nil
}

// swap describes the exchange of the files.
type swap struct {
	before, after int64 // sizes
	pause         time.Duration
}

// rewriteFile is one attempt. It leaves no temporary file.
func (m *Machine) rewriteFile(ctx context.Context, checkDisk func(copied int64) error) (done *swap, err error) {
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
	m.defrag = &defragging{h: c.source}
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
			if done, err := m.swapIfCaughtUp(c); done != nil || err != nil {
				return done, err
			}
			catchUps++
		}
	}
	return nil, errDefragOvertaken()
}

// createCopy creates the new file beside the present one.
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
		return nil, errs.New(errs.Conflict, "the state file %s is a symbolic link, which defragmentation would replace; link the data directory instead", m.opts.Path)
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

// advanceCopy is one step. Commits continue meanwhile.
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

// takePending gives the commits that the copy lacks. The caller holds commitMu.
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

// swapIfCaughtUp puts a complete copy in the file's place. It gives nil if the copy lacks so
// much that commits would wait long.
func (m *Machine) swapIfCaughtUp(c *fileCopy) (*swap, error) {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	if d := m.defrag; len(d.pending) > 1 && d.bytes > smallReplay {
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
	return &swap{before: before, after: c.h.size(), pause: time.Since(began)}, nil
}

// installCopy renames the copy and makes it the base of views. Whatever can fail harmlessly
// comes before the rename; a failure after it halts. The caller holds commitMu.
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
	c.h.damaged = m.haltDamaged
	c.h.refs.Add(1) // the machine's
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

// defragError explains a failure to write the copy. It gives nil for nil.
func defragError(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case isStorageFull(err):
		return errs.New(errs.StorageFull, "not enough disk space for %s, the defragmented copy of the state file; free some space and try again", path).Wrap(err)
	default:
		return errs.New(errs.Internal, "defragmenting to %s: %v", path, err).Wrap(err)
	}
}
