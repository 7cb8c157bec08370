package numgen

import (
	"context"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/operation"
)

// Operations returns the service's operations, bound to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Issue.AppendTo(api.Issue.Do(s.Issue), s.appendIssued),
		api.Create.Do(func(ctx context.Context, req *api.CreateRequest) (*api.Made, error) {
			g, created, err := s.Create(ctx, *req)
			if err != nil {
				return nil, err
			}
			return &api.Made{Generator: *g, New: created}, nil
		}),
		api.Get.DoValue(s.Get), api.List.DoValue(s.List), api.Update.DoValue(s.Update), api.Set.DoValue(s.Set),
		api.Decode.DoValue(s.Decode), api.Workers.DoValue(s.Workers),
		api.Delete.Do(func(ctx context.Context, req *api.DeleteRequest) (*operation.Empty, error) {
			return &operation.Empty{}, s.Delete(ctx, req.Name)
		}),

		api.AcquireWorker.DoValue(s.AcquireWorker), api.ExtendWorker.DoValue(s.ExtendWorker), api.LeaseSegment.DoValue(s.LeaseSegment),
		api.ReleaseWorker.Do(func(ctx context.Context, req *idgen.ReleaseRequest) (*operation.Empty, error) {
			return &operation.Empty{}, s.ReleaseWorker(ctx, *req)
		}),
		api.ReturnSegment.Do(func(ctx context.Context, req *api.ReturnSegmentRequest) (*operation.Empty, error) {
			return &operation.Empty{}, s.ReturnSegment(ctx, *req)
		}),
		api.GetLeaseTerms.Do(func(ctx context.Context, req *api.DeleteRequest) (*api.LeaseTerms, error) {
			return s.Terms(ctx, req.Name)
		}),
	}
}

// Issue generates req.Count IDs and appends them to req.Into.
func (s *Service) Issue(ctx context.Context, req *api.IDsRequest) (*api.IDs, error) {
	kind, packed, created, err := s.Append(ctx, req.Into, req.Name, req.Count)
	if err != nil {
		return nil, err
	}
	return &api.IDs{Kind: kind, Packed: packed, Created: created}, nil
}

// appendIssued is the fast path of Issue for the client port. It generates the IDs directly into the
// response buffer, after a header byte.
func (s *Service) appendIssued(ctx context.Context, req *api.IDsRequest, dst []byte) ([]byte, error) {
	start := len(dst)
	kind, out, created, err := s.Append(ctx, append(dst, 0), req.Name, req.Count)
	if err != nil {
		return nil, err
	}
	out[start] = api.IDsHead(kind, created)
	return out, nil
}
