package peer

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/record"
)

// forwardJoin serves a new node's request to join an insecure cluster. Any member can receive the
// request, and forwards it to the leader.
func (s *Service) forwardJoin(ctx context.Context, req joinRequest) (joinResponse, error) {
	if s.attached.Replica == nil || !s.formation.formed.Load() {
		return joinResponse{}, errs.New(errs.Unavailable, "node %s is not part of a cluster yet", s.nodeID)
	}
	if err := s.checkJoinToken(req.Token); err != nil {
		return joinResponse{}, err
	}
	out, _, err := onLeader(ctx, s.cluster, methodJoin, req, s.joinAsLeader)
	return out, err
}

// checkJoinToken compares token with cluster.join_token, if that is set. Both the contacted member and
// the leader check it.
func (s *Service) checkJoinToken(token string) error {
	if s.cfg.JoinToken == "" || subtle.ConstantTimeCompare([]byte(token), []byte(s.cfg.JoinToken)) == 1 {
		return nil
	}
	return errs.New(errs.Unauthenticated, "wrong join token; set cluster.join_token to the same value as on the existing nodes")
}

// joinAsLeader adds a node to the member table. The reconciler then adds it to Raft.
func (s *Service) joinAsLeader(ctx context.Context, req joinRequest) (joinResponse, error) {
	var out joinResponse
	if err := s.cluster.checkLeader(); err != nil {
		return out, err
	}
	if err := s.checkJoinToken(req.Token); err != nil {
		return out, err
	}

	inc, err := table.ParseIncarnation(req.Incarnation)
	if err != nil {
		return out, err
	}
	if err := checkAddress("cluster.advertise", req.Address, false /* listen */); err != nil {
		return out, err
	}

	m := table.Member{
		ID: req.ID, Incarnation: inc, Address: req.Address, HTTP: req.HTTP, Native: req.Native,
		Version: req.Version, Software: req.Software, State: table.Joining,
	}
	if existing, ok := s.roster.refresh().Members[m.ID]; !ok || existing.Incarnation == inc {
		// Dial the node first: an unreachable member would cost the quorum a vote.
		c, h, err := s.dialAddress(ctx, m.Address, m.ID, handshake.Guest)
		if err != nil {
			return out, errs.New(errs.FailedPrecond, "the leader %s cannot reach node %s at its cluster.advertise address %s: %v",
				s.nodeID, m.ID, m.Address, err).Wrap(err)
		}
		c.Close()
		s.roster.learnAddress(h.NodeID, h.Address)
		s.health.recordHello(h)
	}

	cmd := table.Join(m)
	if req.Replica {
		cmd = table.JoinReplica(m)
	}
	joined, err := s.proposeJoin(ctx, cmd, m)
	if err != nil {
		return out, err
	}

	s.admin.wakeReconciler()
	snap := s.roster.refresh()
	return joinResponse{ClusterID: snap.ClusterID, Joined: joined, Members: knownMembers(snap), Replica: s.roster.isReplica(m.ID)}, nil
}

// serveJoin serves a new node that sends a join token.
func (s *Service) serveJoin(c net.Conn) {
	defer c.Close()
	// The leader may have to be found first, which takes an election at worst.
	timeout := s.cfg.HandshakeTimeout + 4*s.cfg.CallTimeout
	ctx, cancel := context.WithTimeout(s.tasks.ctx, timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()

	err := trust.Serve(c, func(req *trust.Ask) (*trust.Grant, error) {
		_ = c.SetDeadline(time.Now().Add(timeout))
		return s.admitByToken(ctx, req)
	})
	if err != nil && s.logLimit.allow("join "+err.Error()) {
		s.log.Warn("a node could not join", "from", c.RemoteAddr().String(), "error", err)
	}
}

// admitByToken forwards the request of a node with a join token to the leader.
func (s *Service) admitByToken(ctx context.Context, req *trust.Ask) (*trust.Grant, error) {
	if s.attached.Replica == nil || !s.formation.formed.Load() {
		return nil, errs.New(errs.Unavailable, "node %s is not part of a cluster yet", s.nodeID)
	}
	out, _, err := onLeader(ctx, s.cluster, methodAdmit, *req, s.admitAsLeader)
	if err != nil {
		return nil, err
	}
	return &out, nil
}

// admitAsLeader redeems an invitation, adds the node to the member table, and returns what the node needs to start.
func (s *Service) admitAsLeader(ctx context.Context, req trust.Ask) (out trust.Grant, err error) {
	snap, err := s.cluster.linearizableMembers(ctx)
	if err != nil {
		return out, err
	}
	if snap.Trust.Phase != table.Secure {
		return out, errs.New(errs.Unavailable, "the cluster is still being secured and admits no nodes until that is complete")
	}

	// Check the token before proposing, so that unauthenticated input never reaches the Raft log.
	var id [8]byte
	copy(id[:], req.Invitation)
	invitation := snap.Invitations[id]
	m, err := req.Member(invitation.Node)
	if err != nil {
		return out, err
	}
	secret := pki.Pin(sha256.Sum256(req.Secret))
	if err := invitation.Check(secret, m.Key, s.time.Now().UnixNano()); err != nil {
		return out, err
	}
	if err := checkAddress("cluster.advertise", req.Address, false /* listen */); err != nil {
		return out, err
	}

	if out.Joined, err = s.proposeJoin(ctx, table.Admit(id, secret, m), m); err != nil {
		return out, err
	}

	s.admin.wakeReconciler()
	snap = s.roster.refresh()
	out.ClusterID = snap.ClusterID
	out.Node = m.ID
	out.Trust = record.Encode(&snap.Trust)
	out.Keys = s.trust.KeyLines()
	out.Members = knownMembers(snap)
	out.Replica = invitation.Replica
	out.Settings = s.deps.JoinSettings
	s.log.Info("a node was admitted to the cluster", "node", m.ID, "address", m.Address)
	return out, nil
}

// proposeJoin proposes cmd, which adds m, and returns the revision at which m joined. It adds the remedy
// to an error caused by an incarnation mismatch.
func (s *Service) proposeJoin(ctx context.Context, cmd command.Command, m table.Member) (uint64, error) {
	cmd.Actor = "peer:" + m.ID
	res, err := s.attached.Replica.Propose(ctx, cmd)
	if err == nil {
		return table.DecodeJoined(res.Data)
	}

	existing, ok := s.roster.current().Members[m.ID]
	if errs.Has(err, errs.IdentityRefused) && ok && existing.Incarnation != m.Incarnation {
		checker := s.newPeerChecker()
		v := checker.rejectIncarnation(handshake.Hello{NodeID: m.ID, Incarnation: m.Incarnation}, existing.Incarnation)
		return 0, errs.New(v.Code, "%s", v.Message).Wrap(err)
	}
	return 0, err
}

// knownMembers describes the members to a node that has just joined.
func knownMembers(snap *table.Snapshot) (out []trust.Known) {
	for _, id := range snap.Order {
		m := snap.Members[id]
		out = append(out, trust.Known{ID: m.ID, Incarnation: m.Incarnation.String(), Address: m.Address})
	}
	return out
}
