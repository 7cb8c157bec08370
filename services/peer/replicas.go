package peer

import (
	"context"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/trust"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// A read replica is a non-voter of Raft that only Promote makes a voter. Its role is set at its admission.

// replicaGrace is how long a rotation or an upgrade waits for a read replica that is down.
const replicaGrace = 5 * time.Minute

// IsReplica reports whether a member is a read replica. This node knows its own role before it has the log.
func (s *Service) IsReplica(id string) bool {
	return s.roster.isReplica(id)
}

// isReplica implements Service.IsReplica.
func (r *roster) isReplica(id string) bool {
	if id == r.nodeID {
		return r.selfIsReplica.Load()
	}
	return r.current().Members[id].State.IsReplica()
}

// IsBehind reports whether this node is a read replica that has not caught up since it started, or lags by more than dead_after.
func (s *Service) IsBehind() bool { return s.roster.selfIsReplica.Load() && !s.caughtUp.Load() }

// monitorLag runs while this node is a read replica. It measures the lag with reads, because the commit
// index that the leader sends never exceeds the entries that came with it.
func (s *Service) monitorLag() {
	for s.roster.selfIsReplica.Load() {
		ctx, cancel := context.WithTimeout(s.formation.ctx, s.cfg.DeadAfter)
		_, err := replica.Read(ctx, s.attached.Replica, replica.Recent, (*state.View).Index)
		cancel()

		s.caughtUp.Store(err == nil)
		if !sleep.On(s.formation.ctx, s.clock, s.cfg.PingInterval) {
			return
		}
	}
}

// checkReplicaSetting rejects cluster.replica unless this node has joined as a read replica, or is about to.
// A promoted node may keep the setting, since the quorum may depend on its next start.
func (f *formation) checkReplicaSetting() error {
	id := f.identity.Get()
	asksToJoin := id.Phase == identity.New && !f.attached.Raft.HasState() && len(f.cfg.Join) > 0 && !f.trust.Secured()
	if !f.cfg.Replica || id.JoinedAsReplica || asksToJoin {
		return nil
	}
	return errs.New(errs.InvalidArgument,
		"cluster.replica: node %[1]s entered its cluster as a voter, and cannot become a read replica. Remove the setting, "+
			"or run `nekoq cluster remove %[1]s` and rejoin with an empty data directory (`nekoq cluster invite --replica`)", f.nodeID)
}

// CheckReplicasSupported returns version_too_old until all nodes support read replicas. It must precede a request
// to the leader, because an older leader would ignore the role and admit a voter.
func CheckReplicasSupported(ctx context.Context, r replica.Viewer) error {
	version, err := replica.Read(ctx, r, replica.Linearizable, (*state.View).ClusterVersion)
	if err == nil && version < clusterversion.ReadReplicas {
		return errReplicasTooNew(version)
	}
	return err
}

func errReplicasTooNew(version uint32) error {
	return state.ErrVersionTooOld("read replicas", clusterversion.ReadReplicas, version)
}

// isAbsentReplica reports whether id is a read replica from which this node has not heard for replicaGrace.
func (h *health) isAbsentReplica(id string) bool {
	since := h.get(id).downSince
	return h.roster.isReplica(id) && !since.IsZero() && h.clock.Now().Sub(since) > replicaGrace
}

// stopIfRotationMissed stops a read replica if dialErr shows that it shares no CA with the voter id any more.
// It cannot learn the new CA from nodes that it cannot authenticate.
func (s *Service) stopIfRotationMissed(id string, dialErr error) {
	if !s.IsBehind() || s.roster.isReplica(id) || !trust.IsUntrusted(dialErr) {
		return
	}
	s.fail(errs.New(errs.IdentityRefused,
		"read replica %[1]s was down while the cluster's CA was rotated. "+
			"Run `nekoq cluster remove %[1]s` on a live node, and rejoin with an empty data directory (`nekoq cluster invite --replica %[1]s`)",
		s.nodeID).Wrap(dialErr))
}
