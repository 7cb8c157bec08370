package peer

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/handshake"
)

// peerHealth holds this node's own observations of another node.
type peerHealth struct {
	hello        *handshake.Hello
	report       *api.Report
	reportedAt   time.Time
	machineClock clustertime.Offset // of report.Now
	clusterTime  clustertime.Offset // of report.ClusterTime
	rejection    *handshake.Verdict // set while the node rejects our connections
	alive        bool               // as of the last ping, for logging changes
	aliveKnown   bool               // alive has been set
	pinging      bool
	downSince    time.Time // of the first ping that found it down; zero while it is alive
	awaitedSince time.Time // when the wait for the node's first start began
}

// health is the failure detector. It keeps what this node has observed of each node, and judges which are alive.
type health struct {
	env
	roster   *roster
	lastSeen func(id string) (time.Time, bool)

	mu    sync.Mutex
	nodes map[string]*peerHealth
}

// update calls f with the entry of node id, creating it if necessary. f runs under h.mu.
func (h *health) update(id string, f func(*peerHealth)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nodes == nil {
		h.nodes = map[string]*peerHealth{}
	}
	n := h.nodes[id]
	if n == nil {
		n = &peerHealth{}
		h.nodes[id] = n
	}
	f(n)
}

func (h *health) recordHello(m handshake.Hello) {
	h.update(m.NodeID, func(n *peerHealth) { n.hello, n.rejection = &m, nil })
}

func (h *health) get(id string) (out peerHealth) {
	h.update(id, func(n *peerHealth) { out = *n })
	return out
}

// rejectionMessage returns the reason for which another node currently rejects this one, or "". Of
// several, it returns the first in sort order.
func (h *health) rejectionMessage() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	best := ""
	for _, n := range h.nodes {
		if n.rejection != nil && (best == "" || n.rejection.Message < best) {
			best = n.rejection.Message
		}
	}
	return best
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

// markRemoved records that this node was removed, and closes its connections to all nodes.
func (s *Service) markRemoved(reason string) {
	if s.roster.removedReason.CompareAndSwap(nil, &reason) {
		s.log.Error("this node was removed from the cluster and has stopped serving", "reason", reason)
		if s.deps.OnRemoved != nil {
			s.deps.OnRemoved()
		}

		// Nodes that were removed together may be a majority of their last known configuration. They must
		// not continue as a cluster of their own.
		s.conns.closeIf(func(connInfo) bool { return true })
		s.routes.closeIf(func(connInfo) bool { return true })
		s.links.retain(func(string) bool { return false })
	}
}

var reasonLabels = map[handshake.Reason]string{
	handshake.Removed:             "removed",
	handshake.IncarnationMismatch: "incarnation",
	handshake.ClusterMismatch:     "cluster_id",
	handshake.TooOld:              "version",
	handshake.NotMember:           "not_a_member",
	handshake.WrongNode:           "wrong_node",
	handshake.PeersDiffer:         "peers_differ",
	handshake.StaleDataDir:        "older_folder",
	handshake.Busy:                "busy",
}

// reasonLabel returns the metric label of a rejection reason.
func reasonLabel(r handshake.Reason) string { return cmp.Or(reasonLabels[r], "other") }

// Others returns the IDs of the nodes that this node monitors: the other members or, until the cluster is
// formed, the configured and discovered nodes.
func (s *Service) Others() []string {
	return s.roster.others()
}

// others implements Service.Others.
func (r *roster) others() []string {
	if r.isRemoved() {
		return nil
	}

	snap := r.current()
	out := slices.DeleteFunc(slices.Clone(snap.Order), func(id string) bool { return id == r.nodeID })

	if snap.ClusterID == "" {
		out = slices.AppendSeq(out, maps.Keys(r.staticPeers))
		for id := range r.learnedAddrs.Range { // from a join response or a handshake
			if _, ok := r.staticPeers[id.(string)]; !ok {
				out = append(out, id.(string))
			}
		}
	}
	return out
}

// pingLoop periodically refreshes the member table and the certificates, and pings the other nodes.
func (s *Service) pingLoop() {
	t := s.clock.NewTicker(s.cfg.PingInterval)
	defer t.Stop()
	for {
		s.roster.refreshIfChanged()
		s.syncTrust()
		if !s.pinger.pingAll() {
			return
		}
		if !wake.Wait(s.tasks.ctx, t.C()) {
			return
		}
	}
}

// pinger fetches the reports of other nodes, and passes them to the failure detector and the clocks.
type pinger struct {
	env
	tasks     *taskGroup
	roster    *roster
	cluster   *clusterClient
	health    *health
	clocks    *clockSync
	ownReport func() api.Report
}

// pingAll starts a ping of every other node whose previous one has ended. It returns false if this node is stopping.
func (p *pinger) pingAll() bool {
	if len(p.roster.others()) == 0 { // otherwise each ping does it
		p.clocks.compare()
	}

	for _, id := range p.roster.others() {
		var inFlight bool
		p.health.update(id, func(n *peerHealth) {
			inFlight = n.pinging
			n.pinging = true
		})
		if inFlight {
			continue
		}
		if !p.tasks.spawn(func() { p.pingOnce(id) }) {
			return false
		}
	}
	return true
}

// pingOnce pings a node and logs a change of its liveness.
func (p *pinger) pingOnce(id string) {
	ctx, cancel := context.WithTimeout(p.tasks.ctx, max(p.cfg.PingInterval, p.cfg.DialTimeout))
	defer cancel()
	_, err := p.ping(ctx, id)
	alive := p.health.alive(id)
	p.health.update(id, func(n *peerHealth) {
		n.downSince = cmp.Or(n.downSince, p.clock.Now())
		if alive {
			n.downSince = time.Time{}
		}
	})
	if !alive && p.health.awaitsFirstStart(id) {
		p.health.update(id, func(n *peerHealth) { n.pinging = false })
		return
	}

	var wasAlive, known bool
	p.health.update(id, func(n *peerHealth) {
		n.pinging = false
		wasAlive, known = n.alive, n.aliveKnown
		n.alive, n.aliveKnown = alive, true
	})
	rejection, _ := asRejection(err)
	switch {
	case alive && !wasAlive && known:
		p.log.Info("a node is reachable again", "node", id)
	case rejection != nil: // logged by handleRejection
	case !alive && (wasAlive || !known) && p.tasks.ctx.Err() == nil:
		p.log.Warn("a node is not responding", "node", id, "error", err)
	}
}

// firstStartGrace is how long an operator may take from `nekoq cluster join` to `nekoq serve` before
// the other nodes warn.
const firstStartGrace = 5 * time.Minute

// awaitsFirstStart reports whether an unreachable node has never run and is still within firstStartGrace.
func (h *health) awaitsFirstStart(id string) bool {
	now, n := h.clock.Now(), h.get(id)
	if n.aliveKnown {
		return false
	}
	if !n.awaitedSince.IsZero() {
		return now.Sub(n.awaitedSince) < firstStartGrace
	}

	// A node writes its stamp to the member table when it first runs.
	if m, member := h.roster.current().Members[id]; !member || m.Stamp != 0 {
		return false
	}
	h.update(id, func(n *peerHealth) { n.awaitedSince = now })
	h.log.Info("waiting for a new node to start", "node", id)
	return true
}

// ping fetches and records a node's report, and compares the clocks again.
func (p *pinger) ping(ctx context.Context, id string) (api.Report, error) {
	sentAt := p.clock.Now()
	r, err := callJSON[api.Done, api.Report](ctx, p.cluster, id, methodPing, api.Done{})
	if err == nil {
		p.health.recordReport(id, r, p.clock.Now().Sub(sentAt))
	}
	p.clocks.compare()
	return r, err
}

func (h *health) recordReport(id string, r api.Report, roundTrip time.Duration) {
	r.Now = cmp.Or(r.Now, h.time.Now()) // older versions do not send their time
	h.update(id, func(n *peerHealth) {
		n.report, n.reportedAt, n.rejection = &r, h.clock.Now(), nil
		n.machineClock, n.clusterTime = h.time.Measure(r.Now, roundTrip), h.time.Measure(r.ClusterTime, roundTrip)
	})
}

// NeverHeard is the result of Silence for a node from which no node has heard.
const NeverHeard = time.Duration(math.MaxInt64)

// Silence returns the time since this node, or any node that it can reach, last heard from node id. Thus
// a node is not considered dead merely because this node cannot reach it.
func (s *Service) Silence(id string) time.Duration {
	return s.health.silence(id)
}

// silence implements Service.Silence.
func (h *health) silence(id string) time.Duration {
	now := h.clock.Now()
	shortest := NeverHeard
	if at, ok := h.lastSeen(id); ok {
		shortest = now.Sub(at)
	}
	for _, other := range h.roster.others() {
		n := h.get(other)
		if n.report == nil || now.Sub(n.reportedAt) > h.cfg.DeadAfter {
			continue
		}
		if ms, ok := n.report.Silence[id]; ok {
			shortest = min(shortest, time.Duration(ms)*time.Millisecond+now.Sub(n.reportedAt))
		}
	}
	return max(shortest, 0)
}

// silences returns the milliseconds since this node itself last heard from each other node.
func (h *health) silences() map[string]int64 {
	out := map[string]int64{}
	for _, id := range h.roster.others() {
		if at, ok := h.lastSeen(id); ok {
			out[id] = max(h.clock.Now().Sub(at).Milliseconds(), 0)
		}
	}
	return out
}

// alive reports whether node id was heard from within dead_after. This node is always alive.
func (h *health) alive(id string) bool {
	at, ok := h.lastSeen(id)
	return ok && h.clock.Now().Sub(at).Abs() < h.cfg.DeadAfter
}

// countAlive returns how many other nodes are alive.
func (h *health) countAlive() int {
	n := 0
	for _, id := range h.roster.others() {
		if h.alive(id) {
			n++
		}
	}
	return n
}

// lastSeen returns when a node last responded or connected, and false if it never has.
func (p *linkPool) lastSeen(id string) (time.Time, bool) {
	if id == p.nodeID {
		return p.clock.Now(), true
	}
	ns := p.calls.get(id).lastHeard.Load()
	return time.Unix(0, ns), ns != 0
}
