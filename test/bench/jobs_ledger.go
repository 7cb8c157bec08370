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
	ledgerJobs = 1000 // job i is due i ms after each second
	killEvery  = 30 * time.Second
)

// ledgerOverKills kills leaders under 1,000 runs a second, and fails unless the ledger then has each
// due time of the schedule once.
func (s *settings) ledgerOverKills(ctx context.Context) error {
	fmt.Printf("\n## Leader killed every %s under %d runs a second, 3 nodes; a due time is synced on a majority before its run is sent\n\n", killEvery, ledgerJobs)
	for _, kind := range []string{byWorker, byHTTP} {
		if !s.opSelected(kind) {
			continue
		}
		if err := s.withJobCluster(ctx, 3, kind, s.killLeadersUnderRuns); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *settings) killLeadersUnderRuns(ctx context.Context, c *jobCluster) error {
	start := time.Now().Add(5 * time.Second).Truncate(time.Second)
	end := start.Add(time.Duration(s.kills) * killEvery)
	firstDue := func(job int) time.Time { return start.Add(time.Duration(job) * time.Millisecond) }
	err := c.apply(ctx, "ledger", ledgerJobs, func(job int) api.JobSpec {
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

	for at := start.Add(killEvery / 2); at.Before(end); at = at.Add(killEvery) {
		pause(ctx, time.Until(at))
		if _, err := c.killLeader(ctx); err != nil {
			return err
		}
	}
	pause(ctx, time.Until(end)+time.Second)

	// The ledger is read also if runs stay away: it tells what became of them.
	scheduled := ledgerJobs * int(end.Sub(start).Seconds())
	unfinished := errors.Join(c.seen.await(ctx, scheduled, 2*time.Minute), c.awaitRunsEnded(ctx))
	var faults ledgerFaults
	for job := range ledgerJobs {
		rows, err := c.readLedger(ctx, jobName("ledger", job))
		if err != nil {
			return err
		}
		faults.countRows(rows, firstDue(job), end)
	}

	late := c.seen.clear()
	fmt.Printf("%s, %d kill(s), %d due times: %d missing, %d doubled, %d not of the schedule, %d not succeeded; the target got %d runs, late p50/p99/max %s\n",
		c.kind, s.kills, scheduled, faults.missing, faults.doubled, faults.unscheduled, faults.unsuccessful, len(late), formatPercentiles(late))
	if faults != (ledgerFaults{}) {
		return errors.Join(errors.New("the ledger differs from the schedule"), unfinished)
	}
	return unfinished
}

func (c *jobCluster) readLedger(ctx context.Context, job string) (rows []api.Run, err error) {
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

type ledgerFaults struct{ missing, doubled, unscheduled, unsuccessful int }

// countRows compares the rows of a job with a due time each second from first until before end.
func (f *ledgerFaults) countRows(rows []api.Run, first, end time.Time) {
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
			f.doubled++
		}
		delete(rowsAt, due.UnixMilli())
	}
	f.unscheduled += len(rowsAt)
}
