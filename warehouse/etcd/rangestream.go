package etcd

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/warehouse/api"
)

// rangePartBytes is the size of keys and values at which RangeStream ends a part. A part exceeds it by at
// most one key and its value.
const rangePartBytes = 256 << 10

// RangeStream implements the KV method that etcd 3.7 added. It sends the response of Range in parts, all
// read at the same revision.
func (s *Door) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	s.metrics.ranges.Inc()
	if err := checkRangeStream(r); err != nil {
		return err
	}
	ctx := stream.Context()

	acc, err := s.authorizeRange(ctx, r)
	if err != nil {
		return err
	}

	req := rangeRequest(r)
	req.SortBy, req.Order = api.SortByKey, api.Ascending // a sort target without an order is ignored
	err = s.store.Parts(ctx, req, rangePartBytes, func(part *api.RangeResult, last bool) error {
		// Check before every part, so that a revoked permission ends the stream.
		if err := s.recheckAccess(ctx, acc, func(acc access) error { return acc.requireRead(r.Key, r.RangeEnd) }); err != nil {
			return err
		}
		out := &pb.RangeResponse{Kvs: keyValues(part.Items)}
		if last {
			out = rangeResponse(s.header(part.Revision), part)
		}
		return stream.Send(&pb.RangeStreamResponse{RangeResponse: out})
	})
	return grpcError(ctx, err)
}

// checkRangeStream validates r, and rejects the options that etcd's RangeStream does not support either.
func checkRangeStream(r *pb.RangeRequest) error {
	if err := checkRange(r); err != nil {
		return err
	}
	if r.SortOrder != pb.RangeRequest_NONE && (r.SortOrder != pb.RangeRequest_ASCEND || r.SortTarget != pb.RangeRequest_KEY) {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0 {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}
