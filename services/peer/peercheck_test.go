package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
)

func life(n byte) table.Incarnation { return table.Incarnation{n} }

// established is what a member of a three-node cluster knows at revision 100.
func established() *peerChecker {
	snap := tableWith(map[string]table.Member{
		"n1": {ID: "n1", Incarnation: life(1), State: table.Voter},
		"n2": {ID: "n2", Incarnation: life(2), State: table.Voter},
		"n3": {ID: "n3", State: table.Voter}, // not seen yet
	})
	snap.ClusterID, snap.Revision, snap.ClusterVersion = "c1", 100, 1
	return &peerChecker{
		self:   handshake.Hello{NodeID: "n1", Incarnation: life(1), ClusterID: "c1", Address: "10.0.0.1:9311", Peers: "n1,n2,n3"},
		table:  snap,
		pinned: func(string) (table.Incarnation, bool) { return table.Incarnation{}, false },
		static: map[string]string{"n2": "n2:9311", "n3": "n3:9311"},
	}
}

func tableWith(m map[string]table.Member) *table.Snapshot { return &table.Snapshot{Members: m} }

// fresh is what a node of the first start knows.
func fresh() *peerChecker {
	k := established()
	k.table = &table.Snapshot{}
	k.self.ClusterID = ""
	return k
}

func from(id string, n byte) handshake.Hello {
	return handshake.Hello{
		Protocol: 1, NodeID: id, Incarnation: life(n), ClusterID: "c1", Version: clusterversion.Floor, Target: "n1", Peers: "n1,n2,n3", Address: "10.0.0.9:9311",
	}
}

// stamped is like established, with a stamp of n2's data directory in the table.
func stamped(s table.Stamp) *peerChecker {
	k := established()
	m := k.table.Members["n2"]
	m.Stamp = s
	k.table.Members["n2"] = m
	return k
}

func stamps(present, before table.Stamp) func(*handshake.Hello) {
	return func(h *handshake.Hello) { h.Stamps = table.Stamps{Current: present, Previous: before} }
}

func TestPeerChecker(t *testing.T) {
	pin := func(k *peerChecker, id string, n byte) *peerChecker {
		k.pinned = func(asked string) (table.Incarnation, bool) { return life(n), asked == id }
		return k
	}
	for _, tc := range []struct {
		name   string
		k      *peerChecker
		kind   handshake.Kind
		hello  func(*handshake.Hello)
		from   handshake.Hello
		reason handshake.Reason
		code   errs.Code
		text   string
	}{
		{name: "member", from: from("n2", 2)},
		{name: "member that has not stored the cluster id yet", from: from("n2", 2), hello: func(h *handshake.Hello) { h.ClusterID = "" }},
		{name: "listed member seen for the first time", from: from("n3", 3), hello: func(h *handshake.Hello) { h.ClusterID = "" }},
		{
			name: "empty disk under an old id", from: from("n2", 9), hello: func(h *handshake.Hello) { h.ClusterID = "" },
			reason: handshake.IncarnationMismatch, code: errs.IdentityRefused, text: "run `nekoq cluster remove n2` on a live node and let this one rejoin (`nekoq cluster invite n2`)",
		},
		{
			name: "empty disk, as a guest", kind: handshake.Guest, from: from("n2", 9),
			reason: handshake.IncarnationMismatch, code: errs.IdentityRefused, text: "could vote twice",
		},
		{name: "a newer life than this node has seen", from: from("n2", 9), hello: func(h *handshake.Hello) { h.Joined = 101 }},
		{
			name: "empty disk of a node met before the table had it", k: pin(established(), "n3", 3), from: from("n3", 9),
			reason: handshake.IncarnationMismatch, code: errs.IdentityRefused, text: "incarnation 03000000000000000000000000000000",
		},
		{
			name: "other cluster", from: from("n2", 2), hello: func(h *handshake.Hello) { h.ClusterID = "c2" },
			reason: handshake.ClusterMismatch, code: errs.IdentityRefused, text: "belongs to cluster c2, but node n1 to cluster c1",
		},
		{
			name: "unknown node", from: from("n7", 7),
			reason: handshake.NotMember, code: errs.IdentityRefused, text: "join it with an empty data directory",
		},
		{name: "unknown node that asks to join", kind: handshake.Guest, from: from("n7", 7), hello: func(h *handshake.Hello) { h.ClusterID = "" }},
		{name: "member that joined after what this node has seen", from: from("n7", 7), hello: func(h *handshake.Hello) { h.Joined = 101 }},
		{
			name: "unknown node with an old joined revision", from: from("n7", 7), hello: func(h *handshake.Hello) { h.Joined = 99 },
			reason: handshake.NotMember, code: errs.IdentityRefused, text: "node n7 is not a member of cluster c1",
		},
		{
			name: "wrong address", from: from("n2", 2), hello: func(h *handshake.Hello) { h.Target = "n3" },
			reason: handshake.WrongNode, code: errs.IdentityRefused, text: "this is node n1 at 10.0.0.1:9311, not n3",
		},
		{
			name: "itself", from: from("n1", 1),
			reason: handshake.WrongNode, code: errs.IdentityRefused, text: "connected to itself",
		},
		{
			name: "two nodes under one id", from: from("n1", 5),
			reason: handshake.IncarnationMismatch, code: errs.IdentityRefused, text: "give each a unique node.id",
		},
		{
			name: "old protocol", from: from("n2", 2), hello: func(h *handshake.Hello) { h.Protocol = 0 },
			reason: handshake.TooOld, code: errs.VersionTooOld, text: "needs at least 1; upgrade it",
		},
		{
			name: "too old for the cluster version", from: from("n2", 2), hello: func(h *handshake.Hello) { h.Version = 0 },
			reason: handshake.TooOld, code: errs.VersionTooOld, text: "supports cluster version 0, but the cluster is already at version 1",
		},
		{
			name: "below the floor", from: from("n2", 2), hello: func(h *handshake.Hello) { h.Version = clusterversion.Floor - 1 },
			reason: handshake.BelowFloor, code: errs.VersionTooOld, text: "node n2 supports only cluster version",
		},
		{
			name: "no id", from: from("", 2),
			reason: handshake.Other, code: errs.ProtocolViolation, text: "invalid node ID",
		},
		{
			name: "no incarnation", from: from("n2", 0),
			reason: handshake.Other, code: errs.ProtocolViolation, text: "incarnation",
		},
		{name: "restarted, the table knows it", k: stamped(1<<32 | 5), from: from("n2", 2), hello: stamps(2<<32|7, 1<<32|5)},
		{name: "restarted, the crash came before the table knew", k: stamped(1<<32 | 5), from: from("n2", 2), hello: stamps(3<<32|1, 2<<32|7)},
		{name: "renewed, the table knows it", k: stamped(2<<32 | 7), from: from("n2", 2), hello: stamps(2<<32|7, 1<<32|5)},
		{name: "no stamp in the table yet", k: stamped(0), from: from("n2", 2), hello: stamps(1<<32|5, 0)},
		{
			name: "older folder", k: stamped(3<<32 | 1), from: from("n2", 2), hello: stamps(2<<32|7, 1<<32|5),
			reason: handshake.StaleDataDir, code: errs.IdentityRefused, text: "run `nekoq cluster remove n2` on a live node",
		},
		{
			name: "older folder that has been started", k: stamped(2<<32 | 7), from: from("n2", 2), hello: stamps(2<<32|8, 1<<32|5),
			reason: handshake.StaleDataDir, code: errs.IdentityRefused, text: "an older copy",
		},
		{
			name: "older folder that went on by itself", k: stamped(2<<32 | 7), from: from("n2", 2), hello: stamps(3<<32|1, 2<<32|8),
			reason: handshake.StaleDataDir, code: errs.IdentityRefused, text: "an older copy",
		},
		{name: "first start", k: fresh(), from: from("n2", 2), hello: func(h *handshake.Hello) { h.ClusterID = "" }},
		{
			name: "first start with another list", k: fresh(), from: from("n2", 2),
			hello:  func(h *handshake.Hello) { h.ClusterID, h.Peers = "", "n1,n2" },
			reason: handshake.PeersDiffer, code: errs.IdentityRefused, text: "lists n1,n2, but that of node n1 lists n1,n2,n3",
		},
		{
			name: "first start, not on the list", k: fresh(), from: from("n7", 7), hello: func(h *handshake.Hello) { h.ClusterID, h.Peers = "", "" },
			reason: handshake.NotMember, code: errs.IdentityRefused, text: "is about to start",
		},
		{name: "first start, the others are ahead", k: fresh(), from: from("n2", 2)},
		{
			name: "first start, another life of a node that was met", k: pin(fresh(), "n2", 2), from: from("n2", 9),
			hello:  func(h *handshake.Hello) { h.ClusterID = "" },
			reason: handshake.IncarnationMismatch, code: errs.IdentityRefused, text: "its data directory was lost",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			k, h, kind := tc.k, tc.from, tc.kind
			if k == nil {
				k = established()
			}
			if tc.hello != nil {
				tc.hello(&h)
			}
			if kind == 0 {
				kind = handshake.Raft
			}
			v := k.check(kind, h)
			require.Equal(t, tc.reason, v.Reason, v.Message)
			require.Equal(t, tc.code, v.Code)
			require.Contains(t, v.Message, tc.text)
		})
	}
}

func TestJoinedNodeBeforeItsFirstEntryKnowsItsCluster(t *testing.T) {
	k := fresh()
	k.static = nil
	k.self.ClusterID, k.self.Peers = "c1", ""
	require.True(t, k.check(handshake.Raft, from("n2", 2)).OK(), "the leader of the cluster that took it in")
	h := from("n2", 2)
	h.ClusterID = "c2"
	require.Equal(t, handshake.ClusterMismatch, k.check(handshake.Raft, h).Reason)
	h.ClusterID = ""
	require.Equal(t, handshake.NotMember, k.check(handshake.Raft, h).Reason)
}

func TestJoiningNodeRespondsBusy(t *testing.T) {
	k := fresh()
	k.static, k.self.Peers, k.joining = nil, "", true
	v := k.check(handshake.Raft, from("n2", 2))
	require.Equal(t, handshake.Busy, v.Reason)
	require.Equal(t, errs.Unavailable, v.Code)
	require.True(t, k.check(handshake.Guest, from("n2", 2)).OK(), "the leader looks whether it can reach the node")
}
