package etcd

import (
	"cmp"
	"context"
	"slices"

	"github.com/zeebo/xxh3"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/grpcserver"
	"nekoq/warehouse/etcd/internal/table"
)

// hashID derives a stable, non-zero etcd ID from a name. For the member ID of a node, use Door.memberID.
func hashID(name string) uint64 { return cmp.Or(xxh3.HashString("nekoq etcd door/"+name), 1) }

// clusterID returns the etcd cluster ID, or 0 while this node does not know its cluster.
func (s *Door) clusterID() uint64 {
	if id := s.clusterIDCache.Load(); id != 0 {
		return id
	}
	name := ""
	if s.deps.ClusterID != nil {
		name = s.deps.ClusterID()
	}
	if name == "" {
		return 0
	}
	id := hashID("cluster/" + name)
	s.clusterIDCache.Store(id)
	return id
}

// header returns a response header with the given key revision.
func (s *Door) header(revision uint64) *pb.ResponseHeader {
	_, term := s.deps.Replica.Leader()
	return &pb.ResponseHeader{ClusterId: s.clusterID(), MemberId: s.localMemberID(), Revision: int64(revision), RaftTerm: term}
}

// currentHeader returns a response header with the latest key revision that this node has applied.
func (s *Door) currentHeader(ctx context.Context) (*pb.ResponseHeader, error) {
	h, err := s.store.Head(ctx, true /* stale */)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return s.header(h.Revision), nil
}

// principalOf returns the principal of the request's connection, or an anonymous principal if ctx has none.
func principalOf(ctx context.Context) *auth.Principal {
	if p, ok := ctx.Value(auth.ContextKey).(*auth.Principal); ok {
		return p
	}
	return &auth.Principal{Name: "anonymous", Door: "etcd"}
}

// clientHeader is the metadata key in which the JSON gateway passes its client's address.
const clientHeader = "nekoq-client"

// clientAddress returns the caller's host:port. It trusts clientHeader only on in-process connections,
// which have no network address.
func clientAddress(ctx context.Context) string {
	p := principalOf(ctx)
	if p.Host() == "" {
		if addr, ok := grpcserver.Header(ctx, clientHeader); ok {
			return addr
		}
	}
	return p.Addr
}

// withUser returns a context whose principal is user. An empty user keeps the connection's principal.
func withUser(ctx context.Context, user string) context.Context {
	if user == "" {
		return ctx
	}
	named := *principalOf(ctx)
	named.Name = user
	return auth.NewContext(ctx, named)
}

// withAuthGuard is withUser for a write that acc authorized. It adds a guard, so that the write is
// applied only if users and roles have not changed since the check.
//
// If authentication was disabled, the guard requires that it still is, because this node may lag behind.
// Authentication cannot be enabled before the first user exists, so the writes of a cluster that never
// used it carry no guard.
//
// leases lists the leases that the write uses (0 means none). A user other than root must hold them, or be
// allowed to write every key that is attached to them when the write is applied.
func withAuthGuard(ctx context.Context, acc *access, leases ...uint64) context.Context {
	if !acc.authEnabled && acc.authRevision <= accesstable.FirstRevision {
		return ctx
	}

	p := *principalOf(ctx)
	switch {
	case !acc.authEnabled:
		p.Guard = accesstable.GuardOff()
	case acc.isRoot() || !slices.ContainsFunc(leases, func(id uint64) bool { return id != 0 }):
		p.Name, p.Guard = acc.user, accesstable.Guard(acc.authRevision)
	default:
		token := ""
		if acc.permissions.Token != nil {
			token = acc.permissions.Token.ID
		}
		p.Name, p.Guard = acc.user, table.LeaseGuard(acc.authRevision, acc.user, token, acc.addr, leases)
	}
	return auth.NewContext(ctx, p)
}
