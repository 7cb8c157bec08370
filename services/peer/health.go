package peer

import (
	"fmt"
	"math"
	"sync"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
)

// peerHealth holds this node's own observations of another node.
type peerHealth struct {
	hello        *handshake.Hello
	report       *api.Report
	reportedAt   time.Time
	machineClock clustertime.Offset // of report.Now
	clusterTime  clustertime.Offset // of report.ClusterTime
	rejection    *handshake.Verdict // set while the node rejects our connections, or is too old for them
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
	h.update(m.NodeID, func(n *peerHealth) {
		n.hello = &m
		n.rejection = nil
	})
}

func (h *health) get(id string) (out peerHealth) {
	h.update(id, func(n *peerHealth) { out = *n })
	return out
}

// rejectionMessage returns the reason for which this node cannot connect to another one, or "". Of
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

// firstStartGrace is how long an operator may take from `nekoq cluster join` to `nekoq serve` before
// the other nodes warn.
const firstStartGrace = 5 * time.Minute

// awaitsFirstStart reports whether an unreachable node has never run and is still within firstStartGrace.
func (h *health) awaitsFirstStart(id string) bool {
	now := h.clock.Now()
	n := h.get(id)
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

func (h *health) recordReport(id string, r api.Report, roundTrip time.Duration) {
	h.update(id, func(n *peerHealth) {
		n.report = &r
		n.reportedAt = h.clock.Now()
		n.rejection = nil
		n.machineClock = h.time.Measure(r.Now, roundTrip)
		n.clusterTime = h.time.Measure(r.ClusterTime, roundTrip)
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

// isAbsentReplica reports whether id is a read replica from which this node has not heard for replicaGrace.
func (h *health) isAbsentReplica(id string) bool {
	since := h.get(id).downSince
	return h.roster.isReplica(id) && !since.IsZero() && h.clock.Now().Sub(since) > replicaGrace
}

// unreachableReason explains why a node does not respond.
func (h *health) unreachableReason(m table.Member, n api.Node) string {
	if v := h.get(m.ID).rejection; v != nil {
		return v.Message
	}
	if n.LastSeen == nil {
		return fmt.Sprintf("node %s has not been seen since this node started", m.ID)
	}
	return fmt.Sprintf("node %s is not responding", m.ID)
}
