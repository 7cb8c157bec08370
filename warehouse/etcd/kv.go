package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"nekoq/services/auth"
	"nekoq/warehouse/api"
)

// Range implements etcd's KV.
func (s *Door) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	s.metrics.ranges.Inc()
	if err := checkRange(r); err != nil {
		return nil, err
	}

	acc, err := s.authorizeRange(ctx, r)
	if err != nil {
		return nil, err
	}
	res, err := s.store.Range(withUser(ctx, acc.user), rangeRequest(r))
	if err != nil {
		return nil, grpcError(ctx, err)
	}

	if err = s.recheckAccess(ctx, acc, func(acc access) error { return acc.requireRead(r.Key, r.RangeEnd) }); err != nil {
		return nil, err
	}
	return rangeResponse(s.header(res.Revision), &res), nil
}

// authorizeRange checks a read against this node's users and roles, which saves a round trip. The data
// that is then read may be newer than they are, so the caller must follow with recheckAccess. A denied
// linearizable read is checked again against the latest users and roles.
func (s *Door) authorizeRange(ctx context.Context, r *pb.RangeRequest) (access, error) {
	if r.Serializable {
		if err := s.requireLeader(ctx, nil); err != nil {
			return access{}, err
		}
	}

	acc, err := s.resolveAccess(ctx, false /* final */)
	if r.Serializable {
		acc.markFinal(ctx, s)
	}
	for retry := true; retry; retry = !r.Serializable && s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = s.authorizeRead(ctx, acc, r.Key, r.RangeEnd)
		}
	}
	return acc, err
}

func (s *Door) authorizeRead(ctx context.Context, acc access, key, end []byte) error {
	if err := acc.requireRead(key, end); err != nil {
		return err
	}
	return s.authorizeKeys(ctx, acc.user, auth.Read, key, end)
}

// recheckAccess runs check again if users or roles changed during a read, because the data may be newer
// than the permissions that allowed it. Otherwise it only checks that the token is still valid.
func (s *Door) recheckAccess(ctx context.Context, acc access, check func(access) error) error {
	users := s.localAuth()
	if users.Enabled == acc.authEnabled && users.Revision == acc.authRevision {
		return s.checkToken(&acc)
	}
	acc, err := s.identify(ctx, users)
	if err != nil {
		return err
	}
	return check(acc)
}

// Put implements etcd's KV.
func (s *Door) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	s.metrics.puts.Inc()
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if int64(len(r.Key)+len(r.Value)) > s.cfg.MaxRequestBytes {
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}

	op := putOp(r)
	var res api.PutResult
	acc, err := s.resolveAccess(ctx, false /* final */)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = s.authorizePut(ctx, acc, r)
		}
		if err == nil {
			res, err = s.store.Put(withAuthGuard(ctx, &acc, op.Lease), &op)
		}
	}
	if err != nil {
		return nil, grpcError(ctx, err, missingKey)
	}

	out := &pb.PutResponse{Header: s.header(res.Revision)}
	if r.PrevKv && res.Prev != nil {
		out.PrevKv = keyValue(res.Prev)
	}
	return out, nil
}

func (s *Door) authorizePut(ctx context.Context, acc access, r *pb.PutRequest) error {
	if err := acc.requireOnKeys(auth.Write, r.Key, nil); err != nil {
		return err
	}
	if r.Lease != 0 { // the key is deleted when the lease ends
		if err := acc.requireOnKeys(auth.Delete, r.Key, nil); err != nil {
			return err
		}
	}

	if r.PrevKv {
		if err := acc.requireRead(r.Key, nil); err != nil {
			return err
		}
	}
	return s.authorizeKeys(ctx, acc.user, auth.Write, r.Key, nil)
}

// DeleteRange implements etcd's KV.
func (s *Door) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	s.metrics.deletes.Inc()
	if len(r.Key) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	if int64(len(r.Key)+len(r.RangeEnd)) > s.cfg.MaxRequestBytes {
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}

	op := deleteOp(r)
	var res api.DeleteResult
	acc, err := s.resolveAccess(ctx, false /* final */)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = s.authorizeDelete(ctx, acc, r)
		}
		if err == nil {
			res, err = s.store.Delete(withAuthGuard(ctx, &acc), &op)
		}
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return deleteResponse(s.header(res.Revision), &res), nil
}

func (s *Door) authorizeDelete(ctx context.Context, acc access, r *pb.DeleteRangeRequest) error {
	if err := acc.requireOnKeys(auth.Delete, r.Key, r.RangeEnd); err != nil {
		return err
	}
	if r.PrevKv {
		if err := acc.requireRead(r.Key, r.RangeEnd); err != nil {
			return err
		}
	}
	return s.authorizeKeys(ctx, acc.user, auth.Delete, r.Key, r.RangeEnd)
}

// Compact implements etcd's KV.
func (s *Door) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	acc, err := s.requireRootFor(ctx, api.Compact.Needs(nil)...)
	if err != nil {
		return nil, err
	}
	if r.Revision <= 0 {
		return s.compactNonPositive(ctx, r.Revision)
	}
	h, err := s.store.CompactTo(withUser(ctx, acc.user), uint64(r.Revision), r.Physical)
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.CompactionResponse{Header: s.header(h.Revision)}, nil
}

// compactNonPositive handles a compaction to a revision <= 0, which changes nothing. A negative revision
// is always rejected. Revision 0 is rejected once history has been compacted, which a read at revision 1
// detects.
func (s *Door) compactNonPositive(ctx context.Context, rev int64) (*pb.CompactionResponse, error) {
	if rev < 0 {
		return nil, rpctypes.ErrGRPCCompacted
	}
	res, err := s.store.Range(ctx, &api.RangeRequest{Span: api.One([]byte{0}), Revision: 1, CountOnly: true})
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.CompactionResponse{Header: s.header(res.Revision)}, nil
}

// requireRoot rejects all callers but root, if authentication is enabled. resource is the name passed to
// the authorizer.
func (s *Door) requireRoot(ctx context.Context, resource string) (access, error) {
	return s.requireRootFor(ctx, etcdPermission(auth.Admin, resource))
}

// requireRootFor is requireRoot with explicit permissions, for methods that are also warehouse operations.
func (s *Door) requireRootFor(ctx context.Context, required ...auth.Demand) (access, error) {
	acc, err := s.resolveAccess(ctx, true /* final */)
	if err != nil {
		return acc, err
	}
	if err := acc.requireRoot(); err != nil {
		return acc, err
	}
	return acc, s.authorize(ctx, acc.user, required...)
}

func checkRange(r *pb.RangeRequest) error {
	if len(r.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if r.SortOrder < 0 || r.SortOrder > pb.RangeRequest_DESCEND || r.SortTarget < 0 || r.SortTarget > pb.RangeRequest_VALUE {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func rangeRequest(r *pb.RangeRequest) *api.RangeRequest {
	out := &api.RangeRequest{
		Span: api.Span{Key: r.Key, End: r.RangeEnd}, Limit: max(r.Limit, 0), Revision: uint64(max(r.Revision, 0)),
		SortBy: api.SortTarget(r.SortTarget), Order: api.SortOrder(r.SortOrder),
		Stale: r.Serializable, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
		MinMod: uint64(max(r.MinModRevision, 0)), MinCreate: uint64(max(r.MinCreateRevision, 0)),
		MaxMod: uint64(max(r.MaxModRevision, 0)), MaxCreate: uint64(max(r.MaxCreateRevision, 0)),
	}

	// If the sort target is not the key, etcd sorts even when no order is given.
	if out.SortBy != api.SortByKey && out.Order == api.Unsorted {
		out.Order = api.Ascending
	}
	if r.MaxModRevision < 0 || r.MaxCreateRevision < 0 {
		out.MinMod = 1<<63 - 1 // no key matches a negative maximum
	}
	return out
}

func rangeResponse(h *pb.ResponseHeader, res *api.RangeResult) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, Kvs: keyValues(res.Items), More: res.More, Count: int64(res.Count)}
}

// keyValues converts items to etcd's type, and allocates the structs in one block.
func keyValues(items []api.KV) []*mvccpb.KeyValue {
	if len(items) == 0 {
		return nil
	}
	block := make([]mvccpb.KeyValue, len(items))
	out := make([]*mvccpb.KeyValue, len(items))
	for i := range items {
		fillKeyValue(&block[i], &items[i])
		out[i] = &block[i]
	}
	return out
}

func keyValue(kv *api.KV) *mvccpb.KeyValue {
	out := &mvccpb.KeyValue{}
	fillKeyValue(out, kv)
	return out
}

func fillKeyValue(out *mvccpb.KeyValue, kv *api.KV) {
	out.Key, out.Value = kv.Key, kv.Value
	out.CreateRevision, out.ModRevision = int64(kv.CreateRevision), int64(kv.ModRevision)
	out.Version, out.Lease = int64(kv.Version), int64(kv.Lease)
}

func putOp(r *pb.PutRequest) api.PutOp {
	return api.PutOp{
		Key: r.Key, Value: r.Value, Lease: uint64(r.Lease), Prev: r.PrevKv, IgnoreValue: r.IgnoreValue, IgnoreLease: r.IgnoreLease,
	}
}

func deleteOp(r *pb.DeleteRangeRequest) api.DeleteOp {
	return api.DeleteOp{Span: api.Span{Key: r.Key, End: r.RangeEnd}, Prev: r.PrevKv}
}

func deleteResponse(h *pb.ResponseHeader, res *api.DeleteResult) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: int64(res.Deleted), PrevKvs: keyValues(res.Prev)}
}
