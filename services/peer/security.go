package peer

import (
	"container/list"
	"context"
	"errors"
	"net"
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
	"nekoq/services/wire"
)

// What a node says of itself counts only where no certificate says it: in an insecure cluster, and
// while one is being secured.

// certified puts what the certificate of the peer says in the place of its own words.
func certified(h handshake.Hello, who *trust.Peer) handshake.Hello {
	if who == nil {
		return h
	}
	h.ClusterID, h.NodeID, h.Joined = who.Cluster, who.Name, who.Joined
	h.Incarnation, _ = table.ParseIncarnation(who.Incarnation) // the zero one is refused
	h.Key, h.Number = who.Key, who.Number
	return h
}

// judgeAs is judge for who has shown a certificate; nil is nobody.
func (s *Service) judgeAs(who *trust.Peer) handshake.Judge {
	return func(kind handshake.Kind, h handshake.Hello) handshake.Verdict {
		return s.judge(kind, certified(h, who))
	}
}

// confirmMembers brings the member table up to date. Who has stolen a node's folder can make certificates
// for a member that this node has not heard of yet, so the cluster is asked. It gives false where nobody
// answers: the new member may be the only one to catch up from.
func (s *Service) confirmMembers() bool {
	if s.at.Replica == nil || !s.formed.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, min(s.cfg.CallTimeout, time.Second))
	defer cancel()
	view, _, err := s.at.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return false
	}
	view.Release()
	return true
}

// numbers are the highest ones of certificates that each key was seen with. A node raises its number
// at each start, so one that comes with a lower number has an older copy of its folder.
type numbers struct {
	mu   sync.Mutex
	seen map[pki.Pin]numberSeen
}

type numberSeen struct {
	number uint64
	since  time.Time
}

// inFlight is how long a connection with the certificate before may still be on its way.
const inFlight = time.Minute

// note returns false for a number that went back.
func (n *numbers) note(h handshake.Hello, now time.Time) bool {
	if h.Key.IsZero() || h.Number == 0 {
		return true
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	have := n.seen[h.Key]
	if h.Number > have.number {
		if n.seen == nil {
			n.seen = map[pki.Pin]numberSeen{}
		}
		n.seen[h.Key] = numberSeen{h.Number, now}
		return true
	}
	return h.Number == have.number || now.Sub(have.since) < inFlight
}

// strangers are callers that have not shown yet that they are nodes, in the order in which they came.
// They have places of their own. When those are full, the one that came first is closed: a node shows
// itself within milliseconds, so callers who say nothing keep none out.
type strangers struct {
	most int

	mu      sync.Mutex
	waiting list.List // of net.Conn
}

// enter gives c a place until leave is called. crowded tells that another caller lost its own.
func (w *strangers) enter(c net.Conn) (leave func(), crowded bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	place := w.waiting.PushBack(c)
	if crowded = w.waiting.Len() > w.most; crowded {
		_ = w.waiting.Remove(w.waiting.Front()).(net.Conn).Close()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiting.Remove(place) // nothing, if it lost its place
	}, crowded
}

// refusedStranger notes who could not show a certificate of the cluster. The wire tells strangers
// nothing, so the reason stands here.
func (s *Service) refusedStranger(c net.Conn, err error) {
	if s.ctx.Err() != nil {
		return
	}
	s.metrics.refused("certificate")
	from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	if s.health.shouldLog("stranger "+from, s.clock.Now()) {
		s.log.Warn("rejected a connection to the node-to-node port: it presented no node certificate of this cluster", "from", c.RemoteAddr().String(), "reason", err)
	}
}

// serveJoin answers a new node that shows a join token.
func (s *Service) serveJoin(c net.Conn) {
	defer c.Close()
	// The leader may have to be found first, which takes an election at worst.
	limit := s.cfg.HandshakeTimeout + 4*s.cfg.CallTimeout
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()

	err := trust.Serve(c, func(a *trust.Ask) (*trust.Grant, error) {
		_ = c.SetDeadline(time.Now().Add(limit))
		return s.admitByToken(ctx, a)
	})
	if err != nil && s.health.shouldLog("join "+err.Error(), s.clock.Now()) {
		s.log.Warn("a node could not join", "from", c.RemoteAddr().String(), "error", err)
	}
}

// retire closes a connection when the calls on it have ended.
func (s *Service) retire(c *wire.Conn) {
	late := s.clock.Now().Add(s.cfg.CallTimeout)
	for c.Pending() > 0 && s.clock.Now().Before(late) && sleep.On(s.ctx, s.clock, s.cfg.RedialMin) {
	}
	c.Close()
}

// knock tells the members that this new node is there now, so that they don't wait out the pause after
// they have not reached it.
func (s *Service) knock() {
	for _, address := range s.cfg.Join {
		if c, _, err := s.dialAddress(s.forming, address, "", handshake.Calls); err == nil {
			c.Close()
		}
	}
}

// keepTrust takes over what the cluster has decided about certificates and keys, and renews this node's
// own. What fails is tried again with the next tick.
func (s *Service) keepTrust() {
	snap := s.members()
	if len(snap.Trust.Authorities) == 0 || s.removed.Load() != nil {
		return
	}

	err := s.trust.Follow(snap.ClusterID, snap.Trust)
	if errors.Is(err, seal.ErrNoKey) || err == nil && !s.trust.HasKeys(snap.Trust) {
		err = s.fetchKeys()
	}
	if err == nil {
		err = s.trust.Renew()
	}
	if err != nil && s.ctx.Err() == nil && s.health.shouldLog("trust "+err.Error(), s.clock.Now()) {
		s.log.Warn("this node does not have the cluster's latest certificates and keys yet; retrying", "error", err)
	}
	if s.trust.Trust().Phase >= table.Dialling {
		s.leavePlain()
	}
}

// keysRequest asks another node for the cluster keys.
type keysRequest struct {
	// Request is a certificate request of the node that asks. The answer is sealed for its key, since a
	// cluster that is being secured has connections without TLS.
	Request []byte `json:"request"`
}

type keysAnswer struct {
	Sealed []byte `json:"sealed"`
}

func (s *Service) fetchKeys() error {
	request, err := s.trust.Request()
	if err != nil {
		return err
	}
	err = errs.New(errs.Unavailable, "no other node has the cluster key yet")
	for _, id := range s.others() {
		got, cerr := ask[keysRequest, keysAnswer](s.ctx, s, id, methodKeys, keysRequest{request})
		if cerr == nil {
			cerr = s.trust.TakeKeys(got.Sealed)
		}
		if snap := s.members(); cerr == nil && s.trust.HasKeys(snap.Trust) {
			return s.trust.Follow(snap.ClusterID, snap.Trust)
		}
		if cerr != nil {
			err = cerr
		}
	}
	return err
}

// giveKeys gives them to members alone, each for the key that the cluster knows of it.
func (s *Service) giveKeys(ctx context.Context, r keysRequest) (keysAnswer, error) {
	who := auth.FromContext(ctx).Name
	m, ok := s.refresh().Members[who]
	if !ok {
		return keysAnswer{}, errs.New(errs.Forbidden, "node %s is not in the cluster", who)
	}
	sealed, err := s.trust.GiveKeys(r.Request, m.Key)
	return keysAnswer{sealed}, err
}

// plainConnections counts those without TLS to other nodes.
func (s *Service) plainConnections() int {
	n := s.conns.count(isPlain)
	for _, ls := range []*links{&s.links, &s.bulk} {
		n += len(ls.plain())
	}
	return n
}

func isPlain(r remote) bool { return r.Key.IsZero() && r.kind != handshake.Guest }

// plain are the links whose connection has no TLS.
func (ls *links) plain() (out []*link) {
	ls.mu.RLock()
	defer ls.mu.RUnlock()
	for _, l := range ls.m {
		if l.conn.Load() != nil && l.plain.Load() {
			out = append(out, l)
		}
	}
	return out
}

// leavePlain gives up the connections without TLS, so that they are made anew. Calls under way end on
// the old ones. Raft repeats what was lost with a stream; the nodes do this one after the other, the
// leader last, since those of the others are gone by then.
func (s *Service) leavePlain() {
	for _, ls := range []*links{&s.links, &s.bulk} {
		for _, l := range ls.plain() {
			if old := l.conn.Swap(nil); old != nil && !s.goes(func() { s.retire(old) }) {
				old.Close()
			}
		}
	}

	final := s.trust.Trust().Phase == table.Secure
	raft := func(r remote) bool { return isPlain(r) && (final || r.kind == handshake.Raft) }
	if s.conns.count(raft) == 0 {
		return
	}
	turn := 0
	if leader, _ := s.at.Replica.Leader(); leader == s.nodeID {
		turn = len(s.members().Order)
	} else {
		for i, id := range s.members().Order {
			if id == s.nodeID {
				turn = i
			}
		}
	}
	if sleep.On(s.ctx, s.clock, time.Duration(turn)*100*time.Millisecond) {
		s.conns.cut(raft)
	}
}
