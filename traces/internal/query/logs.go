package query

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

// retryMissing is how often a waiting follower asks all nodes again, including those that were missing.
const retryMissing = 5 * time.Second

func (s *Service) findLogs(ctx context.Context, request *api.LogsRequest) (*api.LogList, error) {
	r, err := resolveLogs(*request, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	if r.After != "" {
		return limited(s.followers, s.followLogs)(ctx, &r)
	}
	r.Wait = 0
	return limited(s.queries, s.searchLogs)(ctx, &r)
}

func (s *Service) searchLogs(ctx context.Context, r *api.LogsRequest) (*api.LogList, error) {
	c := cursor{began: s.Clock.Now(), positions: map[string]position{}}
	shares, coverage, err := gather(ctx, s, &nodeLogs, s.localLogs, func(node string) *nodeLogsRequest {
		return &nodeLogsRequest{OnNode: on(node), LogsRequest: *r}
	})
	if err != nil {
		return nil, err
	}

	list := &api.LogList{Records: []api.LogRecord{}, Coverage: coverage}
	for _, share := range shares {
		list.Records = append(list.Records, share.response.Records...)
		list.Incomplete = list.Incomplete || share.response.Incomplete
		c.positions[share.node] = position{next: share.response.Position}
	}
	list.Cursor = c.encode(s.members())

	// The newest records are kept.
	slices.SortStableFunc(list.Records, byTime)
	slices.Reverse(list.Records)
	n := fitting(list.Records, r.Limit)
	list.Incomplete = list.Incomplete || n < min(len(list.Records), r.Limit)
	list.Records = list.Records[:n]
	slices.Reverse(list.Records)
	return list, nil
}

func byTime(a, b api.LogRecord) int { return a.Time.Compare(b.Time) }

// followLogs alternates between polling all nodes and waiting until one of them has news.
// Only polls move the cursor, so a wait can be cancelled at any time.
func (s *Service) followLogs(ctx context.Context, r *api.LogsRequest) (*api.LogList, error) {
	c, err := decodeCursor(r.After)
	if err != nil {
		return nil, err
	}
	waiting, cancel := longpoll.WithWait(ctx, r.Waits())
	defer cancel()

	list, err := longpoll.Until(waiting, func(ctx context.Context) (*api.LogList, longpoll.Wait, error) {
		list, err := s.pollLogs(ctx, *r, c)
		if err != nil || len(list.Records) > 0 {
			return list, nil, err
		}
		wait := longpoll.Wait(func(ctx context.Context) error {
			s.awaitLogs(ctx, *r, c, list.MissingNodes)
			return ctx.Err()
		})
		return list, wait.Unless(s.serving, errs.New(errs.ShuttingDown, "the node is shutting down")), nil
	})
	if list != nil && waiting.Err() != nil {
		return list, nil
	}
	return list, err
}

// request returns the request that continues at a node's position.
func (c cursor) request(node string, r api.LogsRequest) *nodeLogsRequest {
	r.After = ""
	request := &nodeLogsRequest{OnNode: on(node), LogsRequest: r}
	p, known := c.positions[node]
	if known {
		request.Position = &p.next
	}
	if !known || p.late {
		request.NotBefore = c.began
	}
	return request
}

// pollLogs returns what has arrived, and advances the cursor. A node's response is taken whole or left for
// the next poll, since it has only one position. The node that is furthest behind goes first.
func (s *Service) pollLogs(ctx context.Context, r api.LogsRequest, c cursor) (*api.LogList, error) {
	r.Wait = 0
	shares, coverage, err := gather(ctx, s, &nodeLogs, s.localLogs, func(node string) *nodeLogsRequest { return c.request(node, r) })
	if err != nil {
		return nil, err
	}
	first := func(share nodeResponse[logs]) (t time.Time) {
		if len(share.response.Records) > 0 {
			t = share.response.Records[0].Time
		}
		return t
	}
	slices.SortStableFunc(shares, func(a, b nodeResponse[logs]) int { return first(a).Compare(first(b)) })

	list := &api.LogList{Records: []api.LogRecord{}, Coverage: coverage}
	for _, share := range shares {
		merged := append(list.Records, share.response.Records...)
		if len(list.Records) > 0 && fitting(merged, r.Limit) < len(merged) {
			continue
		}
		p, known := c.positions[share.node]
		list.Records, c.positions[share.node] = merged, position{next: share.response.Position, late: p.late || !known}
	}

	slices.SortStableFunc(list.Records, byTime)
	list.Cursor = c.encode(s.members())
	return list, nil
}

// awaitLogs returns when a node that is not missing has records after the cursor, or after retryMissing.
func (s *Service) awaitLogs(ctx context.Context, r api.LogsRequest, c cursor, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, retryMissing)
	defer cancel()

	r.Limit, r.Wait = 1, operation.Duration(retryMissing)
	var wg sync.WaitGroup
	for _, node := range s.members() {
		if p, known := c.positions[node]; known && !slices.Contains(missing, node) {
			wg.Go(func() {
				if news, err := ask(ctx, s, node, &nodeLogs, s.localLogs, c.request(node, r)); err == nil && news.Position != p.next {
					cancel()
				}
			})
		}
	}
	<-ctx.Done()
	wg.Wait()
}

func (s *Service) localLogs(ctx context.Context, r *nodeLogsRequest) (*logs, error) {
	if r.Position != nil && r.Wait > 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.serving, cancel)()
		return limited(s.waiters, s.readLogs)(ctx, r)
	}
	return limited(s.scans, s.readLogs)(ctx, r)
}

func (s *Service) readLogs(ctx context.Context, request *nodeLogsRequest) (*logs, error) {
	r, err := resolveLogs(request.LogsRequest, s.Clock.Now())
	if err != nil {
		return nil, err
	}
	after := request.Position
	if after == nil && !request.NotBefore.IsZero() {
		start, err := s.positionBefore(ctx, request.NotBefore)
		if err != nil {
			return nil, err
		}
		after, r.Wait = &start, 0
	}

	records, next, incomplete, err := s.Store.Logs(ctx, &r, after, visible(ctx))
	records = slices.DeleteFunc(records, func(l api.LogRecord) bool { return l.Time.Before(request.NotBefore) })
	return &logs{Records: records, Position: next, Incomplete: incomplete}, err
}

// positionBefore returns a position that precedes the records from a time on. It steps back from the end,
// in growing steps, until it finds a run of older records.
func (s *Service) positionBefore(ctx context.Context, t time.Time) (uint64, error) {
	const run = 100
	all := func(string) bool { return true }
	_, end, _, err := s.Store.Logs(ctx, &api.LogsRequest{Limit: 1, Period: api.Period{From: t, To: t}}, nil, all)

	for back := uint64(run); err == nil && back < end && back > 0; back *= 2 {
		var records []api.LogRecord
		var next uint64
		records, next, _, err = s.Store.Logs(ctx, &api.LogsRequest{Limit: run}, new(end-back), all)
		if err == nil && !slices.ContainsFunc(records, func(l api.LogRecord) bool { return !l.Time.Before(t) }) {
			return next, nil
		}
	}
	return 0, err
}
