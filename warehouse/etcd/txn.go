package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// Txn implements etcd's KV.
func (s *Door) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	s.metrics.txns.Inc()
	if err := checkTxn(r, s.cfg.MaxTxnOps); err != nil {
		return nil, err
	}

	t, err := txnFromProto(r)
	if err != nil {
		return nil, err
	}
	if err := warehouse.CheckKeys(t); err != nil {
		return nil, grpcError(ctx, err)
	}

	isRead := isReadOnly(r)
	if !isRead && int64(proto.Size(r)) > s.cfg.MaxRequestBytes {
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}
	if isRead {
		if err := s.requireLeader(ctx, nil); err != nil {
			return nil, err
		}
	}

	var res api.TxnResult
	acc, err := s.resolveAccess(ctx, false /* final */)
	if isRead && isSerializable(r) { // a serializable read is also authorized from local state
		acc.markFinal(ctx, s)
	}
	var leases []uint64
	if acc.authEnabled {
		leases = appendLeases(nil, r)
	}

	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = s.authorizeTxn(ctx, acc, r)
		}
		if err == nil {
			err = acc.requireUser() // an empty transaction names no key, but returns the revision
		}
		if err == nil {
			res, err = s.store.Txn(withAuthGuard(ctx, &acc, leases...), t)
		}
	}
	if err != nil {
		return nil, grpcError(ctx, err, missingKey)
	}

	if isRead {
		if err := s.recheckAccess(ctx, acc, func(acc access) error { return s.authorizeTxn(ctx, acc, r) }); err != nil {
			return nil, err
		}
	}
	return txnResponse(s.header(res.Revision), &res), nil
}

func checkTxn(r *pb.TxnRequest, maxOps int) error {
	n := max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	if n > maxOps {
		return rpctypes.ErrGRPCTooManyOps
	}

	for _, c := range r.GetCompare() {
		if len(c.GetKey()) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}

	// Nested transactions get the part of the limit that this level has not used.
	for _, ops := range [...][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if err := checkOp(op, maxOps-n); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOp(op *pb.RequestOp, maxOps int) error {
	switch o := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(o.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		if len(o.RequestDeleteRange.GetKey()) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
		return nil
	case *pb.RequestOp_RequestTxn:
		return checkTxn(o.RequestTxn, maxOps)
	}
	return rpctypes.ErrGRPCKeyNotFound
}

func isReadOnly(r *pb.TxnRequest) bool {
	return everyOp(r, func(op *pb.RequestOp) bool { return op.GetRequestPut() == nil && op.GetRequestDeleteRange() == nil })
}

func isSerializable(r *pb.TxnRequest) bool {
	return everyOp(r, func(op *pb.RequestOp) bool { return op.GetRequestRange().GetSerializable() })
}

// everyOp reports whether ok holds for every operation in both branches. It descends into nested transactions.
func everyOp(r *pb.TxnRequest, ok func(op *pb.RequestOp) bool) bool {
	for _, ops := range [...][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if t := op.GetRequestTxn(); t != nil {
				if !everyOp(t, ok) {
					return false
				}
			} else if !ok(op) {
				return false
			}
		}
	}
	return true
}

// appendLeases appends the leases to which either branch of a transaction attaches keys.
func appendLeases(out []uint64, r *pb.TxnRequest) []uint64 {
	everyOp(r, func(op *pb.RequestOp) bool {
		if p := op.GetRequestPut(); p.GetLease() != 0 {
			out = append(out, uint64(p.Lease))
		}
		return true
	})
	return out
}

// authorizeTxn checks the comparisons and both branches, because it is not yet known which branch will run.
func (s *Door) authorizeTxn(ctx context.Context, acc access, r *pb.TxnRequest) error {
	if !acc.authEnabled && s.authorizerAllowsAll() {
		return nil
	}

	for _, c := range r.Compare {
		if err := s.authorizeRead(ctx, acc, c.Key, c.RangeEnd); err != nil {
			return err
		}
	}

	for _, ops := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if err := s.authorizeOp(ctx, acc, op); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Door) authorizeOp(ctx context.Context, acc access, op *pb.RequestOp) error {
	switch o := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return s.authorizeRead(ctx, acc, o.RequestRange.Key, o.RequestRange.RangeEnd)
	case *pb.RequestOp_RequestPut:
		return s.authorizePut(ctx, acc, o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return s.authorizeDelete(ctx, acc, o.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return s.authorizeTxn(ctx, acc, o.RequestTxn)
	}
	return nil
}

func txnFromProto(r *pb.TxnRequest) (*api.Txn, error) {
	t := &api.Txn{}
	if n := len(r.Compare); n > 0 {
		t.If = make([]api.Compare, n)
		for i, c := range r.Compare {
			if err := compareFromProto(&t.If[i], c); err != nil {
				return nil, err
			}
		}
	}

	var err error
	if t.Then, err = opsFromProto(r.Success); err == nil {
		t.Else, err = opsFromProto(r.Failure)
	}
	return t, err
}

// compareFromProto converts a comparison. If its operand belongs to a different target than c.Target, the
// zero value is used.
func compareFromProto(out *api.Compare, c *pb.Compare) error {
	out.Span = api.Span{Key: c.Key, End: c.RangeEnd}
	switch c.Result {
	case pb.Compare_EQUAL:
		out.Result = api.Equal
	case pb.Compare_GREATER:
		out.Result = api.Greater
	case pb.Compare_LESS:
		out.Result = api.Less
	case pb.Compare_NOT_EQUAL:
		out.Result = api.NotEqual
	default:
		return invalidCompare("result", int32(c.Result))
	}

	switch c.Target {
	case pb.Compare_VERSION:
		out.Target, out.Number = api.CompareVersion, c.GetVersion()
	case pb.Compare_CREATE:
		out.Target, out.Number = api.CompareCreate, c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Target, out.Number = api.CompareMod, c.GetModRevision()
	case pb.Compare_VALUE:
		out.Target, out.Value = api.CompareValue, c.GetValue()
	case pb.Compare_LEASE:
		out.Target, out.Number = api.CompareLease, c.GetLease()
	default:
		return invalidCompare("target", int32(c.Target))
	}
	return nil
}

func opsFromProto(in []*pb.RequestOp) ([]api.Op, error) {
	if len(in) == 0 {
		return nil, nil
	}

	out := make([]api.Op, len(in))
	for i, op := range in {
		switch o := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			out[i].Range = rangeRequest(o.RequestRange)
		case *pb.RequestOp_RequestPut:
			out[i].Put = new(putOp(o.RequestPut))
		case *pb.RequestOp_RequestDeleteRange:
			out[i].Delete = new(deleteOp(o.RequestDeleteRange))
		case *pb.RequestOp_RequestTxn:
			t, err := txnFromProto(o.RequestTxn)
			if err != nil {
				return nil, err
			}
			out[i].Txn = t
		}
	}
	return out, nil
}

func txnResponse(h *pb.ResponseHeader, res *api.TxnResult) *pb.TxnResponse {
	out := &pb.TxnResponse{Header: h, Succeeded: res.Succeeded, Responses: make([]*pb.ResponseOp, len(res.Ops))}
	for i := range res.Ops {
		out.Responses[i] = responseOp(&res.Ops[i])
	}
	return out
}

// responseOp converts the result of one operation. As in etcd, its header has only the revision, and the
// header of a nested transaction is empty.
func responseOp(o *api.OpResult) *pb.ResponseOp {
	h := &pb.ResponseHeader{Revision: int64(o.Revision)}
	switch {
	case o.Range != nil:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(h, o.Range)}}
	case o.Put != nil:
		p := &pb.PutResponse{Header: h}
		if o.Put.Prev != nil {
			p.PrevKv = keyValue(o.Put.Prev)
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: p}}
	case o.Delete != nil:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleteResponse(h, o.Delete)}}
	case o.Txn != nil:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(&pb.ResponseHeader{}, o.Txn)}}
	}
	return &pb.ResponseOp{}
}
