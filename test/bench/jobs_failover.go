package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
)

const (
	failoverJobs = 1000 // job i is due i ms after each second
	killInterval = 30 * time.Second
)

// checkJobsAcrossFailovers repeatedly kills the leader at 1,000 runs per second. It fails unless the run
// history then has exactly one successful run for each due time.
func (s *settings) checkJobsAcrossFailovers(ctx context.Context) error {
	fmt.Printf("\n## Leader killed every %s under %d runs a second, 3 nodes; a due time is synced on a majority before its run is sent\n\n",
		killInterval, failoverJobs)
	for _, kind := range []string{workerTarget, httpTarget} {
		if !s.opSelected(kind) {
			continue
		}
		if err := s.withJobCluster(ctx, 3, kind, s.killLeadersDuringRuns); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *settings) killLeadersDuringRuns(ctx context.Context, c *jobCluster) error {
	start := time.Now().Add(5 * time.Second).Truncate(time.Second)
	end := start.Add(time.Duration(s.kills) * killInterval)
	firstDue := func(job int) time.Time { return start.Add(time.Duration(job) * time.Millisecond) }
	err := c.applyJobs(ctx, "ledger", failoverJobs, func(job int) api.JobSpec {
		return api.JobSpec{
			Schedule: &api.Schedule{Every: operation.Duration(time.Second), Start: firstDue(job), End: end.Add(-time.Millisecond)},
			Target:   c.target, Concurrency: api.Allow, Misfire: api.Misfire{Policy: "all", Most: 1000}, KeepRuns: 100_000,
		}
	})
	if err != nil {
		return err
	}
	if time.Now().After(start) {
		return errors.New("the jobs were made after their first due time")
	}

	for at := start.Add(killInterval / 2); at.Before(end); at = at.Add(killInterval) {
		pause(ctx, time.Until(at))
		if _, err := c.killLeader(ctx); err != nil {
			return err
		}
	}
	pause(ctx, time.Until(end)+time.Second)

	// Read the history even if some runs never arrived, because it shows what happened to them.
	scheduled := failoverJobs * int(end.Sub(start).Seconds())
	waitErr := errors.Join(c.recorder.await(ctx, scheduled, 2*time.Minute), c.awaitRunsEnded(ctx))
	var faults historyFaults
	for job := range failoverJobs {
		rows, err := c.readRunHistory(ctx, jobName("ledger", job))
		if err != nil {
			return err
		}
		faults.countRows(rows, firstDue(job), end)
	}

	delays := c.recorder.drain()
	fmt.Printf("%s, %d kill(s), %d due times: %d missing, %d doubled, %d not of the schedule, %d not succeeded; the target got %d runs, late p50/p99/max %s\n",
		c.kind, s.kills, scheduled, faults.missing, faults.duplicated,
		faults.unscheduled, faults.unsuccessful, len(delays), formatPercentiles(delays))
	if faults != (historyFaults{}) {
		return errors.Join(errors.New("the ledger differs from the schedule"), waitErr)
	}
	return waitErr
}

func (c *jobCluster) readRunHistory(ctx context.Context, job string) (rows []api.Run, err error) {
	request := &api.ListRunsRequest{Job: job, Page: operation.Page{Limit: 1000}}
	for {
		page, err := client.Call(ctx, c.c, &api.ListRuns, request)
		if err != nil {
			return nil, err
		}
		rows = append(rows, page.Runs...)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return rows, nil
		}
	}
}

type historyFaults struct{ missing, duplicated, unscheduled, unsuccessful int }

// countRows adds the faults in one job's history, which should have a successful run for each second in [first, end).
func (f *historyFaults) countRows(rows []api.Run, first, end time.Time) {
	rowsAt := map[int64]int{}
	for _, row := range rows {
		rowsAt[row.Due.UnixMilli()]++
		if row.State != api.Succeeded {
			f.unsuccessful++
		}
	}

	for due := first; due.Before(end); due = due.Add(time.Second) {
		switch n := rowsAt[due.UnixMilli()]; {
		case n == 0:
			f.missing++
		case n > 1:
			f.duplicated++
		}
		delete(rowsAt, due.UnixMilli())
	}
	f.unscheduled += len(rowsAt)
}
