package format3

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"nekoq/services/command"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// This version cannot apply format 3 log entries, so a node discards its Raft log and starts from a
// snapshot at its applied index. That is allowed only if all entries after that index are housekeeping.
//
// No write is lost. A committed write is in the logs of a majority, and each of those nodes migrates only
// if it has applied the write. Every election needs the vote of one of them, which goes only to a node
// whose snapshot is at least as new. Nodes whose snapshots differ from the leader's receive the leader's
// state (see raftnode.Seed).

// housekeepingKinds lists the commands that an idle or stopping node proposes. Dropping them loses no client data.
var housekeepingKinds = []command.Kind{
	0x0001, 0x0002, 0x0003, // client sessions, which are dropped anyway
	0x0103,         // a member's addresses, which it reports again
	0x0200,         // a step of the lease clock: leases last that much longer
	0x1005, 0x1007, // release of unused worker time and segment numbers: IDs have a gap
	0x2056, 0x2057, // configuration listeners, which nodes report again
	0x20b0, // a member's etcd address, which it reports again
}

// maxDroppedCommands limits the housekeeping commands that a node drops. Another node may have applied
// them and exposed their store revisions to clients, so every node advances its revision by this number.
const maxDroppedCommands = 100_000

// convertNode writes the identity file and the Raft directory of a cluster node to buildDir; LocalSwitch
// has neither. It returns the checkpoint for the new state file.
func convertNode(dir, buildDir string, checkpoint state.Checkpoint) (state.Checkpoint, error) {
	if err := convertIdentity(filepath.Join(dir, identityFile), filepath.Join(buildDir, identityFile)); err != nil {
		return checkpoint, err
	}
	oldRaftDir := filepath.Join(dir, raftDir)
	if isLocalSwitch := checkpoint.Index > 0 && len(checkpoint.Configuration) == 0; isLocalSwitch || !exists(oldRaftDir) {
		return checkpoint, nil
	}

	if err := checkApplied(oldRaftDir, checkpoint.Index); err != nil {
		return checkpoint, err
	}
	if len(checkpoint.Configuration) == 0 {
		return checkpoint, nil // the node has not joined a cluster yet
	}

	// New entries must have a higher term than any that this node has seen.
	term, err := readTerm(oldRaftDir)
	if err != nil {
		return checkpoint, errs.DataFile("the node's vote in "+oldRaftDir, err, rejoinAdvice)
	}
	if err := raftnode.Seed(buildDir, max(term, checkpoint.Term)+1, checkpoint); err != nil {
		return checkpoint, err
	}

	checkpoint.Index, checkpoint.Term = 0, 0
	checkpoint.Revision += maxDroppedCommands
	return checkpoint, nil
}

const rejoinAdvice = "migrate the other nodes, run `nekoq cluster remove` for this one, and let it join with an empty data directory"

// checkApplied rejects a Raft directory with writes that the state file lacks.
func checkApplied(dir string, applied uint64) error {
	snap, err := readSnapshot(dir)
	switch {
	case err != nil:
		return errs.DataFile("the snapshot record in "+dir, err, rejoinAdvice)
	case snap.Data != "" && applied < snap.Index:
		return errNotApplied(snap.Index, applied)
	case applied < snap.StateIndex:
		return errs.New(errs.Corrupt, "the state file ends at index %d, but the Raft log in %s was compacted at state index %d; %s",
			applied, dir, snap.StateIndex, rejoinAdvice)
	}

	dropped := 0
	err = readLog(dir, snap.Index, applied, func(entry *raft.Log) error {
		switch entry.Type {
		case raft.LogNoop, raft.LogBarrier:
			return nil
		case raft.LogCommand:
			return command.ParseBatch(entry.Data, func(c *command.Command) error {
				if dropped++; dropped > maxDroppedCommands || !slices.Contains(housekeepingKinds, c.Kind) {
					return errNotApplied(entry.Index, applied)
				}
				return nil
			})
		}
		return errNotApplied(entry.Index, applied)
	})
	if err != nil {
		return errs.DataFile("the Raft log in "+dir, err, rejoinAdvice)
	}
	return nil
}

func errNotApplied(index, applied uint64) error {
	return errs.New(errs.FailedPrecond,
		"Raft log entry %d may be an acknowledged write, but the state file ends at %d. Only the old binary can apply it: "+
			"stop the clients, start the old binary on all nodes that are not yet migrated, wait for /readyz, stop them with SIGTERM, and start this binary again. "+
			"If a majority of the nodes is already migrated, it has every acknowledged write: run `nekoq cluster remove` for this node there, "+
			"and let it join with an empty data directory (see 0.2.0 in CHANGELOG.md)", index, applied)
}

// identity is the content of node.json. In format 3, the file has neither stamps nor a checksum.
type identity struct {
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"`
	Phase       string `json:"phase"`
	Joined      uint64 `json:"joined"`
	Stamps      struct {
		Present uint64 `json:"present"`
		Before  uint64 `json:"before"`
	} `json:"stamps"`
	Peers map[string]string `json:"peers,omitempty"`
}

func convertIdentity(from, to string) error {
	content, err := os.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var id identity
	if err == nil {
		err = decodeJSON(content, &id)
	}
	if err != nil {
		return errs.DataFile(from, err, rejoinAdvice)
	}

	id.Stamps.Present = 1<<32 | uint64(rand.Uint32()) // a counter in the high half, random bits in the low half
	return datafile.SaveJSON(to, id)
}
