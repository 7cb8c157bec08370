package warehouse

import (
	"context"

	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// needsParts reports whether a delete is too large for one revision and may take several. One that
// returns the deleted values, or is a step of a transaction, may not.
func (s *Service) needsParts(ctx context.Context, op *api.DeleteOp) (bool, error) {
	if op.Single() || op.Prev || replica.IsStep(ctx) {
		return false, nil
	}

	v, err := s.view(ctx, true)
	if err != nil {
		return false, err
	}
	defer v.Release()
	if table.SpanCost(v.View, op.Span) < table.MaxRevisionKeyBytes { // the least cost at which a limit is reached
		return false, nil
	}

	v.Until(ctx)
	fits, err := table.FitsRevision(v.View, op.Span)
	return !fits, v.whole(err)
}

// deleteInParts deletes a span in key order, with one revision for each part. A retry deletes what is left.
func (s *Service) deleteInParts(ctx context.Context, op *api.DeleteOp) (all api.DeleteResult, err error) {
	ctx = replica.Continued(ctx)
	for rest := op.Span; ; {
		cut, part, err := s.deletePart(ctx, rest, op.Holding)
		if err != nil && all.Deleted > 0 {
			err = replica.Partial(err, "the first %d keys were deleted", all.Deleted)
		}
		if err != nil {
			return api.DeleteResult{}, err
		}

		all.Header, all.Deleted = part.Header, all.Deleted+part.Deleted
		if cut == nil {
			return all, nil
		}
		rest.Key = cut
	}
}

// deletePart deletes the first keys of a span, and returns the key at which the rest begins, or nil.
func (s *Service) deletePart(ctx context.Context, span api.Span, holding []api.Token) (cut []byte, part *api.DeleteResult, err error) {
	v, err := s.view(ctx, true)
	if err != nil {
		return nil, nil, err
	}
	cut, err = table.CutSpan(v.View, span)
	v.Release()
	if err != nil {
		return nil, nil, err
	}

	if cut != nil {
		span.End = cut
	}
	res, err := s.writeIf(ctx, span.Key, api.Condition{}, holding, api.Op{Delete: &api.DeleteOp{Span: span}})
	if err != nil {
		return nil, nil, err
	}
	return cut, res.Delete, nil
}
