package state

import (
	"fmt"

	"nekoq/services/errs"
)

// applySynced is ApplyEntry for Synced mode. It applies, commits and only then publishes, so readers
// never see an entry that is not in the file.
func (m *Machine) applySynced(index, term uint64, entry []byte) ([]Result, error) {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isHalted() {
		return nil, m.err
	}
	if index <= m.meta.index {
		return nil, nil
	}

	m.publishIfStale() // Advance may have left it stale, and the View in rollback would then deadlock on mu
	before := savepoint{meta: m.meta, version: m.version, seq: m.seq, ring: m.ring.mark(), frozen: m.frozenIndexes}
	results, err := m.applyBatch(index, term, entry)
	if err != nil {
		return nil, m.halt(err)
	}

	b := m.detachOverlay()
	if err := m.writeBatch(b); err != nil {
		if m.isHalted() {
			return nil, m.err
		}
		return m.rollback(before, results, err)
	}
	if err := m.publishCommitted(b); err != nil {
		return nil, err
	}

	m.startContentCheck(index)
	m.publishEvents()
	return results, nil
}

// publishCommitted publishes the file's state after b was committed. Both overlays are empty at that
// point. The caller holds commitMu and mu.
func (m *Machine) publishCommitted(b *batch) error {
	next, err := newBase(m.base.h, m.reg)
	if err != nil {
		return m.halt(fmt.Errorf("state file %s: %w", m.opts.Path, err))
	}

	m.publishMu.Lock()
	old := m.base
	m.base, m.publishedLayer = next, m.active.published
	m.publishApplied()
	m.publishMu.Unlock()

	old.release()
	m.notifyApplied()
	m.durable.Store(b.meta.index)
	m.setDurable(b.seq)
	return nil
}

// savepoint is the apply state before an entry. It omits the sessions and the mutable indexes, which
// rollback rebuilds from the file.
type savepoint struct {
	meta    meta
	version uint32
	seq     uint64
	ring    ringMark
	frozen  []any
}

// rollback undoes an entry that could not be committed, and replaces each result with cause. In Synced
// mode the file holds all earlier entries.
func (m *Machine) rollback(s savepoint, results []Result, cause error) ([]Result, error) {
	m.meta, m.version, m.seq, m.frozenIndexes = s.meta, s.version, s.seq, s.frozen
	m.ring.restore(s.ring)
	m.tx.events, m.pendingCheck = nil, nil

	// Rebuild the sessions and indexes from the file.
	v := m.View()
	defer v.Release()
	m.site = SiteOf(v).Mode
	if err := m.sessions.load(v); err != nil {
		return nil, m.halt(corrupt(m.opts.Path, err))
	}
	m.sessionCount.Store(int64(len(m.sessions.byID)))
	for i := range m.indexes {
		m.indexes[i].Rebuild(v)
	}

	for i := range results {
		results[i] = Result{Revision: m.meta.revision, Err: errs.From(cause)}
	}
	return results, nil
}

// flushSynced is Flush for Synced mode. It commits the changes of Advance and SetConfiguration.
func (m *Machine) flushSynced(targetSeq uint64) error {
	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isHalted() {
		return m.err
	}

	m.waitMu.Lock()
	clean := m.durableSeq >= targetSeq
	m.waitMu.Unlock()
	if clean {
		return nil
	}

	b := m.detachOverlay()
	if err := m.writeBatch(b); err != nil {
		return err
	}
	return m.publishCommitted(b)
}

// ringMark is the state needed to undo one chainRing.add.
type ringMark struct {
	next, n int
	entry   struct{ index, chain uint64 } // the entry that the next add overwrites
}

func (r *chainRing) mark() ringMark {
	return ringMark{next: r.next, n: r.n, entry: r.entries[r.next]}
}

func (r *chainRing) restore(m ringMark) {
	r.next, r.n = m.next, m.n
	r.entries[m.next] = m.entry
}
