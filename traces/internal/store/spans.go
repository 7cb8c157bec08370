package store

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"nekoq/services/operation"
	"nekoq/traces/api"
)

const maxTraceBytes = 8 << 20

// Trace returns the spans of a trace whose service is visible, by start time and each once.
// It reports whether it has left some out because of a limit or of damage.
func (s *Store) Trace(ctx context.Context, id [16]byte, visible func(service string) bool) (spans []api.Span, truncated bool, err error) {
	type key struct {
		id      [8]byte
		service string
	}
	seen, size, services := map[key]bool{}, 0, visibility{check: visible}
	collect := func(b block) {
		for r := range b.all() {
			if r.traceID != id || !services.allows(r.service) || seen[key{r.spanID, services.service}] {
				continue
			}
			span, n := r.span()
			if size += n; size > maxTraceBytes || len(spans) == api.MaxTraceSpans {
				truncated = true
				return
			}
			spans, seen[key{r.spanID, services.service}] = append(spans, span), true
		}
	}

	// Newest first: a root span ends last, and should be part of a truncated trace.
	q := s.newScan(ctx, &s.spans)
	defer q.close()
	collect(q.head)
	for _, c := range q.byTrace(always, id) {
		if truncated || !q.proceed() {
			break
		}
		collect(q.read(c))
	}

	slices.SortFunc(spans, func(a, b api.Span) int { return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(a.SpanID, b.SpanID)) })
	return spans, truncated || q.incomplete, q.err
}

// spanSearch is a scan for the spans that a request selects. A span belongs to the period in which it starts.
type spanSearch struct {
	*scan
	req      *api.FindRequest
	period   period
	services visibility
}

func (s *Store) newSpanSearch(ctx context.Context, req *api.FindRequest, visible func(service string) bool) (*spanSearch, error) {
	attributes, err := api.ParseAttributeFilter(req.Attributes)
	if err != nil {
		return nil, err
	}

	q := &spanSearch{scan: s.newScan(ctx, &s.spans), req: req, period: periodOf(req.From, req.To)}
	q.attributes = attributes
	q.services.check = func(service string) bool {
		return (req.Service == "" || service == req.Service) && (visible == nil || visible(service))
	}
	return q, nil
}

func (q *spanSearch) selects(r *record) bool {
	req := q.req
	duration := operation.Duration(r.duration)
	failed := r.level == levelFailed

	switch {
	case !q.period.contains(r.time):
		return false
	case req.Failed && !failed, req.Succeeded && failed:
		return false
	case duration < req.MinDuration:
		return false
	case req.MaxDuration != 0 && duration > req.MaxDuration:
		return false
	case !q.services.allows(r.service):
		return false
	case req.Operation != "" && string(r.name) != req.Operation:
		return false
	}
	return q.hasAttributes(r)
}

func (q *spanSearch) match(r *record) api.TraceMatch {
	match := api.TraceMatch{
		TraceID: hex.EncodeToString(r.traceID[:]), Operation: text(r.name),
		Start: timeOf(r.time), Duration: operation.Duration(r.duration), Error: r.level == levelFailed,
	}
	if q.req.Service == "" {
		match.Service = string(r.service)
	}
	return match
}

// Find returns the best matching span of each trace, in the order of the request, and skips the traces in except.
// It reports whether there may be better matches.
func (s *Store) Find(
	ctx context.Context, req *api.FindRequest, visible func(service string) bool, except ...[16]byte,
) (matches []api.TraceMatch, incomplete bool, err error) {
	q, err := s.newSpanSearch(ctx, req, visible)
	if err != nil {
		return nil, false, err
	}
	defer q.close()

	order := func(start, duration int64) int64 {
		if req.Order == api.Slowest {
			return duration
		}
		return start
	}
	names := nameFilter(req.Operation)
	candidates := q.bySummary(q.period, func(sum *summary) (int64, bool) {
		bound := order(min(sum.times.to, q.period.to), sum.longest)
		hasOutcome := !req.Failed || sum.level >= levelFailed
		isLongEnough := sum.longest >= int64(req.MinDuration)
		mayHaveName := sum.names&names != 0
		return bound, q.services.allows([]byte(sum.service)) && hasOutcome && isLongEnough && mayHaveName
	})

	isSkipped := make(map[[16]byte]bool, len(except))
	for _, id := range except {
		isSkipped[id] = true
	}

	best := top[api.TraceMatch]{limit: req.Limit, key: func(m *api.TraceMatch) string { return m.TraceID }}
	best.search(q.scan, candidates, func(r *record) {
		if at := (rank{order(r.time, r.duration), r.seq}); best.wants(at) && !isSkipped[r.traceID] && q.selects(r) {
			best.add(at, 0, q.match(r))
		}
	})
	return best.values(), q.incomplete, q.err
}

// ReplaceWithLongest replaces each result of Find with the longest span of its trace that the request selects.
// At the limit of work, it leaves the remaining results as they are.
func (s *Store) ReplaceWithLongest(
	ctx context.Context, req *api.FindRequest, visible func(service string) bool, matches []api.TraceMatch,
) error {
	q, err := s.newSpanSearch(ctx, req, visible)
	if err != nil {
		return err
	}
	defer q.close()

	ids, byID := make([][16]byte, len(matches)), make(map[[16]byte]*api.TraceMatch, len(matches))
	for i := range matches {
		_, _ = hex.Decode(ids[i][:], []byte(matches[i].TraceID)) // Find has encoded it
		byID[ids[i]] = &matches[i]
	}
	visit := func(b block) {
		for r := range b.all() {
			if m := byID[r.traceID]; m != nil && r.duration > int64(m.Duration) && q.selects(r) {
				*m = q.match(r)
			}
		}
	}

	visit(q.head)
	visited := map[candidate]bool{}
	for _, id := range ids {
		for _, c := range q.byTrace(q.period, id) {
			if !visited[c] && q.proceed() {
				visited[c] = true
				visit(q.read(c))
			}
		}
	}
	return q.err
}

// Failed reports for each trace whether a span of a visible service has failed. At the limit of work, the result
// covers only the first traces.
func (s *Store) Failed(ctx context.Context, ids [][16]byte, visible func(service string) bool) (failed []bool, err error) {
	q := s.newScan(ctx, &s.spans)
	defer q.close()

	hasFailed, services := map[[16]byte]bool{}, visibility{check: visible}
	visit := func(b block) {
		for r := range b.all() {
			if r.level == levelFailed && services.allows(r.service) {
				hasFailed[r.traceID] = true
			}
		}
	}

	visit(q.head)
	visited := map[candidate]bool{}
	for _, id := range ids {
		for _, c := range q.byTrace(always, id) {
			if !visited[c] && q.proceed() {
				visited[c] = true
				visit(q.read(c))
			}
		}
		if !q.proceed() {
			break
		}
		failed = append(failed, hasFailed[id])
	}
	return failed, q.err
}

// nameFilter returns the bits of summary.names that admit a name. An empty name stands for any.
func nameFilter(name string) uint64 {
	if name == "" {
		return ^uint64(0)
	}
	return nameBit([]byte(name))
}

// Link is the place of a span in its trace.
type Link struct {
	TraceID          [16]byte
	SpanID, ParentID [8]byte
	Service          string
	Error            bool
}

// Links returns up to limit spans of a period, trace by trace. It samples the traces whose IDs
// have the least hashes, so every node chooses the same ones, evenly over the period.
func (s *Store) Links(ctx context.Context, from, to time.Time, limit int) ([]Link, error) {
	p := periodOf(from, to)
	priority := func(hash uint64) int64 { return int64(^hash >> 1) }

	q := s.newScan(ctx, &s.spans)
	defer q.close()
	candidates := q.bySummary(p, func(sum *summary) (int64, bool) { return priority(sum.leastHash), true })

	best, services := top[Link]{limit: limit}, visibility{}
	unread := best.search(q, candidates, func(r *record) {
		if at := (rank{priority(hashTrace(r.traceID)), r.seq}); best.wants(at) && p.contains(r.time) && services.allows(r.service) {
			best.add(at, 0, Link{r.traceID, r.spanID, r.parentID, services.service, r.level == levelFailed})
		}
	})

	// A trace that may continue in an unread block would show too few calls.
	best.results = slices.DeleteFunc(best.results, func(r ranked[Link]) bool { return r.rank.value < unread.value })
	return best.values(), q.err
}
