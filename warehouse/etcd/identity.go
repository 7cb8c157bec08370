package etcd

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/grpcserver"
	"nekoq/warehouse/etcd/internal/table"
)

// idOf makes a number as etcd has it out of a name: stable, and never 0. What number a
// node has says Door.numberOf.
func idOf(name string) uint64 {
	if h := xxh3.HashString("nekoq etcd door/" + name); h != 0 {
		return h
	}
	return 1
}

func (s *Door) clusterID() uint64 {
	if id := s.cluster.Load(); id != 0 {
		return id
	}
	name := ""
	if s.deps.ClusterID != nil {
		name = s.deps.ClusterID()
	}
	if name == "" {
		return 0
	}
	id := idOf("cluster/" + name)
	s.cluster.Store(id)
	return id
}

// header is the header of an answer at a key revision.
func (s *Door) header(revision uint64) *pb.ResponseHeader {
	_, term := s.deps.Replica.Leader()
	return &pb.ResponseHeader{ClusterId: s.clusterID(), MemberId: s.number(), Revision: int64(revision), RaftTerm: term}
}

// headNow is a header at this node's newest revision.
func (s *Door) headNow(ctx context.Context) (*pb.ResponseHeader, error) {
	h, err := s.store.Head(ctx, true)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return s.header(h.Revision), nil
}

// callerOf says who is at the other end of the request's connection.
func callerOf(ctx context.Context) *auth.Principal {
	if p, ok := ctx.Value(auth.ContextKey).(*auth.Principal); ok {
		return p
	}
	return &auth.Principal{Name: "anonymous", Door: "etcd"}
}

// clientHeader is where the JSON gateway names the address of its client.
const clientHeader = "nekoq-client"

// clientAddress gives host:port of who asks. clientHeader is believed only on connections within this
// process, which have no port.
func clientAddress(ctx context.Context) string {
	p := callerOf(ctx)
	if p.Host() == "" {
		if addr, ok := grpcserver.Header(ctx, clientHeader); ok {
			return addr
		}
	}
	return p.Addr
}

// principalCtx answers the principal at the cost of one small allocation.
type principalCtx struct {
	context.Context
	p *auth.Principal
}

func (c *principalCtx) Value(key any) any {
	if key == auth.ContextKey {
		return c.p
	}
	return c.Context.Value(key)
}

// withUser gives a context in which warehouse sees the user, or else whoever is connected.
func withUser(ctx context.Context, user string) context.Context {
	if user == "" {
		return ctx
	}
	named := *callerOf(ctx)
	named.Name = user
	return &principalCtx{Context: ctx, p: &named}
}

// withAuthGuard is withUser for a write that was judged by x: it is carried out only if users and
// roles are still those that were looked at when its turn comes in the log, or auth is
// still off. This node may not know yet that it was switched on; before the first user
// was made it cannot be, and the writes of those who never use auth carry no guard.
//
// The write uses leases (0 is none). Who is not root must be allowed to write every key
// that they have at that time.
func withAuthGuard(ctx context.Context, x *access, leases ...uint64) context.Context {
	if !x.on && x.rev <= accesstable.FirstRevision {
		return ctx
	}

	p := *callerOf(ctx)
	switch {
	case !x.on:
		p.Guard = accesstable.GuardOff()
	case x.isRoot() || !slices.ContainsFunc(leases, func(id uint64) bool { return id != 0 }):
		p.Name, p.Guard = x.user, accesstable.Guard(x.rev)
	default:
		token := ""
		if x.rights.Token != nil {
			token = x.rights.Token.ID
		}
		p.Name, p.Guard = x.user, table.LeaseGuard(x.rev, x.user, token, x.from, leases)
	}
	return &principalCtx{Context: ctx, p: &p}
}
