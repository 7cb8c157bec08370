package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nekoq/internal/backoff"
	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// batch is an overlay that is ready to be committed, with the log position that the file will have
// afterwards. It can span many log entries.
type batch struct {
	rows  layer
	meta  meta
	seq   uint64
	bytes int64
}

// commitLoop is the committer goroutine. It writes the active overlay to the file when the overlay is
// large, when Config.FlushInterval has passed, or when Flush requests it.
func (m *Machine) commitLoop() {
	debug.SetPanicOnFault(true) // a truncated file then halts the machine instead of crashing the process
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()

	for {
		select {
		case <-m.stop:
			return
		case <-m.flushNow:
			m.commitOnce()
			continue
		case <-m.dirty:
		}

		// Let more changes accumulate before committing.
		timer.Reset(m.cfg.FlushInterval)
		select {
		case <-m.stop:
			return
		case <-m.flushNow:
			timer.Stop()
		case <-timer.C:
		}
		m.commitOnce()
	}
}

// Backoff between attempts while the disk is full.
const (
	minRetryDelay = 50 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// commitOnce rotates the active overlay and commits it, retrying while the disk is full. It returns early
// if the machine stops, halts or is restored.
func (m *Machine) commitOnce() {
	retry := backoff.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for b := m.rotateOverlay(); b != nil; {
		err := m.commitBatch(b)
		if err == nil || m.isHalted() {
			return
		}

		// The disk is full. Retry after a delay, or as soon as a flush is requested.
		timer := time.NewTimer(retry.Next())
		select {
		case <-m.stop:
			timer.Stop()
			return
		case <-m.done:
			timer.Stop()
			return
		case <-m.flushNow: // Flush is waiting for the next attempt
			timer.Stop()
		case <-timer.C:
		}

		if !m.isFlushing(b) {
			wake.Notify(m.flushNow) // the signal consumed above may have been for newer rows
			return
		}
	}
}

// isFlushing reports whether b still has to be committed. A restore discards the flushing batch.
func (m *Machine) isFlushing(b *batch) bool {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	return m.flushing == b
}

// rotateOverlay turns the active overlay into the flushing batch, starts a new overlay, and returns the
// batch. If a flushing batch already exists, it returns that batch instead. It returns nil if there is
// nothing to write.
func (m *Machine) rotateOverlay() *batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.publishMu.Lock()
	pending := m.flushing
	m.publishMu.Unlock()
	if pending != nil {
		return pending
	}

	// The file may hold everything already.
	m.waitMu.Lock()
	clean := m.durableSeq >= m.seq
	m.waitMu.Unlock()
	if clean || m.isHalted() {
		return nil
	}

	b := m.detachOverlay()
	select {
	case <-m.flushNow: // already satisfied: the sender's changes are in b
	default:
	}

	// Until b is committed, views read it as the layer between the new overlay and the file.
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.base == nil {
		return nil // closed
	}
	m.flushing, m.publishedLayer = b, m.active.published
	m.flushingBytes.Store(b.bytes)
	m.activeBytes.Store(0)
	m.publishApplied()
	return b
}

// detachOverlay returns the active overlay, including the modified sessions, as a batch and starts an
// empty overlay. The caller holds mu.
func (m *Machine) detachOverlay() *batch {
	m.sessions.materialize(m.active, m.reg.slot(tableSessions))
	b := &batch{rows: m.active.trees, meta: m.meta, seq: m.seq, bytes: m.active.bytes}
	m.active = newOverlay(len(m.reg.tables))
	return b
}

// commitBatch writes b and makes the resulting file state the base of new views. Any failure other than a
// full disk halts the machine.
func (m *Machine) commitBatch(b *batch) error {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	if !m.isFlushing(b) {
		return nil // a restore has replaced the state meanwhile
	}
	if err := m.writeBatch(b); err != nil {
		return err
	}

	// A new read transaction replaces both the old base and the flushing overlay.
	next, err := newBase(m.base.h, m.reg)
	if err != nil {
		return m.halt(fmt.Errorf("state file %s: %w", m.opts.Path, err))
	}
	m.publishMu.Lock()
	old := m.base
	m.base, m.flushing = next, nil
	m.publishLocked()
	m.publishMu.Unlock()
	old.release()

	m.flushingBytes.Store(0)
	m.durable.Store(b.meta.index)
	m.setDurable(b.seq)
	return nil
}

// writeBatch commits b to the file, enlarging the memory map or reclaiming disk space if necessary. A
// full disk is returned as an error and reported through Storage; any other failure halts the machine.
// The caller holds commitMu, so no other goroutine replaces m.base.
func (m *Machine) writeBatch(b *batch) error {
	began := time.Now()
	err := m.writeTx(m.base.h.db, b)
	for errors.Is(err, berrors.ErrMaxSizeReached) && m.limitedByMap() {
		if err = m.remapFile(); err == nil {
			err = m.writeTx(m.base.h.db, b)
		}
	}
	if errs.DiskFull(err) && !m.isHalted() && m.opts.Reclaim != nil && m.opts.Reclaim() {
		err = m.writeTx(m.base.h.db, b)
	}

	if err == nil {
		m.metrics.committed(time.Since(began), b.bytes)
		m.setStorageErr(nil)
		m.recordForDefrag(b)
		return nil
	}
	if m.isHalted() {
		return m.err
	}

	m.metrics.failed()
	if isStorageFull(err) {
		full := errs.New(errs.StorageFull, "the disk of the state file %s is full; free some space, and writes resume automatically",
			m.opts.Path).Wrap(err)
		m.setStorageErr(full)
		return full
	}
	// Do not report corruption: the file may be intact, which the next start will show.
	return m.halt(errs.New(errs.Unavailable, "the state file %s cannot be written: %v; check the disk and restart",
		m.opts.Path, err).Wrap(err))
}

// fillPercent is how full bbolt leaves a page that it splits. It is above bbolt's default of 0.5, because
// overlays are written in key order and most tables grow at their end.
const fillPercent = 0.8

// maxSyncedFreelistPages is the longest freelist that is written with every commit outside Logged mode,
// at 8 bytes per page. Without a stored freelist the next start must scan the file, so close writes it in
// Synced mode.
const maxSyncedFreelistPages = 8 << 10

// writeTx writes b in one bbolt transaction. A failure leaves the last committed state intact, because
// bbolt writes to free pages first and the meta page last. Retrying is safe even if only the final sync
// failed and the new meta page is already visible, because the retry rewrites every page that b touches.
func (m *Machine) writeTx(db *bolt.DB, b *batch) (err error) {
	if hook := m.opts.Faults.BeforeCommit; hook != nil {
		if err := hook(); err != nil {
			return err
		}
	}

	if m.opts.Mode != Logged { // without a log, each put can be a commit of its own
		stats := db.Stats()
		db.NoFreelistSync = stats.FreePageN+stats.PendingPageN > maxSyncedFreelistPages
	}

	inUse, _ := m.base.usage()
	tx, err := db.Begin(true /* writable */)
	if err != nil {
		return err
	}
	defer func() {
		if p := recover(); p != nil {
			_ = tx.Rollback() // releases bbolt's locks; the caller halts the machine
			err = panicError(p)
		}
	}()

	var touched leafCounts
	if !m.cfg.NoPageReads && b.rows.count() >= minSampleLeaves {
		touched = m.leafTracker.countLeaves(m.base, b.rows)
	}

	throttle := commitThrottle{m: m, resumed: time.Now()}
	defer throttle.syncInSteps(db)()
	if err = m.putRows(tx, b, throttle.yield); err == nil {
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
	m.fileUsage.widen(inUse, inUse+stats.GetPageAlloc())
	m.adaptFlushBytes(b.bytes, stats.GetPageAlloc(), touched, m.base.h.pageSize)
	return nil
}

// adaptFlushBytes adjusts the flush threshold after a commit that wrote rowBytes of rows into pageBytes
// of pages. It uses the ratio of the two, because a small commit needs few pages under any workload.
func (m *Machine) adaptFlushBytes(rowBytes, pageBytes int64, touched leafCounts, pageSize int64) {
	if rowBytes <= 0 || pageBytes <= 0 {
		return
	}
	if rowBytes < minFlushBytes && touched.leaves < minSampleLeaves { // the tiny commits of an idle node do not predict the next workload
		m.flushThreshold.Store(min(m.flushThreshold.Load(), m.initialFlushBytes()))
		return
	}

	// The threshold falls in steps. If the overlay were suddenly above maxLag, applying would stop for a whole commit.
	next := max(m.pacer.nextFlushBytes(rowBytes, pageBytes, touched, pageSize), m.activeBytes.Load()*3/4)
	next = min(next, 4*m.flushThreshold.Load(), m.cfg.FlushBytes)
	m.flushThreshold.Store(max(next, min(minFlushBytes, m.cfg.FlushBytes)))
}

// initialFlushBytes returns the flush threshold that is used until the cost of commits has been measured.
func (m *Machine) initialFlushBytes() int64 { return m.cfg.FlushBytes / 4 }

// maxLag returns the number of uncommitted bytes above which applying blocks. It allows for one commit in
// progress and one that is accumulating.
func (m *Machine) maxLag() int64 { return min(m.cfg.MaxLagBytes, 2*m.flushThreshold.Load()) }

// putRows writes the rows of b in key order, deletes those that have tombstones, and stores the log position.
func (m *Machine) putRows(tx *bolt.Tx, b *batch, yield func()) error {
	n := 0
	w := rowWriter{blockBytes: int(min(b.bytes, maxBlockBytes))}
	for i, t := range b.rows {
		if t == nil {
			continue
		}

		bucket := tx.Bucket(m.reg.tables[i].bucket)
		c := bucket.Cursor() // reused, since Bucket.Delete would allocate a cursor per row

		// Fill pages completely if the rows are appended to the table, as in a queue or a history.
		bucket.FillPercent = fillPercent
		if last, _ := c.Last(); last != nil && bytes.Compare(t.firstKey(), last) >= 0 {
			bucket.FillPercent = 1
		}

		var err error
		t.scan(func(r row) bool {
			if n++; n%256 == 0 {
				yield()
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

// isStorageFull reports whether err means that the disk, the quota or the file's size limit is exhausted.
func isStorageFull(err error) bool {
	return errors.Is(err, berrors.ErrMaxSizeReached) || errs.DiskFull(err)
}

// waitForCommitter applies backpressure: it blocks until the uncommitted overlays are within maxLag.
func (m *Machine) waitForCommitter() error {
	for m.activeBytes.Load()+m.flushingBytes.Load() > m.maxLag() {
		wake.Notify(m.flushNow)
		m.waitMu.Lock()
		progress := m.progress
		m.waitMu.Unlock()

		// Check again: the commit may have finished before progress was read.
		if m.activeBytes.Load()+m.flushingBytes.Load() <= m.maxLag() {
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

// Flush commits and syncs everything applied so far. If the disk is full, it returns storage_full after
// the next attempt, and the applied changes stay in memory.
func (m *Machine) Flush(ctx context.Context) error {
	m.flushWaiters.Add(1)
	defer m.flushWaiters.Add(-1)
	return m.FlushThrottled(ctx)
}

// FlushThrottled is Flush for background work: the commit still yields to requests.
func (m *Machine) FlushThrottled(ctx context.Context) error {
	m.mu.Lock()
	targetSeq := m.seq
	m.mu.Unlock()
	if m.isHalted() {
		return m.err
	}

	if m.opts.Mode == Synced {
		return m.flushSynced(targetSeq)
	}

	m.waitMu.Lock()
	for m.durableSeq < targetSeq {
		progress := m.progress
		m.waitMu.Unlock()
		wake.Notify(m.flushNow)

		select {
		case <-progress:
		case <-ctx.Done():
			return errs.From(ctx.Err())
		case <-m.done:
			return m.err
		}

		m.waitMu.Lock()
		if m.durableSeq < targetSeq && m.storageErr != nil {
			err := m.storageErr
			m.waitMu.Unlock()
			return err
		}
	}
	m.waitMu.Unlock()
	return nil
}

// close commits the remaining changes, stops the committer and closes the file.
func (m *Machine) close() error {
	var flushErr error
	if !m.isHalted() {
		ctx, cancel := context.WithTimeout(context.Background(), m.cfg.CloseTimeout)
		flushErr = m.Flush(ctx)
		cancel()
	}

	// From here on nothing is applied or committed.
	haltErr := m.Err()
	_ = m.halt(errs.New(errs.ShuttingDown, "the state machine is closed"))
	close(m.stop)
	m.mu.Lock() // waits for a running apply, so that no further content check can start
	if m.check != nil {
		m.check.cancel()
	}
	m.mu.Unlock()
	m.workers.Wait()
	m.defragMu.Lock() // a defragmentation ends at its next step, and removes its file
	defer m.defragMu.Unlock()

	m.metrics.unregister(m.opts.Metrics)
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.publishMu.Lock()
	h := m.base.h
	m.publishMu.Unlock()

	m.releaseGeneration()
	if h.db.NoFreelistSync && m.opts.Mode == Synced && haltErr == nil {
		h.db.NoFreelistSync = false
		_ = h.db.Update(func(*bolt.Tx) error { return nil }) // writes the freelist; a failure only slows the next start
	}
	h.release()

	// Views that are still open keep the file open.
	select {
	case <-h.closed:
		if h.err != nil {
			return errs.New(errs.Internal, "closing the state file %s: %v", m.opts.Path, h.err).Wrap(h.err)
		}
	case <-time.After(m.cfg.CloseTimeout):
		return errs.New(errs.Internal, "the state file %s is still open: %d read views or snapshots were not released",
			m.opts.Path, m.openViews.Load())
	}

	if haltErr != nil {
		return nil // reported by Err already
	}
	return flushErr
}
