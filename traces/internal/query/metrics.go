package query

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"nekoq/traces/api"
	"nekoq/traces/internal/stats"
)

// anyPoints is the limit of points for totals, which read long steps wherever they fit.
const anyPoints = math.MaxInt32

func statsQuery(r api.MetricsRequest) stats.Query {
	return stats.Query{From: r.From, To: r.To, Step: stats.Step(r.Step), Operation: r.Operation}
}

func (s *Service) listServices(ctx context.Context, r *api.ServicesRequest) (*api.ServiceList, error) {
	matches, coverage, err := s.totals(ctx, api.MetricsRequest{Period: r.Period})
	if err != nil {
		return nil, err
	}

	services := stats.Summaries[string]{}
	for name := range matches.Requests {
		services[name], _ = requestsOrCalls(matches, name)
	}
	return &api.ServiceList{Services: figuresByName(services), Coverage: coverage}, nil
}

// requestsOrCalls returns the requests of a service or, if it has none, the calls that it has made.
func requestsOrCalls(matches stats.Matches[string], service string) (_ *stats.Summary, areCalls bool) {
	if requests := matches.Requests[service]; requests.Spans > 0 {
		return requests, false
	}
	return matches.Calls.At(service), true
}

// totals returns the summaries of one service or, without a name, of all.
func (s *Service) totals(ctx context.Context, r api.MetricsRequest) (stats.Matches[string], api.Coverage, error) {
	services := stats.NewMatches[string]()
	r, err := resolveMetrics(r, s.Clock.Now(), anyPoints, anyPoints)
	if err != nil {
		return services, api.Coverage{}, err
	}
	shares, coverage, err := gather(ctx, s, &nodeTotals, limited(s.scans, s.localTotals), func(node string) *nodeMetricsRequest {
		return &nodeMetricsRequest{on(node), r}
	})
	if err != nil {
		return services, coverage, err
	}

	for _, share := range shares {
		if err := services.Requests.MergeEncoded(share.response.Services); err != nil {
			return services, coverage, err
		}
		if err := services.Calls.MergeEncoded(share.response.Calls); err != nil {
			return services, coverage, err
		}
	}
	return services, coverage, nil
}

func (s *Service) localTotals(ctx context.Context, request *nodeMetricsRequest) (*totals, error) {
	r, err := resolveMetrics(request.MetricsRequest, s.Clock.Now(), anyPoints, anyPoints)
	if err != nil {
		return nil, err
	}
	shows := visible(ctx)
	wanted := func(service string) bool { return (r.Service == "" || service == r.Service) && shows(service) }
	services, err := s.Stats.Totals(ctx, statsQuery(r), wanted)
	if err != nil {
		return nil, err
	}

	for _, service := range s.Store.LogServices(r.From, r.To) {
		if wanted(service) {
			services.Requests.At(service)
		}
	}
	return &totals{Services: services.Requests.Encode(), Calls: services.Calls.Encode()}, nil
}

func (s *Service) getMetrics(ctx context.Context, request *api.MetricsRequest) (*api.Metrics, error) {
	r, err := resolveMetrics(*request, s.Clock.Now(), defaultPoints, maxPoints)
	if err := cmp.Or(checkService(r.Service), err); err != nil {
		return nil, err
	}
	shares, coverage, err := gather(ctx, s, &nodeHistory, limited(s.scans, s.localHistory), func(node string) *nodeMetricsRequest {
		return &nodeMetricsRequest{on(node), r}
	})
	if err != nil {
		return nil, err
	}

	points, calls := stats.Summaries[int64]{}, stats.Summaries[int64]{}
	operations := stats.Summaries[string]{}
	for _, share := range shares {
		if err := points.MergeEncoded(share.response.Points); err != nil {
			return nil, err
		}
		if err := calls.MergeEncoded(share.response.Calls); err != nil {
			return nil, err
		}
		if err := operations.MergeEncoded(share.response.Operations); err != nil {
			return nil, err
		}
	}
	if len(points) == 0 {
		points = calls
	}

	metrics := &api.Metrics{
		Step:       r.Step,
		Points:     []api.Point{},
		Operations: figuresByName(stats.TopOperations(operations)),
		Coverage:   coverage,
	}
	slices.SortStableFunc(metrics.Operations, func(a, b api.NamedFigures) int { return cmp.Compare(b.Count, a.Count) })

	var total stats.Summary
	for _, start := range slices.Sorted(maps.Keys(points)) {
		metrics.Points = append(metrics.Points, api.Point{Time: time.Unix(start, 0).UTC(), Figures: points[start].Figures()})
		total.Merge(points[start])
	}
	metrics.Total = total.Figures()
	return metrics, nil
}

func (s *Service) localHistory(ctx context.Context, request *nodeMetricsRequest) (*history, error) {
	r, err := resolveMetrics(request.MetricsRequest, s.Clock.Now(), defaultPoints, maxPoints)
	if err != nil {
		return nil, err
	}
	points, operations, err := s.Stats.History(ctx, statsQuery(r), r.Service)
	return &history{Points: points.Requests.Encode(), Calls: points.Calls.Encode(), Operations: operations.Encode()}, err
}

func figuresByName(summaries stats.Summaries[string]) []api.NamedFigures {
	list := make([]api.NamedFigures, 0, len(summaries))
	for _, name := range slices.Sorted(maps.Keys(summaries)) {
		list = append(list, api.NamedFigures{Name: name, Figures: summaries[name].Figures()})
	}
	return list
}
