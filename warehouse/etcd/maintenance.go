package etcd

import (
	"cmp"
	"context"
	"regexp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/auth"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// Status implements etcd's Maintenance.
func (s *Door) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if _, err := s.authorizeStatus(ctx); err != nil {
		return nil, err
	}
	h, err := s.currentHeader(ctx)
	if err != nil {
		return nil, err
	}

	v, lag, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	applied := v.Index()
	v.Release()

	sizes := s.store.Sizes()
	leader, term := s.deps.Replica.Leader()
	out := &pb.StatusResponse{
		Header: h, Version: ServerVersion, StorageVersion: ClusterVersion,
		RaftTerm: term, RaftIndex: applied + lag.Entries, RaftAppliedIndex: applied,
		DbSize: sizes.File, DbSizeInUse: sizes.InUse, DbSizeQuota: sizes.Limit,
		DowngradeInfo: &pb.DowngradeInfo{},
	}

	if leader == "" {
		out.Errors = append(out.Errors, "etcdserver: no leader")
	} else {
		out.Leader = s.memberID(leader)
	}
	if leader != "" && lag.Behind {
		out.Errors = append(out.Errors, "etcdserver: the member is catching up with the leader")
	}
	out.IsLearner = s.hasRole(learnerRoles...)

	alarms, err := s.alarms(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range alarms {
		out.Errors = append(out.Errors, a.String())
	}
	return out, nil
}

// hasRole reports whether this node has one of the roles.
func (s *Door) hasRole(roles ...string) bool {
	return slices.ContainsFunc(s.deps.Cluster.Members(), func(n peerapi.Member) bool {
		return n.ID == s.deps.Replica.NodeID() && slices.Contains(roles, n.Role)
	})
}

// authorizeStatus admits a read of the status or the alarms. It honours the require-leader metadata,
// rejects anonymous callers if authentication is enabled, and asks the authorizer.
func (s *Door) authorizeStatus(ctx context.Context) (access, error) {
	if err := s.requireLeader(ctx, nil); err != nil {
		return access{}, err
	}
	acc, err := s.resolveAccess(ctx, false /* final */)
	if err != nil {
		return acc, err
	}
	if acc.authEnabled && acc.user == "" {
		return acc, rpctypes.ErrGRPCUserEmpty
	}
	return acc, s.authorize(ctx, acc.user, etcdPermission(auth.Read, "status"))
}

// alarms reports a full store or disk as etcd's NOSPACE alarm. The earlier warnings have no counterpart in etcd,
// and neither has a disk that only stops messages.
func (s *Door) alarms(ctx context.Context) ([]*pb.AlarmMember, error) {
	list, err := s.store.Alarms(ctx)
	if err != nil {
		return nil, grpcError(ctx, err)
	}

	var members []uint64
	if slices.ContainsFunc(list, func(a warehouse.Alarm) bool { return a.Kind == warehouse.AlarmNoSpace }) {
		members = append(members, s.localMemberID())
	}
	if s.deps.FullNodes != nil {
		for _, node := range s.deps.FullNodes() {
			members = append(members, s.memberID(node))
		}
	}
	slices.Sort(members)

	var out []*pb.AlarmMember
	for _, id := range slices.Compact(members) {
		out = append(out, &pb.AlarmMember{MemberID: id, Alarm: pb.AlarmType_NOSPACE})
	}
	return out, nil
}

// Alarm implements etcd's Maintenance. The store raises and clears its alarms automatically, so disarming
// changes nothing and returns the active alarms.
func (s *Door) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	var err error
	if r.Action == pb.AlarmRequest_GET {
		_, err = s.authorizeStatus(ctx)
	} else {
		_, err = s.requireRoot(ctx, "alarm")
	}
	if err != nil {
		return nil, err
	}

	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, status.Error(codes.Unimplemented, "etcdserver: alarms are raised by the store and cannot be activated by request")
	}
	if r.Action < 0 || r.Action > pb.AlarmRequest_DEACTIVATE {
		return nil, status.Errorf(codes.InvalidArgument, "etcdserver: alarm.action: unknown value %d", r.Action)
	}

	all, err := s.alarms(ctx)
	if err != nil {
		return nil, err
	}
	h, err := s.currentHeader(ctx)
	if err != nil {
		return nil, err
	}

	out := &pb.AlarmResponse{Header: h}
	for _, a := range all {
		if r.Action == pb.AlarmRequest_GET && r.Alarm != pb.AlarmType_NONE && r.Alarm != a.Alarm {
			continue
		}
		out.Alarms = append(out.Alarms, a)
	}
	return out, nil
}

// Defragment implements etcd's Maintenance. It defragments only this node, which keeps serving.
func (s *Door) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if _, err := s.requireRootFor(ctx, api.Defragment.Needs(nil)...); err != nil {
		return nil, err
	}
	if err := s.store.Defragment(ctx); err != nil {
		return nil, grpcError(ctx, err)
	}
	h, err := s.currentHeader(ctx)
	return &pb.DefragmentResponse{Header: h}, err
}

// Hash implements etcd's Maintenance. It returns the hash of HashKV at the latest revision.
func (s *Door) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := s.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: h.Header, Hash: h.Hash}, nil
}

// HashKV implements etcd's Maintenance.
func (s *Door) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if _, err := s.requireRoot(ctx, "hash"); err != nil {
		return nil, err
	}
	h, err := s.store.HashKV(ctx, uint64(max(r.Revision, 0)))
	if err != nil {
		return nil, grpcError(ctx, err)
	}

	out := &pb.HashKVResponse{
		Header: s.header(h.Revision), Hash: h.Hash, CompactRevision: int64(h.CompactRevision), HashRevision: int64(h.HashRevision),
	}
	out.CompactRevision = cmp.Or(out.CompactRevision, -1) // -1: nothing was compacted yet
	return out, nil
}

// MoveLeader implements etcd's Maintenance. As in etcd, the request must be sent to the leader.
func (s *Door) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	acc, err := s.requireRoot(ctx, "leader")
	if err != nil {
		return nil, err
	}
	if !s.deps.Replica.IsLeader() {
		return nil, rpctypes.ErrGRPCNotLeader
	}

	m, err := s.findMember(ctx, r.TargetID)
	if err != nil || m.node == nil || m.node.Role != peerapi.RoleVoter {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if m.node.ID != s.deps.Replica.NodeID() {
		if _, err := s.deps.Cluster.Transfer(withUser(ctx, acc.user), peerapi.TransferRequest{To: m.node.ID}); err != nil {
			return nil, grpcError(ctx, err, badTransferee)
		}
	}

	h, err := s.currentHeader(ctx)
	return &pb.MoveLeaderResponse{Header: h}, err
}

var versionPattern = regexp.MustCompile(`^\d+\.\d+(\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?)?$`)

// Downgrade implements etcd's Maintenance. It rejects every target version, because there is no older
// version to go to. Cancelling a downgrade succeeds and does nothing.
func (s *Door) Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	if _, err := s.requireRoot(ctx, "downgrade"); err != nil {
		return nil, err
	}
	switch {
	case r.Action == pb.DowngradeRequest_CANCEL:
		h, err := s.currentHeader(ctx)
		return &pb.DowngradeResponse{Header: h, Version: clusterMinorVersion}, err
	case r.Action < 0 || r.Action > pb.DowngradeRequest_CANCEL:
		return nil, status.Error(codes.Unknown, "etcdserver: unknown method")
	case !versionPattern.MatchString(r.Version):
		return nil, rpctypes.ErrGRPCWrongDowngradeVersionFormat
	}
	return nil, rpctypes.ErrGRPCInvalidDowngradeTargetVersion
}
