package state

import (
	"errors"
	"fmt"
	"time"
)

// bbolt can enlarge its memory map only while no read transaction is open, but the newest generation
// always holds one. The initial map is therefore large. If the file still outgrows it, the same file is
// opened a second time with a larger map, and the old handle stays open until its last reader finishes.

// limitedByMap reports whether the file's growth is limited by the memory map rather than by Config.MaxFileBytes.
func (m *Machine) limitedByMap() bool {
	return m.cfg.MaxFileBytes == 0 || m.base.h.mapBytes-1 < m.cfg.MaxFileBytes
}

// remapFile switches the machine to a new handle with a map of twice the size. The caller holds commitMu,
// so nothing is written meanwhile.
//
// The new handle does not know the old handle's readers, and could reuse pages that they see. To protect
// the readers of the newest transaction, remapFile keeps a read transaction open on the new handle until
// the old handle closes. It waits for all older readers, which delays only commits.
func (m *Machine) remapFile() error {
	old := m.base.h
	if err := m.waitForOlderReaders(old, m.base.tx.ID()); err != nil {
		return err
	}

	cfg := m.cfg
	cfg.MmapBytes = 2 * old.mapBytes
	h, _, err := openFile(m.opts.Path, m.reg, &cfg, m.opts.Mode, reopener(old.file))
	if err != nil {
		if lerr := lockFile(old.file); lerr != nil { // the failed open released the shared lock
			return errors.Join(err, lerr)
		}
		return err
	}

	pin, err := newBase(h, m.reg)
	if err != nil {
		h.release()
		return err
	}
	next, err := newBase(h, m.reg)
	if err != nil {
		pin.release()
		h.release()
		return err
	}

	old.onClosed = func() {
		// Closing the first descriptor unlocked the file for both.
		if err := lockFile(h.file); err != nil {
			_ = m.halt(fmt.Errorf("the state file %s was locked by another process: %w", m.opts.Path, err))
		}
		pin.release()
	}

	h.onDamage = m.haltDamaged
	m.publishMu.Lock()
	oldBase := m.base
	m.base = next
	m.publishLocked()
	m.publishMu.Unlock()
	oldBase.release()
	old.release()

	m.log.Info("enlarged the memory map of the state file", "file", m.opts.Path, "bytes", h.mapBytes)
	return nil
}

// waitForOlderReaders blocks until h has no read transaction with an ID below newest.
func (m *Machine) waitForOlderReaders(h *handle, newest int) error {
	warn := time.NewTimer(time.Second)
	defer warn.Stop()

	for {
		older := 0
		h.mu.Lock()
		for id, n := range h.txs {
			if id < newest {
				older += n
			}
		}
		txEnded := h.txEnded
		h.mu.Unlock()

		if older == 0 {
			return nil
		}

		select {
		case <-txEnded:
		case <-warn.C:
			m.log.Warn("writing the state file is blocked by old read views or snapshots; raise mmap_bytes",
				"file", m.opts.Path, "readers", older, "mmap_bytes", h.mapBytes)
		case <-m.done:
			return m.err
		}
	}
}
