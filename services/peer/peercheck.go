package peer

import (
	"cmp"
	"fmt"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
)

// peerChecker decides whether to accept another node in a handshake. It relies on this node's identity
// and the replicated member table or, until that is filled, on cluster.peers and earlier handshakes.
type peerChecker struct {
	self  handshake.Hello
	table *table.Snapshot
	// pinned returns the incarnation with which a peer was accepted before.
	pinned func(id string) (table.Incarnation, bool)
	// static holds the addresses of cluster.peers, by ID.
	static map[string]string
	// joining is set while this node waits for admission to a cluster whose ID it does not know yet.
	joining bool
	// upToDate is set if a linearizable read has just confirmed the table, so a node that is missing from
	// it is not a member.
	upToDate bool
}

// isMember reports whether the member table has this incarnation of the node.
func (c *peerChecker) isMember(h handshake.Hello) bool {
	m, ok := c.table.Members[h.NodeID]
	return ok && (m.Incarnation == h.Incarnation || m.Incarnation.IsZero())
}

func reject(reason handshake.Reason, code errs.Code, format string, args ...any) handshake.Verdict {
	return handshake.Reject(reason, errs.New(code, format, args...))
}

// check decides whether to accept the node that sent h. It has no side effects.
//
// A node is rejected if its hello contradicts what this node knows. An unknown node is rejected too,
// unless it joined after the last revision that this node has seen: a lagging node must not cut off a
// newer member, which may be the only one that it can catch up from.
func (c *peerChecker) check(kind handshake.Kind, h handshake.Hello) handshake.Verdict {
	if v := c.checkHello(h); !v.OK() {
		return v
	}

	cluster := c.clusterID()
	if cluster != "" && h.ClusterID != "" && h.ClusterID != cluster {
		return reject(handshake.ClusterMismatch, errs.IdentityRefused,
			"node %s belongs to cluster %s, but node %s to cluster %s: one of them has the wrong peers or an old data directory",
			h.NodeID, h.ClusterID, c.self.NodeID, cluster)
	}
	if rev, removed := c.table.Removed(h.NodeID, h.Incarnation); removed {
		return reject(handshake.Removed, errs.IdentityRefused,
			"node %s (incarnation %s) was removed from cluster %s at revision %d; it can rejoin with an empty data directory (`nekoq cluster invite`)",
			h.NodeID, h.Incarnation, cluster, rev)
	}

	if m := c.table.Members[h.NodeID]; m.Incarnation == h.Incarnation && !m.Key.IsZero() && !h.Key.IsZero() && m.Key != h.Key {
		return reject(handshake.IncarnationMismatch, errs.IdentityRefused,
			"node %[1]s presented a certificate for a key that the cluster does not know: its secrets directory was replaced. Restore it, or run `nekoq cluster remove %[1]s` on a live node and rejoin with an empty data directory",
			h.NodeID)
	}
	if m := c.table.Members[h.NodeID]; m.Incarnation == h.Incarnation && h.Stamps.IsStale(m.Stamp) {
		return handshake.Reject(handshake.StaleDataDir, staleDataDirError(h.NodeID))
	}

	joinedLater := cluster != "" && h.ClusterID == cluster && h.Joined > c.table.Revision && !c.upToDate
	known, isKnown := c.expectedIncarnation(h.NodeID)
	if c.joining && cluster == "" && kind != handshake.Guest {
		return reject(handshake.Busy, errs.Unavailable, "node %s has not finished joining", c.self.NodeID)
	}

	switch {
	case isKnown && known != h.Incarnation && !joinedLater:
		return c.rejectIncarnation(h, known)
	case isKnown, joinedLater, kind == handshake.Guest:
		return c.checkPeerLists(h)
	}

	if _, member := c.table.Members[h.NodeID]; member {
		return c.checkPeerLists(h) // an initial node that has not been seen yet
	}
	if c.table.ClusterID == "" && (c.static[h.NodeID] != "" || (cluster != "" && h.ClusterID == cluster)) {
		return c.checkPeerLists(h)
	}
	return c.rejectNonMember(h)
}

// checkHello runs the checks that do not depend on membership: versions, a valid and distinct ID, and the
// intended target.
func (c *peerChecker) checkHello(h handshake.Hello) handshake.Verdict {
	switch {
	case h.Protocol < handshake.MinProtocol:
		return reject(handshake.TooOld, errs.VersionTooOld,
			"node %q uses version %d of the node-to-node protocol, but node %s needs at least %d; upgrade it",
			h.NodeID, h.Protocol, c.self.NodeID, handshake.MinProtocol)
	case table.CheckID("node_id", h.NodeID) != nil || h.Incarnation.IsZero():
		return reject(handshake.Other, errs.ProtocolViolation, "the peer sent an invalid node ID or incarnation (%q)", h.NodeID)
	case h.NodeID == c.self.NodeID && h.Incarnation == c.self.Incarnation:
		return reject(handshake.WrongNode, errs.IdentityRefused,
			"node %s connected to itself: an address in cluster.peers, cluster.join or another node's cluster.advertise points back to it", h.NodeID)
	case h.NodeID == c.self.NodeID:
		return reject(handshake.IncarnationMismatch, errs.IdentityRefused,
			"two nodes use the ID %s (incarnations %s and %s); give each a unique node.id", h.NodeID, h.Incarnation, c.self.Incarnation)
	case h.Target != "" && h.Target != c.self.NodeID:
		return reject(handshake.WrongNode, errs.IdentityRefused,
			"this is node %s at %s, not %s: the address of %s in cluster.peers or its cluster.advertise is wrong",
			c.self.NodeID, c.self.Address, h.Target, h.Target)
	case h.Version < c.table.ClusterVersion:
		return reject(handshake.TooOld, errs.VersionTooOld,
			"node %s supports cluster version %d, but the cluster is already at version %d; upgrade the node",
			h.NodeID, h.Version, c.table.ClusterVersion)
	case h.Version < clusterversion.Floor:
		return reject(handshake.BelowFloor, errs.VersionTooOld,
			"node %s supports only cluster version %d, and node %s needs at least %d: %s",
			h.NodeID, h.Version, c.self.NodeID, clusterversion.Floor, clusterversion.UpgradeAdvice())
	}
	return handshake.Verdict{}
}

// clusterID returns the cluster ID. It prefers the table, because the identity file may not be updated yet.
func (c *peerChecker) clusterID() string {
	return cmp.Or(c.table.ClusterID, c.self.ClusterID)
}

// expectedIncarnation returns the incarnation that node id must have, if it is known.
func (c *peerChecker) expectedIncarnation(id string) (table.Incarnation, bool) {
	if m, ok := c.table.Members[id]; ok && !m.Incarnation.IsZero() {
		return m.Incarnation, true
	}
	if _, ok := c.table.Members[id]; !ok && c.table.ClusterID != "" {
		return table.Incarnation{}, false // not a member, so earlier handshakes are irrelevant
	}
	return c.pinned(id)
}

// checkPeerLists requires two nodes that are about to bootstrap to have the same cluster.peers. Otherwise
// they would form two clusters.
func (c *peerChecker) checkPeerLists(h handshake.Hello) handshake.Verdict {
	forming := c.clusterID() == "" && h.ClusterID == ""
	if forming && c.self.Peers != h.Peers && c.self.Peers != "" && h.Peers != "" {
		return reject(handshake.PeersDiffer, errs.IdentityRefused,
			"cluster.peers of node %s lists %s, but that of node %s lists %s: the list must be the same on all nodes at the first start",
			h.NodeID, h.Peers, c.self.NodeID, c.self.Peers)
	}
	return handshake.Verdict{}
}

func (c *peerChecker) rejectIncarnation(h handshake.Hello, known table.Incarnation) handshake.Verdict {
	return reject(handshake.IncarnationMismatch, errs.IdentityRefused,
		"the cluster knows node %[1]s by incarnation %[2]s, but this one has incarnation %[3]s: its data directory was lost or replaced, or two nodes use the ID %[1]s. "+
			"An empty node with an old ID could vote twice, so it is rejected. Restore the data directory, or run `nekoq cluster remove %[1]s` on a live node and let this one rejoin (`nekoq cluster invite %[1]s`)",
		h.NodeID, known, h.Incarnation)
}

func (c *peerChecker) rejectNonMember(h handshake.Hello) handshake.Verdict {
	where := "cluster " + c.clusterID()
	if c.clusterID() == "" {
		where = fmt.Sprintf("the cluster that node %s is about to start", c.self.NodeID)
	}
	return reject(handshake.NotMember, errs.IdentityRefused,
		"node %s is not a member of %s; join it with an empty data directory (`nekoq cluster invite`)", h.NodeID, where)
}
