package datadir

import (
	"nekoq/configs"
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// CheckUpgrade rejects data below clusterversion.Floor if cluster.auto_upgrade is off. That setting promises a way
// back to the previous binary, and this one would have to raise the version in order to serve. Nothing is changed.
func (d Dir) CheckUpgrade(cfg *configs.Config) error {
	if cfg.Cluster.Peer.AutoUpgrade {
		return nil
	}
	file, err := state.ReadFileVersion(d.Join(StateFile), cfg.State)
	if err != nil || file.ClusterVersion >= clusterversion.Floor {
		return err
	}

	// The state file of a node that has crashed lags behind its log.
	logged, hasCommands, err := raftnode.LoggedVersion(d.Path, cfg.Cluster.Raft, file.Applied)
	isNew := file.IsEmpty && !hasCommands
	if err != nil || isNew || logged >= clusterversion.Floor {
		return err
	}

	return errs.New(errs.InvalidArgument,
		"cluster.auto_upgrade = false: the data in %s is at cluster version %d. This binary would have to raise that to %d, "+
			"and the previous one could not return; nothing was changed. First upgrade to %s and run `nekoq cluster finalize`. "+
			"Or take a backup, and start this binary with cluster.auto_upgrade = true; in a cluster, stop all nodes first",
		d.Path, max(file.ClusterVersion, logged), clusterversion.Floor, clusterversion.ReleaseOf(clusterversion.Floor))
}
