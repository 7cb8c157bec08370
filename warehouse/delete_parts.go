package warehouse

import (
	"context"

	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// needsParts reports whether a delete must be split into several revisions because it is too large for
// one. A delete that returns the deleted values, or is a step of a cross-service transaction, is never
// split.
func (s *Service) needsParts(ctx context.Context, op *api.DeleteOp) (bool, error) {
	if op.Single() || op.Prev || replica.IsStep(ctx) {
		return false, nil
	}

	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return false, err
	}
	defer v.Release()
	if table.SpanCost(v.View, op.Span) < table.MaxRevisionKeyBytes { // no limit can be reached below this cost
		return false, nil
	}

	v.Until(ctx)
	fits, err := table.FitsRevision(v.View, op.Span)
	return !fits, v.scanErr(err)
}

// deleteInParts deletes a span in key order, with one revision for each part. A retry deletes what is left.
func (s *Service) deleteInParts(ctx context.Context, op *api.DeleteOp) (total api.DeleteResult, err error) {
	ctx = replica.Continued(ctx)
	for rest := op.Span; ; {
		cut, part, err := s.deletePart(ctx, rest, op.Holding)
		if err != nil && total.Deleted > 0 {
			err = replica.Partial(err, "the first %d keys were deleted", total.Deleted)
		}
		if err != nil {
			return api.DeleteResult{}, err
		}

		total.Header, total.Deleted = part.Header, total.Deleted+part.Deleted
		if cut == nil {
			return total, nil
		}
		rest.Key = cut
	}
}

// deletePart deletes the first keys of a span, and returns the key at which the rest begins, or nil.
func (s *Service) deletePart(ctx context.Context, span api.Span, holding []api.Token) (cut []byte, part *api.DeleteResult, err error) {
	v, err := s.view(ctx, true /* stale */)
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
