package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"nekoq/services/datafile"
	"nekoq/services/state"
)

// Seed creates the Raft directory for a member whose log was discarded in a migration. It writes a
// snapshot record at the checkpoint and currentTerm without a vote, and leaves the log empty.
//
// The member's state file must be at index 0. Members may be seeded at different checkpoints. A member
// whose checkpoint differs from the leader's receives the leader's state, even if it is further ahead.
func Seed(dataDir string, currentTerm uint64, at state.Checkpoint) error {
	dir := filepath.Join(dataDir, FolderName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	vote, err := json.Marshal(map[string][]byte{"CurrentTerm": binary.BigEndian.AppendUint64(nil, currentTerm)})
	if err != nil {
		return err
	}
	if err := createSlots(filepath.Join(dir, voteFile), 1, vote); err != nil {
		return err
	}

	return datafile.SaveJSON(filepath.Join(dir, snapshotFile), &snapshotMeta{
		ID: fmt.Sprintf("%d-%d-seed", at.Term, at.Index), Index: at.Index, Term: at.Term, Version: int(raft.SnapshotVersionMax),
		Configuration: at.Configuration, ConfigurationIndex: at.ConfigurationIndex,
	})
}

// isSeed reports whether m describes a state that has applied no entry since Seed.
func (m *snapshotMeta) isSeed() bool { return m.StateIndex == 0 && m.Data == "" }
