package raftnode

import (
	"context"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nekoq/internal/clusterversion"
	"nekoq/internal/sleep"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// checkVersion rejects a command that some node could not apply. A follower checks its own commands
// because its leader may be an older release, and the leader checks forwarded ones for the same reason.
func (n *Node) checkVersion(ctx context.Context, cmd *command.Command) error {
	if !n.machine.IsBelowFloor() && n.machine.CheckVersion(cmd) == nil {
		return nil
	}

	// The version may have been raised by an entry that this node has not applied yet. Below the floor, the read fails.
	view, _, err := n.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	view.Release()
	return n.machine.CheckVersion(cmd)
}

// raiseRetry is the pause after a failed attempt to reach the floor, as on a full disk.
const raiseRetry = time.Second

// raiseToFloor returns when the cluster has reached clusterversion.Floor, or ctx has ended. A new leader calls it
// after its barrier, so it knows every committed entry, and before it serves.
//
// A quorum is enough. The nodes that are down either support the floor, or are rejected when they return.
func (n *Node) raiseToFloor(ctx context.Context, r *raft.Raft) {
	for n.machine.IsBelowFloor() && ctx.Err() == nil {
		view := n.machine.View()
		if view == nil {
			return
		}
		from, to := view.ClusterVersion(), uint32(clusterversion.Floor)
		if view.Revision() > 0 {
			n.log.Info("raising the cluster version to the oldest that this binary serves", "from", from, "to", to)
		} else if n.firstVersion != nil {
			to = n.firstVersion()
		}
		entry := state.RaiseFromBelowFloor(view, to, n.clock.Now().UnixNano())
		view.Release()

		err := n.await(r.Apply(entry, 0))
		if n.machine.IsBelowFloor() && ctx.Err() == nil {
			n.log.Warn("cannot raise the cluster version yet", "to", to, "error", err)
			sleep.On(ctx, n.clock, raiseRetry)
		}
	}
}

// LoggedVersion describes the log of a stopped node after the entry at the index applied. It returns the highest
// cluster version that those entries set, or 0, and whether any of them has commands.
func LoggedVersion(dataDir string, cfg Config, applied uint64) (version uint32, hasCommands bool, err error) {
	engine := newEngine(cfg, filepath.Join(dataDir, FolderName), hclog.NewNullLogger())
	if !hasContent(engine.files()) {
		return 0, false, nil
	}
	if err := engine.check(); err != nil {
		return 0, false, err
	}

	log, err := engine.open()
	if err == nil {
		defer log.Close()
		version, hasCommands, err = scanVersions(log, applied)
	}
	if err != nil {
		return 0, false, corruptLog(engine.files(), err)
	}
	return version, hasCommands, nil
}

func scanVersions(log rawLog, applied uint64) (version uint32, hasCommands bool, _ error) {
	first, err := log.FirstIndex()
	if err != nil {
		return 0, false, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return 0, false, err
	}

	for index := max(first, applied+1); index <= last; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return 0, false, err
		}
		if entry.Type != raft.LogCommand {
			continue
		}

		set, _ := state.VersionSetBy(entry.Data) // the node reports an entry that it cannot apply, unless that is skipped
		version, hasCommands = max(version, set), true
	}
	return version, hasCommands, nil
}
