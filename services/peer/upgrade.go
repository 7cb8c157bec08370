package peer

import (
	"context"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// raiseVersion proposes the newest cluster version that the members support, unless one of them waits for Finalize.
func (r *reconciler) raiseVersion(ctx context.Context, members []table.Member) error {
	ids, version := r.upgradeCandidates(members)
	current := r.roster.refreshIfChanged().ClusterVersion
	if len(ids) == 0 || version <= current {
		return nil
	}

	// A new cluster has no previous binary to return to.
	if isNew := r.isFounder.Load() && current == 1; !isNew {
		if r.awaitsFinalize(ids) {
			return nil
		}
		// The pings may reveal that a node has just restarted with auto_upgrade off.
		if err := r.confirmSupport(ctx, ids, version); err != nil || r.awaitsFinalize(ids) {
			return err
		}
	}
	r.log.Info("upgrading the cluster version", "version", version)
	return r.cluster.propose(ctx, state.SetClusterVersion(version))
}

// Finalize raises the cluster version to that of this binary. It is not forwarded, because the leader may still be older.
func (s *Service) Finalize(ctx context.Context) (api.Finalized, error) {
	current, err := replica.Read(ctx, s.attached.Replica, replica.Linearizable, (*state.View).ClusterVersion)
	out := api.Finalized{Previous: current, Version: s.deps.Version}
	if err != nil || current == out.Version {
		return out, err
	}

	ids, _ := s.upgradeCandidates(s.roster.list(s.roster.refresh()))
	if err := s.confirmSupport(ctx, ids, out.Version); err != nil {
		return out, err
	}
	return out, s.cluster.proposeAs(ctx, callerOf(ctx), state.SetClusterVersion(out.Version))
}

// pendingVersion returns the version that waits for Finalize, or 0.
func (s *Service) pendingVersion(snap *table.Snapshot) uint32 {
	if ids, version := s.upgradeCandidates(s.roster.list(snap)); version > snap.ClusterVersion && s.awaitsFinalize(ids) {
		return version
	}
	return 0
}

// upgradeCandidates returns all members but absent read replicas, and the newest version that they all support.
func (s *Service) upgradeCandidates(members []table.Member) (ids []string, version uint32) {
	version = s.deps.Version
	for _, m := range members {
		if !s.health.isAbsentReplica(m.ID) {
			ids, version = append(ids, m.ID), min(version, m.Version) // 0 for a member that has not been seen yet
		}
	}
	return ids, version
}

// awaitsFinalize reports whether auto_upgrade is off here, or on any of the nodes as of its last report.
func (s *Service) awaitsFinalize(ids []string) bool {
	return !s.cfg.AutoUpgrade || slices.ContainsFunc(ids, func(id string) bool {
		report := s.health.get(id).report
		return report != nil && report.ManualUpgrade
	})
}

// confirmSupport asks the nodes whether they support version. The member table is not enough, because a node may
// have been stopped to return to the previous binary.
func (s *Service) confirmSupport(ctx context.Context, ids []string, version uint32) error {
	for _, id := range ids {
		if id == s.nodeID {
			continue
		}
		down := errs.New(errs.FailedPrecond, "cluster version %d needs node %s, which is not responding; start it or remove it", version, id)
		if !s.health.alive(id) {
			return down
		}
		report, err := s.pinger.ping(ctx, id)
		if err != nil {
			return down.Wrap(err)
		}
		if report.Version < version {
			return errs.New(errs.VersionTooOld, "node %s supports cluster version %d, but not %d; upgrade it first", id, report.Version, version)
		}
	}
	return nil
}
