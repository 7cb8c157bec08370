package peer

import (
	"time"

	"nekoq/services/errs"
	"nekoq/services/peer/trust"
)

// A read replica is a non-voter of Raft that only Promote makes a voter. Its role is set at its admission.

// replicaGrace is how long a rotation or an upgrade waits for a read replica that is down.
const replicaGrace = 5 * time.Minute

// IsReplica reports whether a member is a read replica. This node knows its own role before it has the log.
func (s *Service) IsReplica(id string) bool {
	return s.roster.isReplica(id)
}

// stopIfRotationMissed stops a read replica if dialErr shows that it shares no CA with the voter id any more.
// It cannot learn the new CA from nodes that it cannot authenticate.
func (s *Service) stopIfRotationMissed(id string, dialErr error) {
	isReplicaBehind := s.roster.selfIsReplica.Load() && s.IsBehind()
	if !isReplicaBehind || s.roster.isReplica(id) || !trust.IsUntrusted(dialErr) {
		return
	}
	s.fail(errs.New(errs.IdentityRefused,
		"read replica %[1]s was down while the cluster's CA was rotated. "+
			"Run `nekoq cluster remove %[1]s` on a live node, and rejoin with an empty data directory (`nekoq cluster invite --replica %[1]s`)",
		s.nodeID).Wrap(dialErr))
}
