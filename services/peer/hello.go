package peer

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/identity"
)

// hello returns this node's handshake message. target is the ID of the node being dialled, if known.
func (s *Service) hello(target string) handshake.Hello {
	id := s.identity.Get()
	cluster := cmp.Or(s.roster.current().ClusterID, id.ClusterID)
	return handshake.Hello{
		Protocol: handshake.Protocol, ClusterID: cluster, NodeID: s.nodeID, Incarnation: s.identity.Incarnation(),
		Address: s.Address(), HTTP: s.deps.HTTP, Native: s.deps.Native, Version: s.deps.Version, Software: s.deps.Software,
		Joined: id.Joined, Stamps: id.Stamps, Formed: s.formation.formed.Load(), Peers: peerIDs(s.roster.peers), Target: target,
		Key: s.trust.Key(),
	}
}

func peerIDs(peers []Peer) string {
	ids := make([]string, len(peers))
	for i, p := range peers {
		ids[i] = p.ID
	}
	slices.Sort(ids)
	return strings.Join(ids, ",")
}

// checkPeer decides whether to accept another node, based on the latest local state. A certificate for an
// unknown member is checked again after confirmMembers.
func (s *Service) checkPeer(kind handshake.Kind, h handshake.Hello) handshake.Verdict {
	checker := s.newPeerChecker()
	v := checker.check(kind, h)
	if v.OK() && !h.Key.IsZero() && checker.table.ClusterID != "" && !checker.isMember(h) && s.confirmMembers() {
		checker = s.newPeerChecker()
		checker.upToDate = true
		v = checker.check(kind, h)
	}
	switch {
	case !v.OK():
	case s.roster.isRemoved() && kind != handshake.Guest: // no fault of the caller, which will soon learn of the removal
		return reject(handshake.Busy, errs.IdentityRefused, "node %s was itself removed from the cluster", s.nodeID)
	case kind == handshake.Guest && s.trust.Secured():
		return reject(handshake.Other, errs.IdentityRefused,
			"this cluster requires a join token: run `nekoq cluster invite` on an existing node, then `nekoq cluster join` on the new node")
	case !s.certNumbers.observe(h, s.clock.Now()):
		return handshake.Reject(handshake.StaleDataDir, staleDataDirError(h.NodeID))
	}
	return v
}

func (s *Service) newPeerChecker() *peerChecker {
	return &peerChecker{
		self:    s.hello(""),
		table:   s.roster.refresh(),
		pinned:  s.identity.Pinned,
		static:  s.roster.staticPeers,
		joining: len(s.cfg.Join) > 0 && !s.trust.Secured() && !s.formation.formed.Load(),
	}
}

// recordPeer records an accepted node's address for dialling. Until the member table has the node's
// incarnation, it also pins that in the identity file, which is synced before any message of the node is
// processed.
func (s *Service) recordPeer(kind handshake.Kind, h handshake.Hello) error {
	if kind == handshake.Guest {
		return nil
	}
	s.roster.learnAddress(h.NodeID, h.Address)
	s.health.recordHello(h)
	if kind != handshake.Raft && !s.formation.formed.Load() && !h.Formed {
		return nil // no votes were cast yet, so its data directory may still be replaced
	}

	snap := s.roster.current()
	if m, ok := snap.Members[h.NodeID]; ok && !m.Incarnation.IsZero() {
		return nil
	}

	var conflict bool
	err := s.identity.Update(func(i *identity.Identity) {
		stored, ok := i.Peers[h.NodeID]
		if ok && stored != h.Incarnation.String() && h.Joined <= snap.Revision {
			conflict = true // another incarnation connected concurrently
			return
		}
		i.Peers[h.NodeID] = h.Incarnation.String()
	})
	if err == nil && conflict {
		return errs.New(errs.IdentityRefused, "node %s connected with two incarnations at the same time", h.NodeID)
	}
	return err
}

// handleRejection counts and logs a rejected handshake. If this node is the rejected side, it also
// records the reason for Ready, and acts on a removal or a stale data directory.
func (s *Service) handleRejection(r *handshake.RejectedError) {
	v := r.Verdict
	s.metrics.countRejection(reasonLabel(v.Reason))
	key := reasonLabel(v.Reason) + " " + r.Peer.NodeID

	if v.Reason == handshake.Busy {
		s.log.Debug("a node is not ready for connections yet", "node", r.Peer.NodeID, "reason", v.Message)
		return
	}

	if !r.ByPeer {
		if v.Reason == handshake.BelowFloor { // this node is the one that cannot serve
			s.health.update(r.Peer.NodeID, func(n *peerHealth) { n.rejection = &v })
		}
		if s.logLimit.allow("we " + key) {
			s.log.Warn("rejected a connection with a node", "node", r.Peer.NodeID, "address", r.Peer.Address, "reason", v.Message)
		}
		return
	}

	s.health.update(r.Peer.NodeID, func(n *peerHealth) { n.rejection = &v })
	if s.logLimit.allow("they " + key) {
		s.log.Error("another node rejected this node", "node", r.Peer.NodeID, "address", r.Peer.Address, "reason", v.Message)
	}

	switch v.Reason {
	case handshake.Removed:
		s.markRemoved(v.Message)
	case handshake.StaleDataDir:
		s.handleStaleDataDir(r)
	case handshake.TooOld:
		if s.roster.selfIsReplica.Load() { // the upgrade went on without it
			s.fail(errs.New(v.Code, "%s", v.Message))
		}
	}
}

var reasonLabels = map[handshake.Reason]string{
	handshake.Removed:             "removed",
	handshake.IncarnationMismatch: "incarnation",
	handshake.ClusterMismatch:     "cluster_id",
	handshake.TooOld:              "version",
	handshake.BelowFloor:          "version",
	handshake.NotMember:           "not_a_member",
	handshake.WrongNode:           "wrong_node",
	handshake.PeersDiffer:         "peers_differ",
	handshake.StaleDataDir:        "older_folder",
	handshake.Busy:                "busy",
}

// reasonLabel returns the metric label of a rejection reason.
func reasonLabel(r handshake.Reason) string { return cmp.Or(reasonLabels[r], "other") }
