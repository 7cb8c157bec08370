package etcd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/leaseaccess"
)

// The limits of a lease's TTL, in seconds. A shorter TTL is raised to minTTL, as etcd raises a TTL below
// its election timeout. A TTL above maxTTL is rejected.
const (
	minTTL = 1
	maxTTL = 9_000_000_000
)

// LeaseGrant implements etcd's Lease.
func (s *Door) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	var l warehouse.Leased
	acc, err := s.resolveAccess(ctx, false /* final */)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = s.authorizeLeases(ctx, acc, auth.Write)
		}
		if err == nil {
			err = checkGrant(r)
		}
		if err == nil {
			l, err = s.store.GrantLease(withAuthGuard(ctx, &acc), uint64(r.ID), time.Duration(max(r.TTL, minTTL))*time.Second)
		}
	}
	if err != nil {
		return nil, grpcError(ctx, err, leaseExists, leaseTTLTooLarge)
	}

	// The guard covers users and roles, but not tokens. Having applied the grant, this node knows of every
	// revocation before it.
	if s.checkToken(&acc) != nil {
		if _, err := s.store.RevokeLease(withUser(ctx, acc.user), l.ID); err != nil {
			s.log.Debug("etcd: failed to revoke the lease of an invalid token; it remains until it expires", "error", err)
		}
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	return &pb.LeaseGrantResponse{Header: s.header(l.Revision), ID: int64(l.ID), TTL: ceilSeconds(l.TTL)}, nil
}

func checkGrant(r *pb.LeaseGrantRequest) error {
	switch {
	case r.TTL > maxTTL:
		return rpctypes.ErrGRPCLeaseTTLTooLarge
	case r.ID < 0:
		return status.Errorf(codes.InvalidArgument,
			"etcdserver: lease ID: %d is not valid: use 1 to %d, or 0 to let the server choose", r.ID, math.MaxInt64)
	}
	return nil
}

// requireLeaseUser is authorizeLeases for a read, with the latest users and roles.
func (s *Door) requireLeaseUser(ctx context.Context) (access, error) {
	acc, err := s.resolveAccess(ctx, true /* final */)
	if err != nil {
		return acc, err
	}
	return acc, s.authorizeLeases(ctx, acc, auth.Read)
}

// authorizeLeases rejects anonymous callers if authentication is enabled, and users with a deny rule on
// leases. It requires no allow rule, because etcd's roles have only permissions on keys.
func (s *Door) authorizeLeases(ctx context.Context, acc access, action auth.Action) error {
	if err := acc.requireUser(); err != nil {
		return err
	}
	if acc.authEnabled && !acc.isRoot() {
		user, _ := s.localAuth().User(acc.user) // a token that has no rule on leases hides those of its user
		for _, permissions := range []*accesstable.Rights{acc.permissions, cmp.Or(user, acc.permissions)} {
			if rule := permissions.Deciding(acc.question(api.OnLeases(action))); rule != nil && rule.Deny {
				acc.auditDenial(api.OnLeases(action))
				return rpctypes.ErrGRPCPermissionDenied
			}
		}
	}
	return s.authorize(ctx, acc.user, api.OnLeases(auth.Write))
}

// requireOnLease checks the permissions to renew or revoke a lease.
func (acc access) requireOnLease(r state.Reader, id uint64, action auth.Action) error {
	missing := leaseaccess.Missing(r, id, acc.user, action, func(d auth.Demand) bool { return acc.permissions.Allows(acc.question(d)) })
	if len(missing) == 0 {
		return nil
	}
	acc.auditDenial(missing[0])
	return rpctypes.ErrGRPCPermissionDenied
}

// LeaseRevoke implements etcd's Lease.
func (s *Door) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	id, rev := uint64(r.ID), uint64(0)
	acc, err := s.resolveAccess(ctx, false /* final */)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		checked := ctx
		if acc.authEnabled && !acc.isRoot() {
			checked = lease.WithRevokeCheck(ctx, func(r state.Reader) error { return acc.requireOnLease(r, id, auth.Delete) })
		}
		if err == nil {
			err = s.authorizeLeases(ctx, acc, auth.Write)
		}
		if err == nil {
			rev, err = s.store.RevokeLease(withAuthGuard(checked, &acc, id), id)
		}
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.LeaseRevokeResponse{Header: s.header(rev)}, nil
}

// LeaseKeepAlive implements etcd's Lease. It renews the requests that are already waiting as one batch,
// and responds in request order.
func (s *Door) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(rpctypes.ErrGRPCStopped) })()
	if err := s.requireLeader(ctx, cancel); err != nil {
		return err
	}

	// Identify the caller once for the whole stream, which may outlive an etcd login.
	acc, err := s.resolveAccess(context.WithValue(ctx, keepAliveKey{}, true), false /* final */)
	if err == nil {
		err = s.authorizeLeases(ctx, acc, auth.Write)
	}
	if err != nil {
		// etcd's client mistakes an error before its first message for a lost connection.
		first, stop := context.WithTimeout(ctx, requestTimeout)
		defer stop()
		_ = grpcserver.Receive(first, stream, &pb.LeaseKeepAliveRequest{})
		return err
	}

	s.cancelWhenDenied(ctx, acc, cancel, access.requireUser)
	ka := keepAliveStream{listener: s, stream: stream, caller: acc}
	err = ka.serve(ctx)
	switch {
	case stream.Context().Err() != nil:
		return stream.Context().Err()
	case ctx.Err() != nil:
		return grpcError(context.Background(), context.Cause(ctx))
	}
	return err
}

// maxKeepAliveBatch limits how many requests of one stream are renewed together.
const maxKeepAliveBatch = 256

// keepAliveStream is the state of one LeaseKeepAlive stream. ids holds the leases of the current batch.
type keepAliveStream struct {
	listener *Door
	stream   pb.Lease_LeaseKeepAliveServer
	caller   access // resolved when the stream opens; updated by checkUser
	req      pb.LeaseKeepAliveRequest
	ids      []uint64
	renewed  []warehouse.LeaseInfo
}

// serve receives and handles batches of keep-alives until the stream ends.
func (ka *keepAliveStream) serve(ctx context.Context) error {
	for {
		// Wait for one request, then add the requests that have already arrived.
		err := grpcserver.Receive(ctx, ka.stream, &ka.req)
		for more := err == nil; more; {
			if ka.ids = append(ka.ids, uint64(ka.req.ID)); len(ka.ids) == maxKeepAliveBatch {
				break
			}
			ka.req.ID = 0
			more, err = grpcserver.TryReceive(ka.stream, &ka.req)
		}

		if len(ka.ids) > 0 {
			if err := ka.handleBatch(ctx); err != nil {
				return err
			}
			ka.ids = ka.ids[:0]
		}

		ka.req.ID = 0
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

func (ka *keepAliveStream) handleBatch(ctx context.Context) error {
	if err := ka.checkUser(ctx); err != nil {
		return err
	}

	// A lease that the caller may not renew ends the stream, but the requests before it are still served.
	ids, denied := ka.authorizedPrefix(ctx)
	if len(ids) > 0 {
		if err := ka.renew(ctx, ids); err != nil {
			return err
		}
	}
	return denied
}

// authorizedPrefix returns the batch's leases before the first that the caller may not renew, and the
// error for that lease.
func (ka *keepAliveStream) authorizedPrefix(ctx context.Context) ([]uint64, error) {
	if !ka.caller.authEnabled || ka.caller.isRoot() {
		return ka.ids, nil
	}

	v, err := leaseaccess.View(ctx, ka.listener.deps.Replica, ka.caller.user, ka.ids...)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	defer v.Release()
	for i, id := range ka.ids {
		if err := ka.caller.requireOnLease(v, id, auth.Write); err != nil {
			return ka.ids[:i], err
		}
	}
	return ka.ids, nil
}

// renew renews the leases and sends a response for each.
func (ka *keepAliveStream) renew(ctx context.Context, ids []uint64) error {
	s := ka.listener
	s.metrics.keepAlives.Add(float64(len(ids)))

	// Read the header before renewing, so that a client never sees a keep-alive succeed at a revision at
	// which the lease's keys were already deleted.
	h, err := s.currentHeader(ctx)
	if err != nil {
		return err
	}
	ka.renewed, err = s.store.KeepLeases(ctx, ids, ka.renewed[:0])
	if errs.Has(err, errs.OutcomeUnknown) { // the leader is gone, and renewing twice does no harm
		ka.renewed, err = s.store.KeepLeases(ctx, ids, ka.renewed[:0])
	}
	if err != nil {
		return grpcError(ctx, err)
	}
	for i := range ka.renewed {
		l := &ka.renewed[i] // a lease that does not exist has a TTL of 0
		if err := grpcserver.SendHeld(ka.stream,
			&pb.LeaseKeepAliveResponse{Header: h, ID: int64(l.ID), TTL: ceilSeconds(l.TTL)}); err != nil {
			return err
		}
	}
	grpcserver.Flush(ka.stream)
	return nil
}

// checkUser checks the caller's token, and refreshes its access if users or roles have changed.
func (ka *keepAliveStream) checkUser(ctx context.Context) error {
	if err := ka.listener.checkToken(&ka.caller); err != nil {
		return err
	}

	users := ka.listener.localAuth()
	if users.Enabled == ka.caller.authEnabled && users.Revision == ka.caller.authRevision {
		return nil
	}

	var err error
	if !ka.caller.authEnabled && users.Enabled { // the stream was opened while authentication was disabled
		ka.caller, err = ka.listener.identify(ctx, users)
	} else {
		ka.caller = ka.caller.refreshed(users, ka.listener.clock.Now())
	}
	if err != nil {
		return err
	}
	return ka.listener.authorizeLeases(ctx, ka.caller, auth.Write)
}

// LeaseTimeToLive implements etcd's Lease. It returns a TTL of -1 for a lease that does not exist.
func (s *Door) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	acc, err := s.requireLeaseUser(ctx)
	if err != nil {
		return nil, err
	}

	l, err := s.store.LeaseTTL(ctx, uint64(r.ID), r.Keys)
	if errs.Has(err, errs.LeaseNotFound) {
		h, err := s.currentHeader(ctx)
		return &pb.LeaseTimeToLiveResponse{Header: h, ID: r.ID, TTL: -1}, err
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}

	for _, key := range l.Keys {
		if err := acc.requireRead(key, nil); err != nil {
			return nil, err
		}
	}
	return &pb.LeaseTimeToLiveResponse{
		Header: s.header(l.Revision), ID: r.ID, TTL: remainingSeconds(l), GrantedTTL: ceilSeconds(l.TTL), Keys: l.Keys,
	}, nil
}

// LeaseLeases implements etcd's Lease. A caller other than root must be allowed to read all keys of all leases.
func (s *Door) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	acc, err := s.requireLeaseUser(ctx)
	if err != nil {
		return nil, err
	}
	ids, rev, err := s.store.Leases(ctx)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	if err := s.authorizeLeaseList(ctx, acc, ids); err != nil {
		return nil, err
	}

	out := &pb.LeaseLeasesResponse{Header: s.header(rev), Leases: make([]*pb.LeaseStatus, len(ids))}
	for i, id := range ids {
		out.Leases[i] = &pb.LeaseStatus{ID: int64(id)}
	}
	return out, nil
}

// authorizeLeaseList requires read permission on every key of the leases that is visible through the etcd API.
func (s *Door) authorizeLeaseList(ctx context.Context, acc access, ids []uint64) error {
	if !acc.authEnabled || acc.isRoot() {
		return nil
	}

	v, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return grpcError(ctx, err)
	}
	defer v.Release()
	for _, id := range ids {
		leasetable.Keys(v, id, func(o leasetable.Owner, key []byte) bool {
			if o == leasetable.OwnerWarehouse && !strings.HasPrefix(string(key), warehouse.SystemPrefix) {
				err = acc.requireRead(key, nil)
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ceilSeconds rounds d up to seconds, so that a positive TTL is never reported as 0.
func ceilSeconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// remainingSeconds returns the whole seconds that a lease certainly has left. The lease clock advances in
// steps, so it shows the full TTL just after the grant, although some time has passed. Subtracting a
// nanosecond keeps the result below the granted TTL, as in etcd.
func remainingSeconds(l warehouse.Leased) int64 { return max(int64((l.Remaining-1)/time.Second), 0) }
