// Package offline repairs the data directory of a stopped cluster node: it recovers from the loss of the quorum,
// and skips a log entry that cannot be applied. The lock on the state file keeps a running server out.
package offline

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"nekoq/configs"
	"nekoq/server/internal/datadir"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// copiedFile is the copy of the state file into which the log is replayed.
const copiedFile = "replayed.db"

// Node is a stopped cluster node. It holds no files open between calls.
type Node struct {
	cfg         configs.Config
	dir         datadir.Dir
	newRegistry func() *state.Registry
	log         *slog.Logger
}

// NewNode returns the node that cfg describes. newRegistry must return the tables and appliers of all services.
func NewNode(cfg configs.Config, newRegistry func() *state.Registry, log *slog.Logger) (*Node, error) {
	if cfg.Mode != configs.ModeCluster {
		return nil, errs.New(errs.FailedPrecond, "these settings are for LocalSwitch, which has no Raft log and no quorum to lose: "+
			"pass the cluster node's settings with --config, or --mode cluster --node-id ID --data-dir DIR")
	}

	dir := datadir.Dir{Path: cfg.Node.DataDir}
	if !dir.Has(raftnode.FolderName) && !dir.Has(datadir.RecoveryFile) {
		return nil, errs.New(errs.FailedPrecond, "%s is not the data directory of a cluster node: it has no Raft log", dir.Path)
	}
	return &Node{cfg: cfg, dir: dir, newRegistry: newRegistry, log: log}, nil
}

// withState calls do with the state file open. It fails if a running server has locked the file.
func (n *Node) withState(do func(m *state.Machine) error) error {
	return n.withStateFile(datadir.StateFile, do)
}

func (n *Node) withStateFile(name string, do func(m *state.Machine) error) error {
	m, err := state.Open(state.Options{
		Path: n.dir.Join(name), Registry: n.newRegistry(), Mode: state.Logged, Config: n.cfg.State, Logger: n.log,
	})
	if err != nil {
		return err
	}
	return errors.Join(do(m), m.Close())
}

// withLog calls do with the Raft log open on top of m.
func (n *Node) withLog(m *state.Machine, do func(r *raftnode.Node) error) error {
	r, err := raftnode.New(raftnode.Options{
		NodeID: n.cfg.Node.ID, Addr: n.cfg.Node.ID, DataDir: n.dir.Path, Machine: m, Logger: n.log, Config: n.cfg.Cluster.Raft,
	})
	if err != nil {
		return err
	}
	return errors.Join(do(r), r.Shutdown(context.Background()))
}

// withCopy calls do with a copy of the state file, which stays until removeCopy. The caller must have the
// original open.
func (n *Node) withCopy(do func(m *state.Machine) error) error {
	if err := datafile.Copy(n.dir.Join(datadir.StateFile), n.dir.Join(copiedFile), os.O_TRUNC); err != nil {
		return errs.DataFile("the copy of the state file, "+n.dir.Join(copiedFile), err, "")
	}
	return n.withStateFile(copiedFile, do)
}

func (n *Node) removeCopy() { _ = os.Remove(n.dir.Join(copiedFile)) }
