package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"nekoq/services/errs"
)

// stableStore persists the term and the vote. hashicorp/raft panics if it cannot save its term, so the
// store uses a slotFile, which needs no free space for an update.
type stableStore struct {
	file *slotFile

	mu     sync.Mutex
	values map[string][]byte
}

// voteFile is the stable store's file in the Raft directory.
const voteFile = "vote"

// recoveryAdvice tells an operator what to do about a damaged Raft file.
const recoveryAdvice = "if the cluster has a healthy majority, remove this node from it, move its data directory away and let it rejoin; otherwise restore a backup"

// openStable opens the vote file, or creates it if the directory is empty.
func openStable(dir string) (*stableStore, error) {
	path := filepath.Join(dir, voteFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := createStable(dir, path); err != nil {
			return nil, err
		}
	}

	file, value, err := openSlots(path)
	if err != nil {
		return nil, errs.DataFile("the node's vote in "+path, err, recoveryAdvice)
	}

	s := &stableStore{file: file}
	if err := json.Unmarshal(value, &s.values); err != nil {
		return nil, errors.Join(errs.DataFile("the node's vote in "+path, err, recoveryAdvice), file.Close())
	}
	return s, nil
}

// createStable creates the vote file. It is always the first file in the directory, so if other files
// exist, it was lost. That is an error: the node could vote twice in one term, and two leaders could be
// elected.
func createStable(dir, path string) error {
	others, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, other := range others {
		if other.Name() != voteFile+".new" {
			return errs.DataFile("the node's vote in "+path, fmt.Errorf("it is missing although %s exists", other.Name()), recoveryAdvice)
		}
	}
	return createSlots(path, 1, []byte("{}"))
}

// Set implements raft.StableStore. It returns after the value is synced.
func (s *stableStore) Set(key, val []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	next := maps.Clone(s.values)
	next[string(key)] = slices.Clone(val)

	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := s.file.save(value); err != nil {
		return err
	}

	s.values = next
	return nil
}

// Get implements raft.StableStore. It returns nil for a key that was never set.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.values[string(key)]), nil
}

// SetUint64 implements raft.StableStore. It skips the write if the value is unchanged.
func (s *stableStore) SetUint64(key []byte, val uint64) error {
	if old, _ := s.GetUint64(key); old == val && old != 0 {
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 implements raft.StableStore. It returns 0 for a key that was never set.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	v, _ := s.Get(key)
	if len(v) == 0 {
		return 0, nil
	}

	if len(v) != 8 {
		return 0, fmt.Errorf("%q is not a number", key)
	}
	return binary.BigEndian.Uint64(v), nil
}

func (s *stableStore) Close() error { return s.file.Close() }
