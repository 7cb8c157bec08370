package scheduling

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/replica"
)

// overviewCache holds recent overviews, because each one scans all jobs and the portal requests them often.
type overviewCache struct {
	replica replica.Viewer
	clock   clock.Clock

	mu   clock.Mutex
	last map[api.JobName]overviewEntry // keyed by area and prefix; queries with labels are not cached
}

type overviewEntry struct {
	at      time.Time
	written uint64 // replica.Written of the tables when the entry was computed
	totals  api.Overview
}

const (
	overviewMaxAge    = 2 * time.Second
	cheapOverviewRows = 1000 // up to this many jobs, runs and workers, an overview is recomputed after every change
)

func (e *overviewEntry) isCostly() bool {
	return e.totals.Jobs+e.totals.Running+e.totals.Waiting+e.totals.Workers > cheapOverviewRows
}

// Overview returns counts of the selected jobs, and of runs and workers.
func (s *Service) Overview(ctx context.Context, req *api.Choice) (*api.Overview, error) {
	if len(req.Labels) > 0 || visibleJobs(ctx) != nil {
		return s.overview.compute(ctx, req)
	}
	return s.overview.get(ctx, req, overviewMaxAge)
}

// get returns the current overview or, if that is costly, one that is younger than maxAge.
func (c *overviewCache) get(ctx context.Context, req *api.Choice, maxAge time.Duration) (*api.Overview, error) {
	key := api.JobName{Area: req.Area, Name: req.Prefix}
	c.mu.Lock()
	defer c.mu.Unlock()

	written, _ := c.replica.Written(table.Plans, table.Holders, table.Held, table.Waiting)
	if last, ok := c.last[key]; ok {
		unchanged := last.written == written
		recent := c.clock.Now().Sub(last.at).Abs() < maxAge
		if unchanged || (recent && last.isCostly()) {
			return &last.totals, nil
		}
	}

	totals, err := c.compute(ctx, req)
	if err != nil {
		return nil, err
	}
	if len(c.last) > 100 || c.last == nil {
		c.last = map[api.JobName]overviewEntry{}
	}
	c.last[key] = overviewEntry{c.clock.Now(), written, *totals}
	return totals, nil
}

// compute returns the current overview of the jobs that the caller may see. It bypasses the cache.
func (c *overviewCache) compute(ctx context.Context, req *api.Choice) (*api.Overview, error) {
	view, _, err := c.replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	totals := &api.Overview{}
	runs := &runCounter{view: view}
	err = eachVisibleJob(ctx, view, req, nil, func(_ []byte, job uint32, _ *table.Head, plan *table.Plan) bool {
		totals.Jobs++
		if plan.Paused {
			totals.Paused++
		}
		hasMissed := table.HasMissed(view, job, plan)
		if hasMissed {
			totals.Missed++
		}
		if plan.Failures > 0 || hasMissed {
			totals.Failing++
		}
		running, waiting := runs.count(job, plan)
		totals.Running += running
		totals.Waiting += waiting
		return true
	})
	if err != nil || visibleJobs(ctx) != nil {
		return totals, err // workers are shared by all jobs, so a caller who sees only some gets no worker counts
	}

	holdersByLane := map[string]int{}
	table.EachHolder(view, 0, func(_ uint64, h *table.Holder) bool {
		inOtherArea := h.Node == "" && req.Area != "" && h.Area != req.Area
		if h.Gone || inOtherArea {
			return true
		}
		if h.Node == "" {
			totals.Workers++
		}
		for _, lane := range h.Lanes {
			holdersByLane[lane]++
		}
		return true
	})
	for lane, n := range table.CountWaiting(view, 10_000) {
		area, queue, isWorker := parseWorkerLane(lane)
		if isWorker && (req.Area == "" || req.Area == area) {
			totals.Queues = append(totals.Queues, api.QueueWaiting{Area: area, Queue: queue, Waiting: n, Workers: holdersByLane[lane]})
		}
	}
	slices.SortFunc(totals.Queues, func(a, b api.QueueWaiting) int { return strings.Compare(a.Area+"/"+a.Queue, b.Area+"/"+b.Queue) })
	return totals, view.Cut()
}
