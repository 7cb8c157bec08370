package etcd

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/etcd/internal/table"
)

// clusterMember is a member as etcd clients see it. node is nil if the member was added with MemberAdd
// and has not joined. added is nil if the node joined without MemberAdd.
type clusterMember struct {
	id    uint64
	node  *peerapi.Member
	added *table.AddedMember
}

// mergeMembers matches the cluster's nodes with the rows that MemberAdd stored, and returns the members
// sorted by ID. A node's member ID is the first of these that exists:
//   - the ID of the row that records the node's join;
//   - the ID of an unstarted row that was added at the node's address before it joined;
//   - a hash of its node ID.
//
// The remaining unstarted rows become members without a node. A row whose node has left is omitted.
func mergeMembers(nodes []peerapi.Member, rows []table.AddedMember) []clusterMember {
	out := make([]clusterMember, len(nodes))
	for i := range nodes {
		out[i] = clusterMember{id: hashID(nodes[i].ID), node: &nodes[i]}
	}

	// Match the rows that record which node joined.
	for i := range rows {
		if e := &rows[i]; e.Started() {
			if n := slices.IndexFunc(out, func(m clusterMember) bool { return m.node.ID == e.Node && m.node.Joined == e.Joined }); n >= 0 {
				out[n].id = e.ID
				out[n].added = e
			}
		}
	}

	// Match the other rows by address: a node may have joined without that being recorded yet.
	for i := range rows {
		e := &rows[i]
		if e.Started() {
			continue
		}
		first := -1 // the earliest node to join at one of the row's addresses
		for n, m := range out {
			isUnmatchedNode := m.node != nil && m.added == nil
			if !isUnmatchedNode || m.node.Joined <= e.Revision || !e.HasAddress(canonicalAddress(m.node.Address)) {
				continue
			}
			if first < 0 || m.node.Joined < out[first].node.Joined {
				first = n
			}
		}
		if first < 0 {
			out = append(out, clusterMember{id: e.ID, added: e})
		} else {
			out[first].id = e.ID
			out[first].added = e
		}
	}

	slices.SortFunc(out, func(a, b clusterMember) int { return cmp.Compare(a.id, b.id) })
	return out
}

// rosterInView returns the member rows in v.
func rosterInView(v *state.View) *table.Roster { return v.Frozen(table.IndexName).(*table.Roster) }

// localRoster returns the member rows that this node has applied. They may be stale.
func (s *Door) localRoster() *table.Roster {
	return s.deps.Replica.Current(table.IndexName).(*table.Roster)
}

// linearizableRoster returns the member rows, including every change that completed before the call.
func (s *Door) linearizableRoster(ctx context.Context) (*table.Roster, error) {
	roster, err := replica.Read(ctx, s.deps.Replica, replica.Linearizable, rosterInView)
	return roster, grpcError(ctx, err)
}

// clusterMembers merges roster with this node's list of nodes. That list is read after the roster, so it
// is at least as recent.
func (s *Door) clusterMembers(roster *table.Roster) []clusterMember {
	return mergeMembers(s.deps.Cluster.Members(), roster.AddedMembers())
}

// cachedMemberID is this node's member ID, and the roster from which it was computed.
type cachedMemberID struct {
	roster *table.Roster
	id     uint64
}

// localMemberID returns this node's member ID. Every response header needs it, so it is cached until the
// roster changes. If there are added members and this node is not among the nodes, the cache is not
// updated: a joining node computes its ID again, and a removed node keeps its last ID.
func (s *Door) localMemberID() uint64 {
	roster := s.localRoster()
	cached := s.memberIDCache.Load()
	if cached != nil && cached.roster == roster {
		return cached.id
	}
	nodeID := s.deps.Replica.NodeID()
	id, known := findMemberID(s.clusterMembers(roster), nodeID)
	if known || len(roster.AddedMembers()) == 0 {
		s.memberIDCache.Store(&cachedMemberID{roster, id})
	} else if cached != nil {
		return cached.id
	}
	return id
}

// memberID returns the etcd member ID of a node.
func (s *Door) memberID(node string) uint64 {
	if node == s.deps.Replica.NodeID() {
		return s.localMemberID()
	}
	n, _ := findMemberID(s.clusterMembers(s.localRoster()), node)
	return n
}

func findMemberID(list []clusterMember, node string) (id uint64, known bool) {
	for _, member := range list {
		if member.node != nil && member.node.ID == node {
			return member.id, true
		}
	}
	return hashID(node), false
}

// findMember returns the member with the given ID. It tries the local state first, and then a linearizable read.
func (s *Door) findMember(ctx context.Context, id uint64) (clusterMember, error) {
	hasID := func(member clusterMember) bool { return member.id == id }
	list := s.clusterMembers(s.localRoster())
	i := slices.IndexFunc(list, hasID)

	// The member may just have been added through another node.
	if i < 0 {
		roster, err := s.linearizableRoster(ctx)
		if err != nil {
			return clusterMember{}, err
		}
		list = s.clusterMembers(roster)
		i = slices.IndexFunc(list, hasID)
	}
	if i < 0 {
		return clusterMember{}, rpctypes.ErrGRPCMemberNotFound
	}
	return list[i], nil
}

func (s *Door) memberToProto(member clusterMember, roster *table.Roster) *pb.Member {
	if member.node == nil {
		return &pb.Member{ID: member.id, PeerURLs: member.added.URLs, IsLearner: member.added.Learner}
	}

	n := member.node
	m := &pb.Member{ID: member.id, Name: n.ID, ClientURLs: roster.ClientURLs(n.ID), IsLearner: slices.Contains(learnerRoles, n.Role)}
	if n.Address != "" {
		m.PeerURLs = []string{peerScheme + n.Address}
	}
	if n.ID == s.deps.Replica.NodeID() && len(m.ClientURLs) == 0 {
		if u := s.clientURL(); u != "" {
			m.ClientURLs = []string{u}
		}
	}
	if len(m.PeerURLs) == 0 { // LocalSwitch has no peer address, but etcdctl prints one
		m.PeerURLs = m.ClientURLs
	}
	return m
}

// learnerRoles are the roles of the members that etcd's clients see as learners.
var learnerRoles = []string{peerapi.RoleJoining, peerapi.RoleReplica}

const peerScheme = "http://"

// newMemberID returns an ID that no member in list has. Like etcd, it hashes the peer URLs and the time.
func newMemberID(urls []string, now time.Time, list []clusterMember) uint64 {
	for seed := now.UnixNano(); ; seed++ {
		n := hashID("member/" + strings.Join(urls, ",") + "/" + strconv.FormatInt(seed, 10))
		if !slices.ContainsFunc(list, func(member clusterMember) bool { return member.id == n }) {
			return n
		}
	}
}

// hasAddress reports whether a member other than exceptID, started or not, has the address of one of the URLs.
func hasAddress(list []clusterMember, urls []string, exceptID uint64) bool {
	return slices.ContainsFunc(list, func(member clusterMember) bool {
		return member.id != exceptID && slices.ContainsFunc(urls, func(u string) bool {
			if member.node != nil {
				return canonicalAddress(member.node.Address) == table.AddressOf(u)
			}
			return member.added.HasAddress(table.AddressOf(u))
		})
	})
}

// normalizePeerURLs returns peer URLs in their stored form: canonical, sorted and without duplicate
// addresses. It rejects URLs that etcd rejects, with the same error, and addresses that no node can have.
func normalizePeerURLs(in []string) ([]string, error) {
	var out []string
	for _, s := range in {
		u, err := url.Parse(strings.TrimSpace(s))
		if err != nil {
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		switch u.Scheme {
		case "http", "https":
			if _, _, err := net.SplitHostPort(u.Host); err != nil || u.Path != "" {
				return nil, rpctypes.ErrGRPCMemberBadURLs
			}
		case "unix", "unixs":
			return nil, status.Errorf(codes.InvalidArgument,
				"etcdserver: member.peer_urls: %q is a local socket; specify the node's cluster.advertise as http://HOST:PORT", shorten(s))
		default:
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}

		address := canonicalAddress(u.Host)
		full := u.Scheme + "://" + address
		if len(full) > table.MaxURLBytes {
			return nil, status.Errorf(codes.InvalidArgument, "etcdserver: member.peer_urls: %q… has %d bytes; the maximum is %d",
				shorten(full), len(full), table.MaxURLBytes)
		}
		if !slices.ContainsFunc(out, func(o string) bool { return table.AddressOf(o) == address }) {
			out = append(out, full)
		}
	}

	switch {
	case len(out) == 0:
		return nil, rpctypes.ErrGRPCMemberBadURLs
	case len(out) > table.MaxURLs:
		return nil, status.Errorf(codes.InvalidArgument, "etcdserver: member.peer_urls: %d addresses; the maximum is %d", len(out), table.MaxURLs)
	}
	slices.Sort(out)
	return out, nil
}

func shorten(s string) string { return s[:min(len(s), 100)] }

// canonicalAddress normalizes a host:port address for comparison.
func canonicalAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	if ip := net.ParseIP(host); ip != nil {
		host = ip.String()
	}
	return net.JoinHostPort(strings.ToLower(host), port)
}
