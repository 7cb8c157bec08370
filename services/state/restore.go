package state

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// restoreSuffix is appended to the name of the file that a restore writes.
const restoreSuffix = ".restore"

// removeLeftovers deletes the temporary files of an interrupted restore or defragmentation.
func removeLeftovers(path string) {
	_ = os.Remove(path + restoreSuffix)
	_ = os.Remove(path + defragSuffix)
}

// Restore replaces the state with a stream written by Snapshot.WriteTo. It writes and syncs a new file,
// renames it over the state file, syncs the directory, rebuilds sessions and indexes, and resets the
// watchers.
//
// A damaged stream or a full disk changes nothing. A crash at any step leaves either the old or the new
// file. Existing views stay valid.
func (m *Machine) Restore(r io.Reader) error {
	tmp := m.opts.Path + restoreSuffix
	var create, open opener = os.OpenFile, m.opts.Faults.OpenFile
	if m.opts.Unlinked {
		f, err := openUnlinked(tmp, os.O_RDWR, 0o600)
		if err != nil {
			return writeError(tmp, err)
		}
		defer func() { _ = f.Close() }()
		create = reopener(f)
		open = reopener(f)
	}

	info, err := m.receiveSnapshot(r, tmp, create)
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}

	m.commitMu.Lock()
	defer m.commitMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isHalted() {
		_ = os.Remove(tmp)
		return m.err
	}

	m.publishIfStale() // so that View does not block on mu while the new file loads
	cfg := m.cfg
	cfg.MmapBytes = max(cfg.MmapBytes, info.FileBytes) // openFile cannot look up the size of an unlinked file
	h, mt, err := openFile(tmp, m.reg, &cfg, m.opts.Mode, open)
	if err == nil && (mt.index != info.Index || mt.revision != info.Revision || mt.chain != info.Chain) {
		err = badSnapshot(fmt.Errorf("%w: header and content differ", errSnapshot))
		h.release()
	}
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}

	if err := m.installFile(h, mt, tmp); err != nil {
		return err
	}
	if m.opts.Events != nil {
		m.opts.Events.Reset()
	}
	m.publishEvents()
	return nil
}

// installFile renames tmp, which is open as h, over the state file and switches the machine to it. The
// caller holds commitMu and mu.
func (m *Machine) installFile(h *handle, mt meta, tmp string) error {
	old := m.base.h
	if err := m.injectFault("rename"); err != nil {
		h.release()
		_ = os.Remove(tmp)
		return err
	}

	if !m.opts.Unlinked {
		if err := os.Rename(tmp, m.opts.Path); err != nil {
			h.release()
			_ = os.Remove(tmp)
			return errs.New(errs.Internal, "restoring the state file %s: %v", m.opts.Path, err).Wrap(err)
		}
	}

	// After the rename, changes written to the old file would be lost, so every failure halts the machine.
	err := m.injectFault("sync folder")
	if err == nil && m.opts.Mode != Volatile {
		err = datafile.SyncDir(filepath.Dir(m.opts.Path))
	}
	if err == nil {
		err = m.injectFault("swap")
	}
	if err == nil {
		err = m.adoptFile(h, mt)
	}
	if err != nil {
		h.release()
		return m.halt(fmt.Errorf("restoring the state file %s: %w", m.opts.Path, err))
	}

	old.release()
	m.setStorageErr(nil)
	return nil
}

// receiveSnapshot writes the stream's file to tmp, checks its hash and syncs it.
func (m *Machine) receiveSnapshot(r io.Reader, tmp string, create opener) (SnapshotInfo, error) {
	sum := xxh3.New()
	info, err := ReadSnapshotInfo(io.TeeReader(r, sum))
	if err != nil {
		return info, err
	}
	if err := m.injectFault("create"); err != nil {
		return info, err
	}

	f, err := create(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return info, writeError(tmp, err)
	}
	defer func() { _ = f.Close() }() // for the error paths; Close is checked below
	if n, err := io.Copy(f, io.TeeReader(io.LimitReader(r, info.FileBytes), sum)); err != nil {
		return info, writeError(tmp, err)
	} else if n < info.FileBytes {
		return info, badSnapshot(fmt.Errorf("%w: %d of %d bytes", errSnapshot, n, info.FileBytes))
	}

	// The hash covers everything before it.
	var trailer [snapshotTrailerBytes]byte
	if _, err := io.ReadFull(r, trailer[:]); err != nil {
		return info, badSnapshot(fmt.Errorf("%w: its hash: %w", errSnapshot, err))
	}
	if binary.BigEndian.Uint64(trailer[:]) != sum.Sum64() {
		return info, badSnapshot(fmt.Errorf("%w: its hash does not match", errSnapshot))
	}

	if err := m.injectFault("sync"); err != nil {
		return info, err
	}
	if m.opts.Mode != Volatile {
		if err := f.Sync(); err != nil {
			return info, writeError(tmp, err)
		}
	}
	if err := f.Close(); err != nil {
		return info, writeError(tmp, err)
	}
	return info, nil
}

// injectFault calls the test hook for a step of a restore or a defragmentation.
func (m *Machine) injectFault(step string) error {
	if m.opts.Faults.Restore == nil {
		return nil
	}
	return m.opts.Faults.Restore(step)
}

func writeError(path string, err error) error {
	if isStorageFull(err) {
		return errs.New(errs.StorageFull, "the disk of %s is full; free some space and try again", path).Wrap(err)
	}
	return errs.New(errs.Unavailable, "restoring to %s: %v", path, err).Wrap(err)
}
