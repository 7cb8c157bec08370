package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
)

// batch is an overlay that was handed to the committer, with the position that
// the file has once it is written.
type batch struct {
	rows    layer
	meta    meta
	seq     uint64
	bytes   int64
	changed bool
}

// commitLoop writes overlays in the background: when one is large, old, or a
// Flush asks.
func (m *Machine) commitLoop() {
	debug.SetPanicOnFault(true) // a file that is cut under us halts with an error
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()

	for {
		select {
		case <-m.stop:
			return
		case <-m.kick:
			m.commitOnce()
			continue
		case <-m.dirty:
		}

		// Something was written: give more a chance to come with it.
		timer.Reset(m.cfg.FlushInterval)
		select {
		case <-m.stop:
			return
		case <-m.kick:
			timer.Stop()
		case <-timer.C:
		}
		m.commitOnce()
	}
}

// signal sets a flag that the committer waits for.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Backoff between attempts while the disk is full.
const (
	firstRetry = 50 * time.Millisecond
	lastRetry  = 2 * time.Second
)

// commitOnce hands the active overlay over and writes it, however often it
// takes. It returns early when the machine stops, halts or is restored.
func (m *Machine) commitOnce() {
	retry := backoff.Backoff{Min: firstRetry, Max: lastRetry}
	for b := m.rotateOverlay(); b != nil; {
		err := m.commitBatch(b)
		if err == nil || m.haltedNow() {
			return
		}

		// The disk is full. Try again after a pause, or as soon as somebody asks.
		timer := time.NewTimer(retry.Next())
		select {
		case <-m.stop:
			timer.Stop()
			return
		case <-m.done:
			timer.Stop()
			return
		case <-m.kick: // a Flush wants to know at once
			timer.Stop()
		case <-timer.C:
		}

		if !m.isFlushing(b) {
			signal(m.kick) // the one that was taken above may be about newer rows
			return
		}
	}
}

func (m *Machine) isFlushing(b *batch) bool {
	m.pub.Lock()
	defer m.pub.Unlock()
	return m.flushing == b
}

// rotateOverlay makes the active overlay the flushing one and begins a new one. It
// returns nil when there is nothing to write, and the waiting batch when one
// is there already.
func (m *Machine) rotateOverlay() *batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pub.Lock()
	waiting := m.flushing
	m.pub.Unlock()
	if waiting != nil {
		return waiting
	}

	// The file may hold everything already.
	m.wait.Lock()
	clean := m.durSeq >= m.seq
	m.wait.Unlock()
	if clean || m.haltedNow() {
		return nil
	}

	b := m.cutOverlay()
	select {
	case <-m.kick: // it asked for what was cut: who kicks has applied before
	default:
	}

	// Until it is written, views find its rows between the new overlay and the file.
	m.pub.Lock()
	defer m.pub.Unlock()
	if m.base == nil {
		return nil // closed
	}
	m.flushing, m.layer = b, m.active.published
	m.flushBytes.Store(b.bytes)
	m.activeBytes.Store(0)
	m.publishApplied()
	return b
}

// cutOverlay takes the active overlay out, with the sessions' rows, and begins a new
// one. The caller holds mu.
func (m *Machine) cutOverlay() *batch {
	m.sessions.materialize(m.active, m.reg.slot(tableSessions))
	rows := m.active.allTrees()
	b := &batch{rows: rows, meta: m.meta, seq: m.seq, bytes: m.active.bytes, changed: m.changed}
	m.active = newOverlay(len(m.reg.tables))
	m.changed = false
	return b
}

// commitBatch writes b and makes the file's new state the base of views. Only a
// full disk is survived; any other failure halts.
func (m *Machine) commitBatch(b *batch) error {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	if !m.isFlushing(b) {
		return nil // a restore has replaced the state meanwhile
	}
	if err := m.writeBatch(b); err != nil {
		return err
	}

	// The file's new state takes the place of the old one and of the overlay.
	next, err := newBase(m.base.h, m.reg)
	if err != nil {
		return m.halt(fmt.Errorf("state file %s: %w", m.opts.Path, err))
	}
	m.pub.Lock()
	old := m.base
	m.base, m.flushing = next, nil
	m.publishLocked()
	m.pub.Unlock()
	old.release()

	m.flushBytes.Store(0)
	m.durable.Store(b.meta.index)
	m.setDurable(b.seq)
	return nil
}

// writeBatch carries out one transaction. The caller holds commitMu, so m.base does
// not change. A full disk is reported through Storage and returned; everything
// else halts.
func (m *Machine) writeBatch(b *batch) error {
	began := time.Now()
	err := m.writeTx(m.base.h.db, b)
	for errors.Is(err, berrors.ErrMaxSizeReached) && m.mapLimits() {
		if err = m.remapFile(); err == nil {
			err = m.writeTx(m.base.h.db, b)
		}
	}
	if errs.DiskFull(err) && !m.haltedNow() && m.opts.Reclaim != nil && m.opts.Reclaim() {
		err = m.writeTx(m.base.h.db, b)
	}

	if err == nil {
		m.metrics.committed(time.Since(began), b.bytes)
		m.setStorage(nil)
		m.recordForDefrag(b)
		return nil
	}
	if m.haltedNow() {
		return m.err
	}

	m.metrics.failed()
	if isFull(err) {
		full := errs.New(errs.StorageFull, "the disk of the state file %s is full; free some space, and writes resume automatically",
			m.opts.Path).Wrap(err)
		m.setStorage(full)
		return full
	}
	// The file may be good: the next start reads it and knows.
	return m.halt(errs.New(errs.Unavailable, "the state file %s cannot be written: %v; check the disk and restart", m.opts.Path, err).Wrap(err))
}

// fillPercent is how full bbolt leaves a page that it splits. Overlays come in
// key order and most tables grow at their end, so fuller than bbolt's half.
const fillPercent = 0.8

// mostFreeListed is how many free pages bbolt may list anew with each put, 8 bytes a page.
// Without the list the next start searches the file for them, so closing writes it.
const mostFreeListed = 8 << 10

// writeTx puts b's rows in key order and commits. When it fails, the file's
// last good state stays: bbolt writes to free pages first and the meta page
// last. Even when only the final sync failed and the new meta page is visible,
// writing b again is right, since it rewrites every page that b touches.
func (m *Machine) writeTx(db *bolt.DB, b *batch) (err error) {
	if hook := m.opts.Faults.BeforeCommit; hook != nil {
		if err := hook(); err != nil {
			return err
		}
	}

	if m.opts.Mode != Logged { // there each put is a commit
		stats := db.Stats()
		db.NoFreelistSync = stats.FreePageN+stats.PendingPageN > mostFreeListed
	}

	inUse, _ := m.base.usage()
	tx, err := db.Begin(true)
	if err != nil {
		return err
	}
	defer func() {
		if p := recover(); p != nil {
			_ = tx.Rollback() // for its locks; the caller halts
			err = panicError(p)
		}
	}()

	var touched reach
	if !m.cfg.NoPageReads && b.rows.count() >= telling {
		touched = m.spread.reachOf(m.base, b.rows)
	}

	if err = m.putRows(tx, b); err == nil {
		if hook := m.opts.Faults.AfterWrite; hook != nil {
			err = hook()
		}
	}
	if err != nil {
		_ = tx.Rollback()
		return err
	}

	if err := tx.Commit(); err != nil {
		return err
	}
	stats := tx.Stats()
	m.needed.widen(inUse, inUse+stats.GetPageAlloc())
	m.adaptFlushBytes(b.bytes, stats.GetPageAlloc(), touched, m.base.h.pageSize)
	return nil
}

// adaptFlushBytes sets the bytes of changes for the next commits from what a row of this one
// cost. What matters is pages by row, since a small commit costs few in any case.
func (m *Machine) adaptFlushBytes(rows, pages int64, r reach, pageSize int64) {
	if rows <= 0 || pages <= 0 {
		return
	}
	if rows < minFlushBytes && r.leaves < telling { // on an idle node it writes next to nothing and tells nothing
		m.flushAt.Store(min(m.flushAt.Load(), m.firstFlushBytes()))
		return
	}

	next := min(m.pace.nextFlushBytes(rows, pages, r, pageSize), 4*m.flushAt.Load(), m.cfg.FlushBytes)
	m.flushAt.Store(max(next, min(minFlushBytes, m.cfg.FlushBytes)))
}

// firstFlushBytes is the bytes of changes for a commit as long as nothing is known of their cost.
func (m *Machine) firstFlushBytes() int64 { return m.cfg.FlushBytes / 4 }

// maxLag is the bytes of unsaved changes at which applying waits: one commit that is
// being written and one that gathers.
func (m *Machine) maxLag() int64 { return min(m.cfg.MaxLagBytes, 2*m.flushAt.Load()) }

func (m *Machine) putRows(tx *bolt.Tx, b *batch) error {
	n := 0
	w := rowWriter{size: int(min(b.bytes, mostBlock))}
	for i, t := range b.rows {
		if t == nil {
			continue
		}

		bucket := tx.Bucket(m.reg.tables[i].bucket)
		c := bucket.Cursor() // Bucket.Delete makes one for each row

		// Rows that continue a table, as those of a queue or a history do, need no room between them.
		bucket.FillPercent = fillPercent
		first, _ := asBTree(t).Min()
		if last, _ := c.Last(); last != nil && bytes.Compare(first.key, last) >= 0 {
			bucket.FillPercent = 1
		}

		var err error
		asBTree(t).Scan(func(r row) bool {
			if n++; n%256 == 0 {
				runtime.Gosched() // requests wait for a processor, the file does not
			}
			if r.value != nil {
				err = w.put(bucket, r.key, r.value)
			} else if k, stored := c.Seek(r.key); !bytes.Equal(k, r.key) {
				return true
			} else if stored != nil {
				err = c.Delete()
			} else {
				err = bucket.DeleteBucket(r.key)
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return writeMeta(tx, &b.meta)
}

// isFull tells whether err means that the disk, the quota or the file's limit is used up.
func isFull(err error) bool {
	return errors.Is(err, berrors.ErrMaxSizeReached) || errs.DiskFull(err)
}

// awaitLag waits until the overlays are small enough for another batch.
func (m *Machine) awaitLag() error {
	for m.activeBytes.Load()+m.flushBytes.Load() > m.maxLag() {
		signal(m.kick)
		m.wait.Lock()
		progress := m.progress
		m.wait.Unlock()

		// The committer may have been through before progress was taken.
		if m.activeBytes.Load()+m.flushBytes.Load() <= m.maxLag() {
			return nil
		}
		select {
		case <-progress:
		case <-m.done:
			return m.err
		}
	}
	return nil
}

// Flush commits and syncs everything applied so far. With a full disk it fails
// with storage_full after the next attempt, and what was applied is kept.
func (m *Machine) Flush(ctx context.Context) error {
	m.mu.Lock()
	want := m.seq
	m.mu.Unlock()
	if m.haltedNow() {
		return m.err
	}

	if m.opts.Mode == Synced {
		return m.flushSynced(want)
	}

	m.wait.Lock()
	for m.durSeq < want {
		progress := m.progress
		m.wait.Unlock()
		signal(m.kick)

		select {
		case <-progress:
		case <-ctx.Done():
			return errs.From(ctx.Err())
		case <-m.done:
			return m.err
		}

		m.wait.Lock()
		if m.durSeq < want && m.storage != nil {
			err := m.storage
			m.wait.Unlock()
			return err
		}
	}
	m.wait.Unlock()
	return nil
}

// close commits the rest, stops the committer and lets go of the file.
func (m *Machine) close() error {
	var flushErr error
	if !m.haltedNow() {
		ctx, cancel := context.WithTimeout(context.Background(), m.cfg.CloseTimeout)
		flushErr = m.Flush(ctx)
		cancel()
	}

	// From here on nothing is applied or committed.
	halted := m.Err()
	_ = m.halt(errs.New(errs.ShuttingDown, "the state machine is closed"))
	close(m.stop)
	m.mu.Lock() // what was being applied is through, so no check begins any more
	if m.check != nil {
		m.check.cancel()
	}
	m.mu.Unlock()
	m.stopped.Wait()
	m.defragMu.Lock() // a defragmentation ends at its next step, and removes its file
	defer m.defragMu.Unlock()

	m.metrics.unregister(m.opts.Metrics)
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pub.Lock()
	h := m.base.h
	m.pub.Unlock()

	m.dropCurrent()
	if h.db.NoFreelistSync && m.opts.Mode == Synced && halted == nil {
		h.db.NoFreelistSync = false
		_ = h.db.Update(func(*bolt.Tx) error { return nil }) // a failure costs the next start some time
	}
	h.release()

	// Views that are still open keep the file open.
	timer := time.NewTimer(m.cfg.CloseTimeout)
	defer timer.Stop()
	select {
	case <-h.closed:
		if h.err != nil {
			return errs.New(errs.Internal, "closing the state file %s: %v", m.opts.Path, h.err).Wrap(h.err)
		}
	case <-timer.C:
		return errs.New(errs.Internal, "the state file %s is still open: %d read views or snapshots were not released",
			m.opts.Path, m.openViews.Load())
	}

	if halted != nil {
		return nil // reported by Err already
	}
	return flushErr
}
