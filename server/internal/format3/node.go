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

// This program cannot apply entries of format 3, so a node gives up its log and starts from a snapshot
// at its applied index. It may do that only if all entries behind that index are housekeeping.
//
// That loses no write. A committed write is in the logs of a majority, and those of them that migrate have
// applied it. One of them votes in every election, and only for a node whose snapshot is at least as new.
// Nodes whose snapshots differ from the leader's get its state (see raftnode.Seed).

// housekeeping are the commands that an idle or stopping node proposes, and that no client misses.
var housekeeping = []command.Kind{
	0x0001, 0x0002, 0x0003, // client sessions, which are dropped anyway
	0x0103,         // a member's addresses, which it reports again
	0x0200,         // a step of the lease clock: leases last that much longer
	0x1005, 0x1007, // unused worker time and segment numbers given back: IDs have a gap
	0x2056, 0x2057, // who listens to configuration, which nodes report again
	0x20b0, // a member's etcd address, which it reports again
}

// maxDropped bounds the housekeeping commands that a node drops. Another node may have applied them and
// shown their store revisions, so every node skips that many.
const maxDropped = 100_000

// convertNode writes the identity and the Raft directory of a cluster node to built, and returns the
// checkpoint of the new state file. A LocalSwitch has neither.
func convertNode(dir, built string, at state.Checkpoint) (state.Checkpoint, error) {
	if err := convertIdentity(filepath.Join(dir, identityFile), filepath.Join(built, identityFile)); err != nil {
		return at, err
	}
	old := filepath.Join(dir, raftDir)
	if isLocalSwitch := at.Index > 0 && len(at.Configuration) == 0; isLocalSwitch || !exists(old) {
		return at, nil
	}

	if err := checkApplied(old, at.Index); err != nil {
		return at, err
	}
	if len(at.Configuration) == 0 {
		return at, nil // it has not joined yet
	}

	// Entries from now on have a higher term than any that this node has seen.
	term, err := readTerm(old)
	if err != nil {
		return at, errs.File("the node's vote in "+old, err, rejoin)
	}
	if err := raftnode.Seed(built, max(term, at.Term)+1, at); err != nil {
		return at, err
	}

	at.Index, at.Term = 0, 0
	at.Revision += maxDropped
	return at, nil
}

const rejoin = "migrate the other nodes, run `nekoq cluster remove` for this one, and let it join with an empty data directory"

// checkApplied rejects a Raft directory with writes that the state file lacks.
func checkApplied(dir string, applied uint64) error {
	snap, err := readSnapshot(dir)
	switch {
	case err != nil:
		return errs.File("the snapshot record in "+dir, err, rejoin)
	case snap.Data != "" && applied < snap.Index:
		return errNotApplied(snap.Index, applied)
	case applied < snap.StateIndex:
		return errs.New(errs.Corrupt, "the state file ends at index %d, but the Raft log in %s was compacted at state index %d; %s", applied, dir, snap.StateIndex, rejoin)
	}

	dropped := 0
	err = readLog(dir, snap.Index, applied, func(entry *raft.Log) error {
		switch entry.Type {
		case raft.LogNoop, raft.LogBarrier:
			return nil
		case raft.LogCommand:
			return command.ParseBatch(entry.Data, func(c *command.Command) error {
				if dropped++; dropped > maxDropped || !slices.Contains(housekeeping, c.Kind) {
					return errNotApplied(entry.Index, applied)
				}
				return nil
			})
		}
		return errNotApplied(entry.Index, applied)
	})
	if err != nil {
		return errs.File("the Raft log in "+dir, err, rejoin)
	}
	return nil
}

func errNotApplied(index, applied uint64) error {
	return errs.New(errs.FailedPrecond, "Raft log entry %d may be an acknowledged write, but the state file ends at %d. Only the old binary can apply it: "+
		"stop the clients, start the old binary on all nodes that are not yet migrated, wait for /readyz, stop them with SIGTERM, and start this binary again. "+
		"If a majority of the nodes is already migrated, it has every acknowledged write: run `nekoq cluster remove` for this node there, "+
		"and let it join with an empty data directory (docs/operations.md#from-data-format-3)", index, applied)
}

// identity is node.json. Format 3 has neither stamps nor a checksum.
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
		return errs.File(from, err, rejoin)
	}

	id.Stamps.Present = 1<<32 | uint64(rand.Uint32()) // a count and a random number
	return datafile.SaveJSON(to, id)
}
