package etcd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/lockpb"
)

// A lock or an election is a queue of keys under the prefix "name/". The key with the lowest create
// revision holds it. The keys are named as in etcd's concurrency package, so that users of that package
// and of this service can share a lock.

// defaultLockTTL is the TTL, in seconds, of the lease that is granted to a caller without one.
const defaultLockTTL = 60

// cleanupTimeout limits each cleanup step after a failed or cancelled call.
const cleanupTimeout = 5 * time.Second

var errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")

// Lock blocks until the caller holds the lock.
func (s *Door) Lock(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	won, err := s.contend(ctx, &electionpb.CampaignRequest{Name: r.Name, Lease: r.Lease}, false /* proclaims */, errSessionExpired)
	if err != nil {
		return nil, err
	}
	return &lockpb.LockResponse{Header: won.Header, Key: won.Leader.Key}, nil
}

// confirmKey returns errLost unless key still has the create revision rev. The key's lease may have
// expired while the caller waited for its predecessors.
func (s *Door) confirmKey(ctx context.Context, key string, rev int64, errLost error) (*pb.ResponseHeader, error) {
	resp, err := s.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		s.withdraw(ctx, key, rev)
		return nil, err
	}
	if len(resp.Kvs) == 0 || resp.Kvs[0].CreateRevision != rev {
		return nil, errLost
	}
	return resp.Header, nil
}

// Unlock deletes the key of a lock.
func (s *Door) Unlock(ctx context.Context, r *lockpb.UnlockRequest) (*lockpb.UnlockResponse, error) {
	res, err := s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.Key})
	if err != nil {
		return nil, err
	}
	return &lockpb.UnlockResponse{Header: res.Header}, nil
}

// ensureLease returns id, or grants a new lease if id is 0.
func (s *Door) ensureLease(ctx context.Context, id int64) (int64, error) {
	if id != 0 {
		return id, nil
	}
	l, err := s.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultLockTTL})
	if err != nil {
		return 0, err
	}
	return l.ID, nil
}

// revokeUnused revokes the lease that ensureLease granted for a request that then failed.
func (s *Door) revokeUnused(ctx context.Context, lease int64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if _, err := s.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease}); err != nil {
		s.log.Debug("etcd: failed to revoke the lease of a failed lock; it remains until it expires", "error", err)
	}
}

// enqueue creates the caller's key, or returns the key that an earlier call with the same lease created.
func (s *Door) enqueue(ctx context.Context, key string, value []byte, lease int64) (kv *mvccpb.KeyValue, created bool, err error) {
	// Let the transaction outlive a cancelled call by cleanupTimeout: withdrawing the key requires its
	// create revision.
	txnCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, cancel) })()

	res, err := s.Txn(txnCtx, &pb.TxnRequest{
		Compare: createdAt([]byte(key), 0),
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value, Lease: lease}}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key)}}}},
	})
	switch {
	case err != nil:
		return nil, false, err
	case res.Succeeded:
		rev := res.Header.Revision
		return &mvccpb.KeyValue{Key: []byte(key), Value: value, CreateRevision: rev, ModRevision: rev, Version: 1, Lease: lease}, true, nil
	}
	return res.Responses[0].GetResponseRange().Kvs[0], false, nil
}

// waitForPredecessors waits until no key under prefix has a create revision below rev. On an error or
// cancellation it withdraws the caller's key.
func (s *Door) waitForPredecessors(ctx context.Context, prefix, key string, rev int64) error {
	mayWait := func(acc access) error {
		// Both checks run, so that the audit log names each missing permission.
		writeErr := acc.requireOnKeys(auth.Write, []byte(key), nil)
		readErr := acc.requireRead([]byte(prefix), api.PrefixEnd([]byte(prefix)))
		return cmp.Or(writeErr, readErr)
	}
	for {
		predecessor, err := s.Range(ctx, &pb.RangeRequest{
			Key: []byte(prefix), RangeEnd: api.PrefixEnd([]byte(prefix)), Limit: 1, KeysOnly: true, MaxCreateRevision: rev - 1,
			SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
		})
		if err == nil && len(predecessor.Kvs) == 0 {
			return nil
		}

		if err == nil {
			err = s.waitForDelete(ctx, mayWait, predecessor.Kvs[0].Key, predecessor.Header.Revision+1)
		}
		if err != nil {
			s.withdraw(ctx, key, rev)
			return err
		}
	}
}

// waitForDelete waits until key is deleted at or after the revision from. It also returns nil if that
// revision is compacted. It fails when the caller no longer passes mayWait.
func (s *Door) waitForDelete(ctx context.Context, mayWait func(access) error, key []byte, from int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(rpctypes.ErrGRPCStopped) })()

	acc, err := s.resolveAccess(ctx, false /* final */)
	if err != nil {
		return err
	}
	s.cancelWhenDenied(ctx, acc, cancel, mayWait)

	w, err := s.store.Watch(withUser(ctx, acc.user), &api.WatchRequest{Start: key, Exact: true, From: uint64(from), NoPut: true})
	if errs.Has(err, errs.Compacted) {
		return nil // the caller reads the queue again
	}
	if err != nil {
		return grpcError(ctx, err)
	}
	defer w.Close()

	if _, err := w.NextEvents(ctx); err != nil && !errs.Has(err, errs.Compacted) {
		return s.waitError(ctx, err)
	}
	return mayWait(acc.refreshed(s.localAuth(), s.clock.Now()))
}

// withdraw deletes the key of a failed or cancelled call, so that it does not block other waiters. The node
// does that itself, because the caller may have lost its access.
func (s *Door) withdraw(ctx context.Context, key string, rev int64) {
	ctx, cancel := context.WithTimeout(replica.AsNode(context.WithoutCancel(ctx), "etcd"), cleanupTimeout)
	defer cancel()

	own := api.One([]byte(key))
	unchanged := api.Compare{Span: own, Target: api.CompareCreate, Result: api.Equal, Number: rev}
	if _, err := s.store.Txn(ctx, &api.Txn{If: []api.Compare{unchanged}, Then: []api.Op{{Delete: &api.DeleteOp{Span: own}}}}); err != nil {
		s.log.Debug("etcd: failed to delete the key of an abandoned lock; it remains until its lease expires", "error", err)
	}
}

// createdAt is the condition that a key was created at a revision, or does not exist if that is 0.
func createdAt(key []byte, rev int64) []*pb.Compare {
	return []*pb.Compare{{Key: key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: rev}}}
}

var (
	errNoLeader         = status.Error(codes.Unknown, "election: no leader")
	errNotLeader        = status.Error(codes.Unknown, "election: not leader")
	errMissingLeaderKey = status.Error(codes.InvalidArgument, `"leader" field must be provided`)
)

// Campaign blocks until the caller is the leader of the election.
func (s *Door) Campaign(ctx context.Context, r *electionpb.CampaignRequest) (*electionpb.CampaignResponse, error) {
	return s.contend(ctx, r, true /* proclaims */, errNotLeader)
}

// contend waits until the caller's key is the first under its name. A lock is an election that proclaims no value.
func (s *Door) contend(ctx context.Context, r *electionpb.CampaignRequest, proclaims bool, errLost error) (_ *electionpb.CampaignResponse, err error) {
	lease, err := s.ensureLease(ctx, r.Lease)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil && r.Lease == 0 {
			s.revokeUnused(ctx, lease)
		}
	}()

	prefix := string(r.Name) + "/"
	key := fmt.Sprintf("%s%x", prefix, uint64(lease))
	ownKV, created, err := s.enqueue(ctx, key, r.Value, lease)
	if err != nil {
		return nil, err
	}

	// A repeated campaign with the same lease may have a different value.
	leader := &electionpb.LeaderKey{Name: r.Name, Key: []byte(key), Rev: ownKV.CreateRevision, Lease: lease}
	if proclaims && !created && string(ownKV.Value) != string(r.Value) {
		if _, err := s.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: leader, Value: r.Value}); err != nil {
			s.withdraw(ctx, key, ownKV.CreateRevision)
			return nil, err
		}
	}

	if err := s.waitForPredecessors(ctx, prefix, key, ownKV.CreateRevision); err != nil {
		return nil, err
	}
	h, err := s.confirmKey(ctx, key, ownKV.CreateRevision, errLost)
	if err != nil {
		return nil, err
	}
	return &electionpb.CampaignResponse{Header: h, Leader: leader}, nil
}

// Proclaim changes the leader's value.
func (s *Door) Proclaim(ctx context.Context, r *electionpb.ProclaimRequest) (*electionpb.ProclaimResponse, error) {
	if r.Leader == nil {
		return nil, errMissingLeaderKey
	}
	res, err := s.Txn(ctx, &pb.TxnRequest{
		Compare: createdAt(r.Leader.Key, r.Leader.Rev),
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: r.Leader.Key, Value: r.Value, Lease: r.Leader.Lease}}},
		},
	})
	if err != nil {
		return nil, err
	}
	if !res.Succeeded {
		return nil, errNotLeader
	}
	return &electionpb.ProclaimResponse{Header: res.Header}, nil
}

// Resign gives up leadership. It also succeeds if the leadership has already ended.
func (s *Door) Resign(ctx context.Context, r *electionpb.ResignRequest) (*electionpb.ResignResponse, error) {
	if r.Leader == nil {
		return nil, errMissingLeaderKey
	}
	res, err := s.Txn(ctx, &pb.TxnRequest{
		Compare: createdAt(r.Leader.Key, r.Leader.Rev),
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: r.Leader.Key}}}},
	})
	if err != nil {
		return nil, err
	}
	return &electionpb.ResignResponse{Header: res.Header}, nil
}

// Leader returns the current leader of an election.
func (s *Door) Leader(ctx context.Context, r *electionpb.LeaderRequest) (*electionpb.LeaderResponse, error) {
	res, err := s.leaderOf(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if len(res.Kvs) == 0 {
		return nil, errNoLeader
	}
	return &electionpb.LeaderResponse{Header: res.Header, Kv: res.Kvs[0]}, nil
}

func (s *Door) leaderOf(ctx context.Context, name []byte) (*pb.RangeResponse, error) {
	prefix := append(append([]byte(nil), name...), '/')
	return s.Range(ctx, &pb.RangeRequest{
		Key: prefix, RangeEnd: api.PrefixEnd(prefix), Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	})
}

// proclamation identifies one value of one leader by the key's create and mod revisions. Observe compares
// for equality, because a new leader's value may be older than the previous leader's last value.
type proclamation struct{ create, mod int64 }

func proclamationOf(kv *mvccpb.KeyValue) proclamation {
	return proclamation{kv.CreateRevision, kv.ModRevision}
}

// Observe streams the current leader, each later leader, and the values that they proclaim.
func (s *Door) Observe(r *electionpb.LeaderRequest, stream electionpb.Election_ObserveServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(rpctypes.ErrGRPCStopped) })()
	if err := s.requireLeader(ctx, cancel); err != nil {
		return err
	}

	acc, err := s.resolveAccess(ctx, true /* final */)
	if err != nil {
		return err
	}
	prefix := append(append([]byte(nil), r.Name...), '/')
	s.cancelWhenDenied(ctx, acc, cancel, func(acc access) error { return acc.requireRead(prefix, api.PrefixEnd(prefix)) })

	var sent proclamation
	for {
		res, err := s.leaderOf(ctx, r.Name)
		if err != nil {
			return s.waitError(ctx, err)
		}
		if len(res.Kvs) > 0 && sent != proclamationOf(res.Kvs[0]) {
			if err := stream.Send(&electionpb.LeaderResponse{Header: res.Header, Kv: res.Kvs[0]}); err != nil {
				return err
			}
			sent = proclamationOf(res.Kvs[0])
		}

		// Watch the leader's key or, if there is no leader, the whole prefix for the first candidate.
		next := &api.WatchRequest{Start: prefix, End: api.PrefixEnd(prefix), From: uint64(res.Header.Revision + 1)}
		if len(res.Kvs) > 0 {
			next.Start, next.End, next.Exact = res.Kvs[0].Key, nil, true
		}
		if err := s.forwardProclamations(ctx, next, stream, &sent); err != nil {
			return err
		}
	}
}

// forwardProclamations sends each value that the leader proclaims. It returns nil when the leader must be
// read again: its key was deleted, a first candidate appeared, or the watched revision was compacted.
func (s *Door) forwardProclamations(
	ctx context.Context, r *api.WatchRequest, stream electionpb.Election_ObserveServer, sent *proclamation,
) error {
	user, err := s.authorizeObserve(ctx, r)
	if err != nil {
		return err
	}
	w, err := s.store.Watch(withUser(ctx, user), r)
	if errs.Has(err, errs.Compacted) {
		return nil
	}
	if err != nil {
		return s.waitError(ctx, err)
	}
	defer w.Close()

	for {
		b, err := w.NextEvents(ctx)
		if errs.Has(err, errs.Compacted) {
			return nil
		}
		if err != nil {
			return s.waitError(ctx, err)
		}
		if _, err := s.authorizeObserve(ctx, r); err != nil {
			return err
		}

		for i := range b.Events {
			e := &b.Events[i]
			if !r.Exact || e.Kind == api.EventDelete {
				return nil
			}
			kv := keyValue(&e.KV)
			if err := stream.Send(&electionpb.LeaderResponse{Header: s.header(b.Revision), Kv: kv}); err != nil {
				return err
			}
			*sent = proclamationOf(kv)
		}
	}
}

// authorizeObserve checks the permission for an observer's watch, and returns its user.
func (s *Door) authorizeObserve(ctx context.Context, r *api.WatchRequest) (user string, err error) {
	acc, err := s.resolveAccess(ctx, false /* final */)
	if err != nil {
		return "", err
	}
	if err := acc.requireOnKeys(auth.Watch, r.Start, r.End); err != nil {
		return "", err
	}
	return acc.user, s.authorize(ctx, acc.user, api.Watch.Needs(r)...)
}

// waitError returns the status with which a wait ends. A shutdown, or the cause of a
// cancellation, takes precedence over err.
func (s *Door) waitError(ctx context.Context, err error) error {
	if s.ctx.Err() != nil {
		return rpctypes.ErrGRPCStopped
	}
	if ctx.Err() != nil { // no Raft leader, an invalid token, or the client left
		return grpcError(context.Background(), context.Cause(ctx))
	}
	return grpcError(ctx, err)
}
