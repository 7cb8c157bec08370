package query

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/traces/api"
	"nekoq/traces/internal/store"
)

// mapSample is the number of spans that each node contributes to the map.
const mapSample = 20_000

func (s *Service) getTrace(ctx context.Context, r *api.TraceRequest) (*api.Trace, error) {
	id, err := store.ParseTraceID(r.TraceID)
	if err != nil {
		return nil, err
	}
	shares, coverage, err := gather(ctx, s, &nodeTrace, limited(s.scans, s.localTrace), func(node string) *nodeTraceRequest {
		return &nodeTraceRequest{on(node), *r}
	})
	if err != nil {
		return nil, err
	}

	trace := &api.Trace{TraceID: hex.EncodeToString(id[:]), Coverage: coverage}
	for _, share := range shares {
		trace.Spans = append(trace.Spans, share.response.Spans...)
		trace.Truncated = trace.Truncated || share.response.Truncated
	}
	if len(trace.Spans) == 0 {
		return nil, traceNotFound(trace.TraceID, coverage.MissingNodes)
	}

	// A sender that retries may have reached two nodes.
	slices.SortFunc(trace.Spans, func(a, b api.Span) int { return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(a.SpanID, b.SpanID)) })
	trace.Spans = uniqueBy(trace.Spans, func(span api.Span) [2]string { return [2]string{span.SpanID, span.Service} })
	if n := fitting(trace.Spans, api.MaxTraceSpans); n < len(trace.Spans) {
		trace.Spans, trace.Truncated = trace.Spans[:n], true
	}
	return trace, nil
}

func traceNotFound(id string, missing []string) error {
	if len(missing) > 0 {
		return errs.New(errs.NotFound, "trace %s not found; it may be on a node that did not respond: %s", id, strings.Join(missing, ", "))
	}
	return errs.New(errs.NotFound, "trace %s not found; it may not have been sampled, or may have been dropped to make room", id)
}

func (s *Service) localTrace(ctx context.Context, r *nodeTraceRequest) (*api.Trace, error) {
	id, err := store.ParseTraceID(r.TraceID)
	if err != nil {
		return nil, err
	}
	spans, truncated, err := s.Store.Trace(ctx, id, visible(ctx))
	return &api.Trace{Spans: spans, Truncated: truncated}, err
}

func (s *Service) findTraces(ctx context.Context, request *api.FindRequest) (*api.TraceList, error) {
	r, err := resolveFind(*request, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	if r.Succeeded {
		return s.findSucceeded(ctx, r)
	}
	return s.findBySpan(ctx, r, nil)
}

// findBySpan finds the traces that have a matching span, and skips those in except.
func (s *Service) findBySpan(ctx context.Context, r api.FindRequest, except []string) (*api.TraceList, error) {
	shares, coverage, err := gather(ctx, s, &nodeFind, limited(s.scans, s.localFind), func(node string) *nodeFindRequest {
		return &nodeFindRequest{on(node), r, except}
	})
	if err != nil {
		return nil, err
	}

	list := &api.TraceList{Traces: []api.TraceMatch{}, Coverage: coverage}
	for _, share := range shares {
		list.Traces = append(list.Traces, share.response.Traces...)
		list.Incomplete = list.Incomplete || share.response.Incomplete
	}

	newestFirst := func(a, b api.TraceMatch) int {
		return cmp.Or(b.Start.Compare(a.Start), cmp.Compare(a.TraceID, b.TraceID))
	}
	slices.SortFunc(list.Traces, func(a, b api.TraceMatch) int { return cmp.Or(cmp.Compare(b.Duration, a.Duration), newestFirst(a, b)) })
	list.Traces = uniqueBy(list.Traces, func(m api.TraceMatch) string { return m.TraceID })
	if r.Order == api.Newest {
		slices.SortFunc(list.Traces, newestFirst)
	}
	list.Traces = list.Traces[:min(len(list.Traces), r.Limit)]
	return list, nil
}

func (s *Service) localFind(ctx context.Context, request *nodeFindRequest) (*api.TraceList, error) {
	r, err := resolveFind(request.FindRequest, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	except, err := parseTraceIDs(request.Except)
	if err != nil {
		return nil, err
	}

	matches, incomplete, err := s.Store.Find(ctx, &r, visible(ctx), except...)
	if err == nil && r.Order == api.Newest {
		// The newest span of a trace is usually a short leaf, which says little about the trace.
		err = s.Store.ReplaceWithLongest(ctx, &r, visible(ctx), matches)
	}
	return &api.TraceList{Traces: matches, Incomplete: incomplete}, err
}

// getMap joins spans to their parents, which other nodes may have received.
func (s *Service) getMap(ctx context.Context, r *api.MapRequest) (*api.Map, error) {
	period, err := resolvePeriod(r.Period, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	shares, coverage, err := gather(ctx, s, &nodeLinks, limited(s.scans, s.localLinks), func(node string) *nodeLinksRequest {
		return &nodeLinksRequest{on(node), period}
	})
	if err != nil {
		return nil, err
	}

	spans, traces := map[[2]string]link{}, map[string]bool{}
	for _, share := range shares {
		for _, span := range share.response.Spans {
			spans[[2]string{span.Trace, span.Span}], traces[span.Trace] = span, true
		}
	}

	calls := map[[2]string]api.Call{}
	for _, span := range spans {
		parent, ok := spans[[2]string{span.Trace, span.Parent}]
		if !ok || parent.Service == span.Service {
			continue
		}
		pair := [2]string{parent.Service, span.Service}
		call := calls[pair]
		call.From, call.To, call.Count = parent.Service, span.Service, call.Count+1
		if span.Error {
			call.Errors++
		}
		calls[pair] = call
	}

	result := &api.Map{Calls: slices.AppendSeq([]api.Call{}, maps.Values(calls)), Traces: len(traces), Coverage: coverage}
	slices.SortFunc(result.Calls, func(a, b api.Call) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return result, nil
}

func (s *Service) localLinks(ctx context.Context, r *nodeLinksRequest) (*links, error) {
	period, err := resolvePeriod(r.Period, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	sample, err := s.Store.Links(ctx, period.From, period.To, mapSample)
	if err != nil {
		return nil, err
	}

	result, shows := new(links), visible(ctx)
	for _, l := range sample {
		if shows(l.Service) {
			result.Spans = append(result.Spans, link{
				hex.EncodeToString(l.TraceID[:]),
				hex.EncodeToString(l.SpanID[:]),
				hex.EncodeToString(l.ParentID[:]),
				l.Service,
				l.Error,
			})
		}
	}
	return result, nil
}

// uniqueBy keeps the first item with each key.
func uniqueBy[T any, K comparable](items []T, key func(T) K) []T {
	seen, unique := make(map[K]bool, len(items)), items[:0]
	for _, item := range items {
		if k := key(item); !seen[k] {
			seen[k], unique = true, append(unique, item)
		}
	}
	return unique
}
