package etcd

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/internal/leader"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/command"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/warehouse/etcd/internal/table"
)

// MemberList implements etcd's Cluster. A member that has not announced its etcd listener has no client
// URLs, like an unstarted member in etcd.
func (s *Door) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if err := s.requireLeader(ctx, nil); err != nil {
		return nil, err
	}
	acc := access{}
	if !s.cfg.OpenMemberList {
		var err error
		if acc, err = s.resolveAccess(ctx, r.Linearizable); err == nil {
			err = acc.requireUser()
		}
		if err != nil {
			return nil, err
		}
	}
	if err := s.authorize(ctx, acc.user, etcdPermission(auth.Read, "members")); err != nil {
		return nil, err
	}

	members, h, err := s.membersAndHeader(ctx, r.Linearizable)
	if err != nil {
		return nil, err
	}
	return &pb.MemberListResponse{Header: h, Members: members}, nil
}

// MemberAdd reserves a member ID for a node that will join at one of the given peer URLs. It does not
// change the quorum: the node is then started with cluster.join, catches up and becomes a voter
// automatically.
func (s *Door) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := normalizePeerURLs(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	if _, err := s.requireRoot(ctx, "member"); err != nil {
		return nil, err
	}
	if s.deps.Alone {
		return nil, status.Error(codes.FailedPrecondition,
			"etcdserver: a LocalSwitch is a single node without peers and cannot add members; set mode = \"cluster\" to run a cluster")
	}

	roster, err := s.linearizableRoster(ctx)
	if err != nil {
		return nil, err
	}
	list := s.clusterMembers(roster)
	switch {
	case hasAddress(list, urls, 0):
		return nil, rpctypes.ErrGRPCPeerURLExist
	case len(list) >= table.MaxAddedMembers:
		return nil, errTooManyMembers
	}

	e := table.AddedMember{ID: newMemberID(urls, s.clock.Now(), list), URLs: urls, Learner: r.IsLearner}
	if err := s.proposeAsRoot(ctx, "member", table.KindMemberAdd, &e); err != nil {
		return nil, err
	}
	if err := s.undoAddIfAddressTaken(ctx, &e); err != nil {
		return nil, err
	}

	members, h, err := s.membersAndHeader(ctx, true /* linearizable */)
	if err != nil {
		return nil, err
	}
	return &pb.MemberAddResponse{Header: h, Members: members, Member: &pb.Member{ID: e.ID, PeerURLs: urls, IsLearner: r.IsLearner}}, nil
}

// undoAddIfAddressTaken removes the member e that was just added, and returns an error, if another node
// joined at its address concurrently. No node could ever join as e.
func (s *Door) undoAddIfAddressTaken(ctx context.Context, e *table.AddedMember) error {
	roster, err := s.linearizableRoster(ctx)
	if err != nil {
		return err
	}
	if !hasAddress(s.clusterMembers(roster), e.URLs, e.ID) {
		return nil
	}
	if err := s.proposeAsRoot(ctx, "member", table.KindMemberForget, &table.AddedMember{ID: e.ID}); err != nil {
		return err
	}
	return rpctypes.ErrGRPCPeerURLExist
}

// MemberUpdate changes the peer URLs of a member that has not joined yet. A node that has joined takes
// its address from its own configuration.
func (s *Door) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	if _, err := s.requireRoot(ctx, "member"); err != nil {
		return nil, err
	}
	m, err := s.findMember(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	if m.node != nil {
		return nil, errJoinedAddress
	}

	urls, err := normalizePeerURLs(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	roster, err := s.linearizableRoster(ctx)
	if err != nil {
		return nil, err
	}
	if hasAddress(s.clusterMembers(roster), urls, r.ID) {
		return nil, rpctypes.ErrGRPCPeerURLExist
	}
	err = s.proposeAsRoot(ctx, "member", table.KindMemberUpdate, &table.AddedMember{ID: r.ID, URLs: urls})
	if errors.Is(err, errMemberStarted) {
		return nil, errJoinedAddress
	}
	if err != nil {
		return nil, err
	}
	members, h, err := s.membersAndHeader(ctx, true /* linearizable */)
	return &pb.MemberUpdateResponse{Header: h, Members: members}, err
}

var errJoinedAddress = status.Error(codes.Unimplemented,
	"etcdserver: a member's addresses come from its configuration; set cluster.listen or cluster.advertise on that node and restart it")

// MemberRemove removes a node from the cluster, or deletes an added member that has not joined. A node
// that removes itself is still a member in its own state, so the removed member is filtered from the
// response.
func (s *Door) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	acc, err := s.requireRoot(ctx, "member")
	if err != nil {
		return nil, err
	}
	m, err := s.findMember(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	if m.node == nil {
		if err := s.proposeAsRoot(ctx, "member", table.KindMemberForget, &table.AddedMember{ID: r.ID}); err != nil {
			return nil, err
		}
		members, h, err := s.membersAndHeader(ctx, true /* linearizable */)
		return &pb.MemberRemoveResponse{Header: h, Members: members}, err
	}

	// Record the join first. Otherwise the row would reappear as an unstarted member once the node is removed.
	if m.added != nil && !m.added.Started() {
		if err := s.proposeAsRoot(ctx, "member", table.KindMemberStart, startPayload(m)); err != nil {
			return nil, err
		}
	}
	if _, err := s.deps.Cluster.Remove(withUser(ctx, acc.user), peerapi.RemoveRequest{ID: m.node.ID}); err != nil {
		return nil, grpcError(ctx, err, noMember, noQuorum)
	}

	members, h, err := s.membersAndHeader(ctx, false /* linearizable */)
	members = slices.DeleteFunc(members, func(m *pb.Member) bool { return m.ID == r.ID })
	return &pb.MemberRemoveResponse{Header: h, Members: members}, err
}

// MemberPromote promotes a joining node or a read replica to a voter, if it has caught up.
func (s *Door) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	acc, err := s.requireRoot(ctx, "member")
	if err != nil {
		return nil, err
	}
	m, err := s.findMember(ctx, r.ID)
	switch {
	case err != nil:
		return nil, err
	case m.node == nil && m.added.Learner:
		return nil, rpctypes.ErrGRPCLearnerNotReady
	case m.node == nil || m.node.Role == peerapi.RoleVoter:
		return nil, rpctypes.ErrGRPCMemberNotLearner
	}
	if _, err := s.deps.Cluster.Promote(withUser(ctx, acc.user), peerapi.PromoteRequest{ID: m.node.ID, CaughtUp: true}); err != nil {
		return nil, grpcError(ctx, err, noMember, notLearner, notReady)
	}
	members, h, err := s.membersAndHeader(ctx, false /* linearizable */)
	return &pb.MemberPromoteResponse{Header: h, Members: members}, err
}

func (s *Door) membersAndHeader(ctx context.Context, linearizable bool) ([]*pb.Member, *pb.ResponseHeader, error) {
	roster := s.localRoster()
	if linearizable {
		var err error
		if roster, err = s.linearizableRoster(ctx); err != nil {
			return nil, nil, err
		}
	}

	list := s.clusterMembers(roster)
	members := make([]*pb.Member, len(list))
	for i, m := range list {
		members[i] = s.memberToProto(m, roster)
	}
	h, err := s.currentHeader(ctx)
	return members, h, err
}

// announceInterval is how often a node checks its stored client URL and reconciles the member rows.
const announceInterval = 2 * time.Second

// announceLoop stores this node's client URL in the replicated state whenever it is missing or different,
// and reconciles the member rows. If nothing needs to change, a round costs two local reads.
func (s *Door) announceLoop() {
	local := table.NodeURLs{ID: s.deps.Replica.NodeID(), URLs: []string{s.clientURL()}}
	loop := leader.Loop{Clock: s.clock, Interval: announceInterval}
	loop.Run(s.ctx, func(leader.Wakeup) leader.Next {
		if !slices.Equal(s.localRoster().ClientURLs(local.ID), local.URLs) {
			s.proposeBestEffort(table.KindMember, &local)
		}
		s.reconcileMemberRows()
		return leader.Wait()
	})
}

// reconcileMemberRows records which node has joined as each added member, and deletes the rows of nodes
// that have left the cluster by any means. Every node runs it: the commands are idempotent, and name the
// state on which they were based.
//
// If a node is removed through another API before its join is recorded, its row remains as an unstarted
// member. MemberRemove deletes such a row.
func (s *Door) reconcileMemberRows() {
	roster, err := replica.Read(s.ctx, s.deps.Replica, replica.Stale, rosterInView)
	if err != nil {
		return // this node is stopping
	}

	nodes := s.deps.Cluster.Members()
	for _, m := range mergeMembers(nodes, roster.AddedMembers()) {
		if m.node != nil && m.added != nil && !m.added.Started() {
			s.proposeBestEffort(table.KindMemberStart, startPayload(m))
		}
	}
	if len(nodes) == 0 {
		return // the members are not known yet
	}

	for _, e := range roster.AddedMembers() {
		if e.Started() && !slices.ContainsFunc(nodes, func(n peerapi.Member) bool { return n.ID == e.Node && n.Joined == e.Joined }) {
			s.proposeBestEffort(table.KindMemberForget, &table.AddedMember{ID: e.ID, Node: e.Node, Joined: e.Joined})
		}
	}
	for _, id := range roster.AnnouncedNodes() {
		if id != s.deps.Replica.NodeID() && !slices.ContainsFunc(nodes, func(n peerapi.Member) bool { return n.ID == id }) {
			s.proposeBestEffort(table.KindMember, &table.NodeURLs{ID: id})
		}
	}
}

// startPayload returns the payload of KindMemberStart, which records the node that joined as m.
func startPayload(m clusterMember) *table.AddedMember {
	return &table.AddedMember{ID: m.id, Node: m.node.ID, Joined: m.node.Joined}
}

// proposeBestEffort proposes a command for announceLoop. It only logs a failure, because the next round retries.
func (s *Door) proposeBestEffort(kind command.Kind, payload record.Fields) {
	ctx, cancel := context.WithTimeout(s.ctx, announceInterval)
	defer cancel()
	if _, err := s.propose(ctx, kind, payload); err != nil && s.ctx.Err() == nil {
		s.log.Debug("etcd: cannot store a member record yet", "kind", kind, "error", err)
	}
}

// propose submits a command on members, users or roles, and returns its outcome.
func (s *Door) propose(ctx context.Context, kind command.Kind, payload record.Fields) (table.Outcome, error) {
	res, err := replica.Submit(ctx, s.deps.Replica, kind, record.Encode(payload))
	if err != nil {
		return 0, err
	}
	out, _, err := accesstable.DecodeResult(res.Data)
	return out, err
}

// reachableIP returns the IP address to advertise for a listener that is bound to all interfaces: the
// first global unicast IPv4 address, or else the loopback address.
func reachableIP() string {
	addrs, _ := net.InterfaceAddrs() // none after an error
	for _, addr := range addrs {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}
