package peer

import (
	"context"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// upgrader raises the cluster version once all members support it, by itself or on Finalize.
type upgrader struct {
	env
	attached *Attached
	roster   *roster
	cluster  *clusterClient
	health   *health
	pinger   *pinger

	supported uint32 // the newest version that this binary supports
}

// FirstVersion returns the version with which a new cluster begins: the newest that all its initial nodes support.
// It has no previous binary to return to, so it does not wait for Finalize.
func (s *Service) FirstVersion() uint32 {
	version := s.deps.Version
	for _, server := range s.attached.Raft.Servers() {
		if server.ID == s.nodeID {
			continue
		}
		hello := s.health.get(server.ID).hello
		if hello == nil {
			return clusterversion.Floor
		}
		version = min(version, hello.Version)
	}
	return version
}

// raiseVersion proposes the newest cluster version that the members support, unless one of them waits for Finalize.
func (u *upgrader) raiseVersion(ctx context.Context, members []table.Member) error {
	ids, version := u.candidates(members)
	if len(ids) == 0 || version <= u.roster.refreshIfChanged().ClusterVersion || u.awaitsFinalize(ids) {
		return nil
	}

	// The pings may reveal that a node has just restarted with auto_upgrade off.
	if err := u.confirmSupport(ctx, ids, version); err != nil || u.awaitsFinalize(ids) {
		return err
	}

	u.log.Info("upgrading the cluster version", "version", version)
	return u.cluster.propose(ctx, state.SetClusterVersion(version))
}

// Finalize raises the cluster version to that of this binary. It is not forwarded, because the leader may still be older.
func (s *Service) Finalize(ctx context.Context) (api.Finalized, error) {
	return s.upgrader.finalize(ctx)
}

// finalize implements Service.Finalize.
func (u *upgrader) finalize(ctx context.Context) (api.Finalized, error) {
	current, err := replica.Read(ctx, u.attached.Replica, replica.Linearizable, (*state.View).ClusterVersion)
	out := api.Finalized{Previous: current, Version: u.supported}
	if err != nil || current == out.Version {
		return out, err
	}

	ids, _ := u.candidates(u.roster.list(u.roster.refresh()))
	if err := u.confirmSupport(ctx, ids, out.Version); err != nil {
		return out, err
	}
	return out, u.cluster.proposeAs(ctx, callerOf(ctx), state.SetClusterVersion(out.Version))
}

// pendingVersion returns the version that waits for Finalize, or 0.
func (u *upgrader) pendingVersion(snap *table.Snapshot) uint32 {
	if ids, version := u.candidates(u.roster.list(snap)); version > snap.ClusterVersion && u.awaitsFinalize(ids) {
		return version
	}
	return 0
}

// candidates returns all members but absent read replicas, and the newest version that they all support.
func (u *upgrader) candidates(members []table.Member) (ids []string, version uint32) {
	version = u.supported
	for _, m := range members {
		if !u.health.isAbsentReplica(m.ID) {
			ids = append(ids, m.ID)
			version = min(version, m.Version) // 0 for a member that has not been seen yet
		}
	}
	return ids, version
}

// awaitsFinalize reports whether auto_upgrade is off here, or on any of the nodes as of its last report.
func (u *upgrader) awaitsFinalize(ids []string) bool {
	return !u.cfg.AutoUpgrade || slices.ContainsFunc(ids, func(id string) bool {
		report := u.health.get(id).report
		return report != nil && report.ManualUpgrade
	})
}

// confirmSupport asks the nodes whether they support version. The member table is not enough, because a node may
// have been stopped to return to the previous binary.
func (u *upgrader) confirmSupport(ctx context.Context, ids []string, version uint32) error {
	for _, id := range ids {
		if id == u.nodeID {
			continue
		}
		down := errs.New(errs.FailedPrecond, "cluster version %d needs node %s, which is not responding; start it or remove it", version, id)
		if !u.health.alive(id) {
			return down
		}
		report, err := u.pinger.ping(ctx, id)
		if err != nil {
			return down.Wrap(err)
		}
		if report.Version < version {
			return errs.New(errs.VersionTooOld, "node %s supports cluster version %d, but not %d; upgrade it first", id, report.Version, version)
		}
	}
	return nil
}
