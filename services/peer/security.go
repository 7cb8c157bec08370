package peer

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// The identity in a node's hello is trusted only if there is no certificate: in an insecure cluster, and
// while a cluster is being secured.

// withCertIdentity replaces the identity that h claims with the one in the peer's certificate, if there is one.
func withCertIdentity(h handshake.Hello, certPeer *trust.Peer) handshake.Hello {
	if certPeer == nil {
		return h
	}
	h.ClusterID = certPeer.Cluster
	h.NodeID = certPeer.Name
	h.Joined = certPeer.Joined
	h.Incarnation, _ = table.ParseIncarnation(certPeer.Incarnation) // zero on error, which is rejected later
	h.Key = certPeer.Key
	h.Number = certPeer.Number
	return h
}

// handshakeCheck returns checkPeer with the identity in the peer's certificate applied. certPeer is nil
// on a plaintext connection.
func (s *Service) handshakeCheck(certPeer *trust.Peer) handshake.CheckFunc {
	return func(kind handshake.Kind, h handshake.Hello) handshake.Verdict {
		return s.checkPeer(kind, withCertIdentity(h, certPeer))
	}
}

// confirmMembers brings the local member table up to date with a linearizable read. An attacker with a
// stolen data directory can issue a certificate for a supposedly new member, so an unknown member must be
// confirmed. It returns false if the read fails; the caller then accepts the new member, which may be the
// only node to catch up from.
func (s *Service) confirmMembers() bool {
	if s.attached.Replica == nil || !s.formation.formed.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(s.tasks.ctx, min(s.cfg.CallTimeout, time.Second))
	defer cancel()
	_, err := replica.Read(ctx, s.attached.Replica, replica.Linearizable, (*state.View).Index)
	return err == nil
}

// certNumbers tracks the highest certificate number seen for each node key. A node increments its number
// at each start, so a lower number reveals a stale copy of its data directory.
type certNumbers struct {
	mu   sync.Mutex
	seen map[pki.Pin]certNumber
}

type certNumber struct {
	number uint64
	since  time.Time
}

// oldCertGrace is how long an earlier certificate is still accepted, for connections that were in flight.
const oldCertGrace = time.Minute

// observe records the certificate number of h. It returns false if the number has decreased and
// oldCertGrace has passed.
func (n *certNumbers) observe(h handshake.Hello, now time.Time) bool {
	if h.Key.IsZero() || h.Number == 0 {
		return true
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	highest := n.seen[h.Key]
	if h.Number > highest.number {
		if n.seen == nil {
			n.seen = map[pki.Pin]certNumber{}
		}
		n.seen[h.Key] = certNumber{h.Number, now}
		return true
	}
	return h.Number == highest.number || now.Sub(highest.since) < oldCertGrace
}

// unidentifiedConns holds the connections that have not yet proved to be from nodes, oldest first. They
// have their own limit, beyond which the oldest is closed. A node identifies itself within milliseconds,
// so idle connections cannot lock it out.
type unidentifiedConns struct {
	limit int

	mu      sync.Mutex
	waiting list.List // elements are net.Conn
}

// add tracks c until release is called. evicted is true if the oldest connection was closed to make space.
func (u *unidentifiedConns) add(c net.Conn) (release func(), evicted bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	elem := u.waiting.PushBack(c)
	if evicted = u.waiting.Len() > u.limit; evicted {
		_ = u.waiting.Remove(u.waiting.Front()).(net.Conn).Close()
	}
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.waiting.Remove(elem) // a no-op after eviction
	}, evicted
}

// logTLSRejection counts and logs a connection that presented no certificate of this cluster. The client
// is told nothing, so only the log has the reason.
func (s *Service) logTLSRejection(c net.Conn, err error) {
	if s.tasks.ctx.Err() != nil {
		return
	}
	s.metrics.countRejection("certificate")
	from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	if s.logLimit.allow("stranger " + from) {
		s.log.Warn("rejected a connection to the node-to-node port: it presented no node certificate of this cluster",
			"from", c.RemoteAddr().String(), "reason", err)
	}
}

// syncTrust applies the replicated trust configuration, fetches missing cluster keys and renews this
// node's certificate. Failures are retried on the next tick of pingLoop.
func (s *Service) syncTrust() {
	snap := s.roster.current()
	if len(snap.Trust.Authorities) == 0 || s.roster.isRemoved() {
		return
	}

	err := s.trust.Follow(snap.ClusterID, snap.Trust)
	if errors.Is(err, seal.ErrNoKey) || (err == nil && !s.trust.HasKeys(snap.Trust)) {
		err = s.fetchKeys()
	}
	if err == nil {
		err = s.trust.Renew()
	}
	if err != nil && s.tasks.ctx.Err() == nil && s.logLimit.allow("trust "+err.Error()) {
		s.log.Warn("this node does not have the cluster's latest certificates and keys yet; retrying", "error", err)
	}
	if s.trust.Trust().Phase >= table.Dialling {
		s.closePlainConns()
	}
}

// keysRequest asks another node for the cluster keys.
type keysRequest struct {
	// Request is a certificate request for the caller's key. The response is encrypted to that key,
	// because a cluster that is being secured still has plaintext connections.
	Request []byte `json:"request"`
}

type keysResponse struct {
	Sealed []byte `json:"sealed"`
}

// fetchKeys asks the other nodes, except read replicas, in turn for the cluster keys, and then applies the trust configuration.
func (s *Service) fetchKeys() error {
	request, err := s.trust.Request()
	if err != nil {
		return err
	}
	err = errs.New(errs.Unavailable, "no other node has the cluster key yet")
	for _, id := range slices.DeleteFunc(s.roster.others(), s.roster.isReplica) {
		resp, cerr := callJSON[keysRequest, keysResponse](s.tasks.ctx, s.cluster, id, methodKeys, keysRequest{request})
		if cerr == nil {
			cerr = s.trust.TakeKeys(resp.Sealed)
		}
		if snap := s.roster.current(); cerr == nil && s.trust.HasKeys(snap.Trust) {
			return s.trust.Follow(snap.ClusterID, snap.Trust)
		}
		err = cmp.Or(cerr, err)
	}
	return err
}

// handleKeys returns the cluster keys, to members only. They are encrypted to the caller's key, which
// must match the member table if that has one.
func (s *Service) handleKeys(ctx context.Context, req keysRequest) (keysResponse, error) {
	nodeID := auth.FromContext(ctx).Name
	m, ok := s.roster.refresh().Members[nodeID]
	if !ok {
		return keysResponse{}, errs.New(errs.Forbidden, "node %s is not in the cluster", nodeID)
	}
	sealed, err := s.trust.GiveKeys(req.Request, m.Key)
	return keysResponse{sealed}, err
}

// plainConnections returns the number of plaintext connections with other nodes.
func (s *Service) plainConnections() int {
	return s.conns.count(isPlain) + s.links.countPlain()
}

func isPlain(r connInfo) bool { return r.Key.IsZero() && r.kind != handshake.Guest }

// closePlainConns closes plaintext connections, so that they are redialled with TLS. Calls in progress
// finish on the old connections, and Raft retransmits what a closed stream loses. The nodes close their
// Raft streams in turn; the leader goes last, when the other nodes have already closed theirs.
func (s *Service) closePlainConns() {
	s.links.closePlain()

	tlsOnly := s.trust.Trust().Phase == table.Secure
	shouldClose := func(r connInfo) bool { return isPlain(r) && (tlsOnly || r.kind == handshake.Raft) }
	if s.conns.count(shouldClose) == 0 {
		return
	}
	order := s.roster.current().Order
	turn := max(slices.Index(order, s.nodeID), 0)
	if leader, _ := s.attached.Replica.Leader(); leader == s.nodeID {
		turn = len(order)
	}
	if sleep.On(s.tasks.ctx, s.clock, time.Duration(turn)*100*time.Millisecond) {
		s.conns.closeIf(shouldClose)
	}
}
