package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// snapshotStore implements raft.SnapshotStore. Snapshots are virtual: a small file records the index up
// to which the state file durably covers the log, and the data is streamed from the state file when a
// follower needs it. The data may then be newer than the snapshot's index, in which case the follower
// skips the entries that it already has.
//
// Only a snapshot received from the leader has a data file, until it is restored into the state machine.
type snapshotStore struct {
	dir     string
	machine *state.Machine
	m       *metrics
	// onInstall is called with true when a snapshot starts to arrive, and with false when its
	// installation has succeeded or failed. raft's main loop is blocked in between.
	onInstall  func(installing bool)
	installing atomic.Bool
	// commitIndex returns the last index known to be committed.
	commitIndex func() uint64
	// hasEntriesAfter is logStore.hasEntriesAfter.
	hasEntriesAfter func(index, term uint64) bool

	// replaceMu serializes sinks, because raft may close a local snapshot and a received one concurrently.
	replaceMu sync.Mutex

	mu     sync.Mutex
	newest *snapshotMeta
	opened *snapshotMeta // set by Open for the fsm.Restore that follows
}

// snapshotMeta is the content of snapshot.json.
type snapshotMeta struct {
	ID                 string `json:"id"`
	Index              uint64 `json:"index"`
	Term               uint64 `json:"term"`
	Configuration      []byte `json:"configuration"`
	ConfigurationIndex uint64 `json:"configuration_index"`
	Version            int    `json:"version"`
	// StateIndex is the state machine's index at the snapshot. It may be below Index, because no-ops and
	// barriers never reach the state machine. It is 0 until Data is restored.
	StateIndex uint64 `json:"state_index"`
	// Data names the file of a received snapshot. It is empty for a virtual snapshot.
	Data string `json:"data,omitempty"`
}

const snapshotFile = "snapshot.json"

func openSnapshots(dir string, machine *state.Machine, m *metrics) (*snapshotStore, error) {
	s := &snapshotStore{dir: dir, machine: machine, m: m}
	path := filepath.Join(dir, snapshotFile)
	meta := &snapshotMeta{}
	if err := datafile.LoadJSON(path, meta); err == nil {
		s.newest = meta
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.DataFile("the snapshot record in "+path, err, recoveryAdvice)
	}

	return s, s.removeLeftovers()
}

// removeLeftovers deletes the files of abandoned snapshot installations.
func (s *snapshotStore) removeLeftovers() error {
	paths, err := filepath.Glob(filepath.Join(s.dir, "install-*"))
	if err != nil {
		return err
	}

	for _, f := range paths {
		if s.newest != nil && filepath.Base(f) == s.newest.Data {
			continue
		}
		if err := os.Remove(f); err != nil {
			return err
		}
	}
	return nil
}

// finishRestore restores a snapshot that was received but not restored before the node stopped. It then
// checks that the state file has reached the snapshot's index.
func (s *snapshotStore) finishRestore() error {
	m := s.newest
	if m == nil {
		return nil
	}

	if m.Data != "" {
		if err := s.restoreFrom(m); err != nil {
			return err
		}
	}

	if applied, _ := s.machine.Applied(); applied < m.StateIndex {
		return errs.New(errs.Corrupt, "the state file ends at index %d, but the Raft log in %s was compacted at state index %d; %s",
			applied, s.dir, m.StateIndex, recoveryAdvice)
	}
	return nil
}

// restoreFrom restores the state from m's data file, unless the state machine has already reached
// m.Index, and makes the snapshot virtual.
func (s *snapshotStore) restoreFrom(m *snapshotMeta) error {
	path := filepath.Join(s.dir, m.Data)
	if applied, _ := s.machine.Applied(); applied < m.Index {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("it is missing, but was due to be installed")
		}
		if err != nil {
			return errs.DataFile("the state in "+path, err, recoveryAdvice)
		}
		err = s.machine.Restore(f)
		_ = f.Close()
		if err != nil {
			return err
		}
	}

	return s.markRestored(m)
}

// markRestored makes m a virtual snapshot and deletes its data file.
func (s *snapshotStore) markRestored(m *snapshotMeta) error {
	done := *m
	done.StateIndex, _ = s.machine.Applied()
	done.Data = ""

	if err := s.save(&done); err != nil {
		return err
	}

	_ = os.Remove(filepath.Join(s.dir, m.Data)) // on failure, the next start removes it
	return nil
}

// save persists m and then makes it the newest snapshot.
func (s *snapshotStore) save(m *snapshotMeta) error {
	if err := datafile.SaveJSON(filepath.Join(s.dir, snapshotFile), m); err != nil {
		return err
	}

	s.mu.Lock()
	s.newest = m
	s.mu.Unlock()
	return nil
}

func (s *snapshotStore) newestMeta() *snapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// newestPosition returns the index and term of the newest snapshot, or zeros if there is none.
func (s *snapshotStore) newestPosition() (index, term uint64) {
	if m := s.newestMeta(); m != nil {
		return m.Index, m.Term
	}
	return 0, 0
}

func (s *snapshotStore) setInstalling(on bool) {
	if s.installing.Swap(on) != on && s.onInstall != nil {
		s.onInstall(on)
	}
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	return &snapshotSink{store: s, meta: &snapshotMeta{
		ID:    fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixNano()),
		Index: index, Term: term, Version: int(version),
		Configuration: raft.EncodeConfiguration(conf), ConfigurationIndex: confIndex,
	}}, nil
}

// List implements raft.SnapshotStore. Only the newest snapshot is kept.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	m := s.newestMeta()
	if m == nil {
		return nil, nil
	}
	return []*raft.SnapshotMeta{m.toRaft(0)}, nil
}

func (m *snapshotMeta) toRaft(size int64) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersion(m.Version), ID: m.ID, Index: m.Index, Term: m.Term,
		Configuration: raft.DecodeConfiguration(m.Configuration), ConfigurationIndex: m.ConfigurationIndex,
		Size: size,
	}
}

// Open implements raft.SnapshotStore. raft calls it to send a snapshot to a follower, and to restore one
// that it received.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m := s.newestMeta()
	if m == nil || m.ID != id {
		s.setInstalling(false)
		return nil, nil, fmt.Errorf("snapshot %s no longer exists", id)
	}

	s.mu.Lock()
	s.opened = m
	s.mu.Unlock()

	if m.Data == "" {
		return s.stream(m)
	}

	f, err := os.Open(filepath.Join(s.dir, m.Data))
	if err != nil {
		s.setInstalling(false)
		return nil, nil, err
	}

	st, err := f.Stat()
	if err != nil {
		s.setInstalling(false)
		_ = f.Close()
		return nil, nil, err
	}
	return m.toRaft(st.Size()), f, nil
}

// stream returns a reader of the current state, which includes everything that m covers.
func (s *snapshotStore) stream(m *snapshotMeta) (*raft.SnapshotMeta, io.ReadCloser, error) {
	snap, err := s.machine.Snapshot()
	if err != nil {
		return nil, nil, err
	}

	if snap.Index() < m.StateIndex {
		_ = snap.Close()
		return nil, nil, fmt.Errorf("the state is at %d, behind the snapshot's %d", snap.Index(), m.StateIndex)
	}

	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err := snap.WriteTo(w)
		w.CloseWithError(err)
	}()

	stream := &stateStream{PipeReader: r, store: s, snap: snap, written: done, start: time.Now()}
	stream.idle = time.AfterFunc(streamIdleTimeout, stream.release)
	return m.toRaft(snap.Size()), stream, nil
}

// streamIdleTimeout ends the stream to a frozen receiver. raft's timeout grows with the size, to hours, and
// the state file cannot reuse freed pages while a snapshot is open.
const streamIdleTimeout = time.Minute

// stateStream reads a state snapshot. Closing it stops the writing goroutine and releases the snapshot.
type stateStream struct {
	*io.PipeReader
	store   *snapshotStore
	snap    *state.Snapshot
	written chan struct{}
	start   time.Time
	idle    *time.Timer
	once    sync.Once
}

func (r *stateStream) Read(p []byte) (int, error) {
	r.idle.Stop()
	defer r.idle.Reset(streamIdleTimeout)
	return r.PipeReader.Read(p)
}

func (r *stateStream) Close() error {
	r.idle.Stop()
	r.release()
	return nil
}

func (r *stateStream) release() {
	r.once.Do(func() {
		_ = r.PipeReader.Close()
		<-r.written
		_ = r.snap.Close()
		r.store.m.snapshotSends.Observe(time.Since(r.start).Seconds())
	})
}

// snapshotSink implements raft.SnapshotSink. A local, virtual snapshot only calls setStateIndex. A
// snapshot from the leader is written to a file.
type snapshotSink struct {
	store  *snapshotStore
	meta   *snapshotMeta
	f      *os.File
	closed bool
}

func (s *snapshotSink) ID() string { return s.meta.ID }

// setStateIndex records the durable index of the state file in a virtual snapshot.
func (s *snapshotSink) setStateIndex(index uint64) { s.meta.StateIndex = index }

func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.f == nil {
		// raft clears the whole log after installing a snapshot. A snapshot that this node has already
		// passed comes from a delayed request that the leader abandoned. Installing it could drop entries
		// that this node has acknowledged since.
		if committed := s.store.commitIndex(); committed > s.meta.Index {
			return 0, fmt.Errorf("the snapshot ends at %d, but %d is already committed on this node", s.meta.Index, committed)
		}
		if s.store.hasEntriesAfter(s.meta.Index, s.meta.Term) {
			return 0, fmt.Errorf("the snapshot ends at %d, and this node's log already continues from there", s.meta.Index)
		}

		f, err := os.OpenFile(filepath.Join(s.store.dir, "install-"+s.meta.ID+".part"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return 0, err
		}
		s.f = f
		s.store.setInstalling(true)
	}

	return s.f.Write(p)
}

func (s *snapshotSink) Close() (err error) {
	if s.closed {
		return nil
	}

	s.closed = true

	if s.f != nil {
		defer func() {
			if err != nil {
				s.store.setInstalling(false)
			}
		}()

		syncErr := s.f.Sync()
		closeErr := s.f.Close()
		err := cmp.Or(syncErr, closeErr)

		s.meta.Data = "install-" + s.meta.ID
		if err == nil {
			err = os.Rename(s.f.Name(), filepath.Join(s.store.dir, s.meta.Data))
		}
		if err == nil {
			err = datafile.SyncDir(s.store.dir)
		}

		if err != nil {
			_ = os.Remove(s.f.Name())
			return err
		}
	}

	s.store.replaceMu.Lock()
	defer s.store.replaceMu.Unlock()
	old := s.store.newestMeta()
	if old != nil && old.Index > s.meta.Index && !old.isSeed() {
		return s.discard(fmt.Errorf("snapshot %s is older than %s", s.meta.ID, old.ID))
	}

	if err := s.store.save(s.meta); err != nil {
		return err
	}

	if old != nil && old.Data != "" {
		// The previous snapshot was never restored, perhaps because it filled the disk.
		_ = os.Remove(filepath.Join(s.store.dir, old.Data))
	}
	return nil
}

func (s *snapshotSink) discard(err error) error {
	if s.meta.Data != "" {
		_ = os.Remove(filepath.Join(s.store.dir, s.meta.Data))
	}
	return err
}

func (s *snapshotSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if s.f == nil {
		return nil
	}

	s.store.setInstalling(false)
	_ = s.f.Close()
	return os.Remove(s.f.Name())
}
