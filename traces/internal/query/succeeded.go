package query

import (
	"context"
	"slices"

	"nekoq/traces/api"
	"nekoq/traces/internal/store"
)

// maxSucceededRounds limits how often one query searches again. Each round adds up to maxLimit traces to
// nodeFindRequest.Except.
const maxSucceededRounds = 8

// findSucceeded finds traces without a failed span. A match by one span is not enough: a failed trace usually has
// good spans too, and its failed span may be on another node. So each round asks all nodes about the matches, and
// the next one searches without those that have failed.
func (s *Service) findSucceeded(ctx context.Context, r api.FindRequest) (*api.TraceList, error) {
	wanted := r.Limit
	var except []string
	for round := 1; ; round++ {
		list, err := s.findBySpan(ctx, r, except)
		if err != nil {
			return nil, err
		}
		hasMore := len(list.Traces) == r.Limit

		failed, err := s.dropFailed(ctx, list)
		if err != nil {
			return nil, err
		}

		switch {
		case len(list.Traces) >= wanted:
			list.Traces = list.Traces[:wanted]
			return list, nil
		case !hasMore || list.Incomplete:
			return list, nil
		case round == maxSucceededRounds:
			list.Incomplete = true
			return list, nil
		}

		except = append(except, failed...)
		r.Limit = min(4*r.Limit, maxLimit)
	}
}

// dropFailed removes the failed traces from a list, and returns their IDs. If a node cannot check all traces, the
// list ends before the first unchecked one.
func (s *Service) dropFailed(ctx context.Context, list *api.TraceList) (failed []string, err error) {
	ids := make([]string, len(list.Traces))
	for i, match := range list.Traces {
		ids[i] = match.TraceID
	}
	shares, coverage, err := gather(ctx, s, &nodeFailed, limited(s.scans, s.localFailed), func(node string) *nodeFailedRequest {
		return &nodeFailedRequest{on(node), ids}
	})
	if err != nil {
		return nil, err
	}

	list.MissingNodes = append(list.MissingNodes, coverage.MissingNodes...)
	slices.Sort(list.MissingNodes)
	list.MissingNodes = slices.Compact(list.MissingNodes)

	checked := len(ids)
	for _, share := range shares {
		checked = min(checked, len(share.response.Failed))
	}
	list.Incomplete = list.Incomplete || checked < len(ids)

	succeeded := []api.TraceMatch{}
	for i, match := range list.Traces[:checked] {
		if slices.ContainsFunc(shares, func(share nodeResponse[failedTraces]) bool { return share.response.Failed[i] }) {
			failed = append(failed, match.TraceID)
		} else {
			succeeded = append(succeeded, match)
		}
	}
	list.Traces = succeeded
	return failed, nil
}

func (s *Service) localFailed(ctx context.Context, r *nodeFailedRequest) (*failedTraces, error) {
	ids, err := parseTraceIDs(r.TraceIDs)
	if err != nil {
		return nil, err
	}
	failed, err := s.Store.Failed(ctx, ids, visible(ctx))
	return &failedTraces{Failed: failed}, err
}

func parseTraceIDs(texts []string) (ids [][16]byte, err error) {
	ids = make([][16]byte, len(texts))
	for i, text := range texts {
		if ids[i], err = store.ParseTraceID(text); err != nil {
			return nil, err
		}
	}
	return ids, nil
}
