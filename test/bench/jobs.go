package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
)

// measureJobs measures the delay of runs in a burst, under steady load, and after a restart with many idle jobs.
// Each benchmark gets a new cluster.
func (s *settings) measureJobs(ctx context.Context) error {
	for _, nodes := range s.nodes {
		printJobsHeader(fmt.Sprintf("Jobs, %d node(s); a due time is synced on a majority before its run is sent", nodes))
		for _, part := range []struct {
			name, kind string
			measure    func(context.Context, *jobCluster) error
		}{
			{"burst, worker", workerTarget, s.measureJobBurst},
			{"burst, HTTP", httpTarget, s.measureJobBurst},
			{"pace, worker", workerTarget, s.measureSteadyJobs},
			{"pace, HTTP", httpTarget, s.measureSteadyJobs},
			{"idle", httpTarget, s.measureOverdueRestart},
		} {
			if !s.opSelected(part.name) {
				continue
			}
			if err := s.withJobCluster(ctx, nodes, part.kind, part.measure); err != nil {
				return fmt.Errorf("%s, %d nodes: %w", part.name, nodes, err)
			}
		}
	}
	return nil
}

func printJobsHeader(title string) {
	fmt.Printf("\n## %s\n\n", title)
	fmt.Println("| what | runs | per second | late p50 | p99 | most | server µs a run | target µs |")
	fmt.Println("|---|---|---|---|---|---|---|---|")
}

// The kinds of targets.
const (
	workerTarget = "worker"
	httpTarget   = "HTTP"
)

const steadyJobs = 2_000 // each is due every second

// jobCluster is a cluster with a job target in this process. The target only records the delay of each run.
type jobCluster struct {
	*nekoqSide
	kind     string
	target   api.Target
	recorder *delayRecorder
}

func (s *settings) withJobCluster(ctx context.Context, nodes int, kind string, measure func(context.Context, *jobCluster) error) error {
	side, err := s.startCluster(ctx, "jobs", nodes)
	if err != nil {
		return err
	}
	defer side.close()
	recorder, err := newDelayRecorder()
	if err != nil {
		return err
	}
	defer recorder.close()

	if kind == httpTarget {
		return measure(ctx, &jobCluster{side, kind, api.Target{HTTP: &api.HTTPTarget{URL: recorder.url}}, recorder})
	}

	workerCtx, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for range 10 { // the same total number of slots as River and asynq get
		workers.Go(func() {
			_ = side.c.Jobs().Work(workerCtx, client.JobWorker{
				Queues: []string{"bench"},
				Slots:  1000, Do: func(_ context.Context, run *client.JobRun) error {
					recorder.record(run.Due)
					return nil
				},
			})
		})
	}
	return measure(ctx, &jobCluster{side, kind, api.Target{Worker: &api.WorkerTarget{Queue: "bench"}}, recorder})
}

func jobName(prefix string, i int) string { return fmt.Sprintf("%s-%08d", prefix, i) }

// applyJobs creates or updates n jobs with the prefix name, in batches of api.MaxApply.
func (s *nekoqSide) applyJobs(ctx context.Context, name string, n int, spec func(i int) api.JobSpec) error {
	for from := 0; from < n; from += api.MaxApply {
		r := &api.ApplyRequest{}
		for i := from; i < min(from+api.MaxApply, n); i++ {
			r.Jobs = append(r.Jobs, api.NamedSpec{Name: jobName(name, i), JobSpec: spec(i)})
		}
		if _, err := client.Call(ctx, s.c, &api.Apply, r); err != nil {
			return err
		}
	}
	return nil
}

// deleteJobs deletes the jobs that applyJobs created with the prefix name.
func (s *nekoqSide) deleteJobs(ctx context.Context, name string) error {
	for {
		resp, err := client.Call(ctx, s.c, &api.Apply, &api.ApplyRequest{Prune: &api.Choice{Prefix: name + "-", Area: api.RootArea}})
		if err != nil || len(resp.Changes) == 0 {
			return err
		}
	}
}

// measureJobBurst schedules s.burstJobs jobs for the same second in each round, and prints the delays of their runs.
func (s *settings) measureJobBurst(ctx context.Context, c *jobCluster) error {
	for range s.rounds {
		due, err := c.scheduleBurst(ctx, s.burstJobs)
		if err != nil {
			return err
		}
		c.recorder.drain()
		pause(ctx, time.Until(due)-10*time.Millisecond)

		server, targetCPU := c.cpu(), ownCPU()
		if err := c.recorder.await(ctx, s.burstJobs, 2*time.Minute); err != nil {
			return err
		}
		c.recorder.print(fmt.Sprintf("%d due in one second, %s", s.burstJobs, c.kind), time.Since(due), c.cpu()-server, ownCPU()-targetCPU)

		if err := c.awaitRunsEnded(ctx); err != nil {
			return err
		}
		if err := c.deleteJobs(ctx, "burst"); err != nil {
			return err
		}
	}
	return nil
}

// scheduleBurst creates jobs with the same due time, and returns that time. It first writes them with a
// distant due time to learn how long writing takes, and then moves them to the earliest safe one.
func (c *jobCluster) scheduleBurst(ctx context.Context, jobs int) (time.Time, error) {
	began := time.Now()
	due := began.Add(24 * time.Hour)
	spec := func(int) api.JobSpec {
		return api.JobSpec{Schedule: &api.Schedule{At: due}, Target: c.target, Misfire: api.Misfire{Grace: operation.Duration(time.Hour)}}
	}
	if err := c.applyJobs(ctx, "burst", jobs, spec); err != nil {
		return due, err
	}

	due = time.Now().Add(3*time.Since(began) + 3*time.Second).Truncate(time.Second)
	if err := c.applyJobs(ctx, "burst", jobs, spec); err != nil {
		return due, err
	}
	if left := time.Until(due); left < time.Second {
		return due, fmt.Errorf("the jobs were made too late, %s before they are due", left)
	}
	return due, nil
}

func (c *jobCluster) awaitRunsEnded(ctx context.Context) error {
	return process.Until(ctx, 3*time.Minute, func(ctx context.Context) error {
		active, err := client.Call(ctx, c.c, &api.ListRuns, &api.ListRunsRequest{Page: operation.Page{Limit: 1}})
		if err == nil && len(active.Runs) > 0 {
			err = fmt.Errorf("a run has not ended: %+v", active.Runs[0])
		}
		return err
	})
}

// measureSteadyJobs runs jobs that are due every second for s.steadyDuration, and prints a row for each minute.
func (s *settings) measureSteadyJobs(ctx context.Context, c *jobCluster) error {
	jobs := steadyJobs
	if c.kind == httpTarget {
		jobs /= 2
	}
	err := c.applyJobs(ctx, "pace", jobs, func(i int) api.JobSpec {
		return api.JobSpec{
			Schedule:    &api.Schedule{Every: operation.Duration(time.Second), Start: time.UnixMilli(int64(i) * 997 % 1000)},
			Target:      c.target,
			Concurrency: api.Allow,
		}
	})
	if err != nil {
		return err
	}
	pause(ctx, 3*time.Second)
	c.recorder.drain()

	for elapsed := time.Duration(0); elapsed < s.steadyDuration && ctx.Err() == nil; {
		began, server, targetCPU := time.Now(), c.cpu(), ownCPU()
		step := min(time.Minute, s.steadyDuration-elapsed)
		pause(ctx, step)
		elapsed += step

		label := fmt.Sprintf("%d jobs every second, %s, until %s: %s", jobs, c.kind, elapsed, c.describeFootprint())
		c.recorder.print(label, time.Since(began), c.cpu()-server, ownCPU()-targetCPU)
	}
	return ctx.Err()
}

// describeFootprint formats the largest anonymous memory and state file of any node, and the total disk usage.
func (s *nekoqSide) describeFootprint() string {
	var memory, stateFile int64
	for _, n := range s.nodes {
		_, anon := n.Memory()
		memory = max(memory, anon)
		if info, err := os.Stat(filepath.Join(n.Dir, "state.db")); err == nil {
			stateFile = max(stateFile, info.Size())
		}
	}
	return fmt.Sprintf("memory %d MiB, state file %d MiB, files of all nodes %d MiB", memory>>20, stateFile>>20, s.diskUsage()>>20)
}

// diskUsage returns the total size of all nodes' files in bytes.
func (s *nekoqSide) diskUsage() (sum int64) {
	_ = filepath.WalkDir(s.dir, func(_ string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

// applyIdleJobs creates n cron jobs that are not due for months.
func (s *nekoqSide) applyIdleJobs(ctx context.Context, name string, n int) error {
	month := time.Now().AddDate(0, 6, 0).Month()
	target := api.Target{Worker: &api.WorkerTarget{Queue: "idle"}}
	return s.applyJobs(ctx, name, n, func(i int) api.JobSpec {
		return api.JobSpec{Schedule: &api.Schedule{Cron: fmt.Sprintf("%d %d 1 %d *", i%60, i/60%24, month)}, Target: target}
	})
}

// measureOverdueRestart lets a job among s.idleJobs others become due while all nodes are down, and prints
// how soon after their start it runs.
func (s *settings) measureOverdueRestart(ctx context.Context, c *jobCluster) error {
	if err := c.applyIdleJobs(ctx, "idle", s.idleJobs); err != nil {
		return err
	}

	due := time.Now().Add(5 * time.Second)
	err := c.applyJobs(ctx, "overdue", 1, func(int) api.JobSpec { return api.JobSpec{Schedule: &api.Schedule{At: due}, Target: c.target} })
	if err != nil {
		return err
	}

	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(n.Stop)
	}
	stopping.Wait()
	pause(ctx, time.Until(due))
	if len(c.recorder.drain()) > 0 {
		return errors.New("a job ran before the nodes had stopped")
	}

	began := time.Now()
	if err := c.startNodes(ctx); err != nil {
		return err
	}
	ready := time.Since(began)
	if err := c.recorder.await(ctx, 1, 10*time.Minute); err != nil {
		return err
	}

	ran := due.Add(c.recorder.drain()[0]).Sub(began)
	fmt.Printf("\nrestart with %d idle jobs: ready after %s, a job that was due ran after %s; %s\n",
		s.idleJobs, ready.Round(time.Millisecond), ran.Round(time.Millisecond), c.describeFootprint())
	return nil
}

// delayRecorder records how long after its due time each run arrives. It serves an HTTP job target at url.
type delayRecorder struct {
	url    string
	server *http.Server
	mu     sync.Mutex
	delays []time.Duration
}

func newDelayRecorder() (*delayRecorder, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	rec := &delayRecorder{url: "http://" + l.Addr().String()}
	rec.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if due, err := time.Parse(time.RFC3339Nano, r.Header.Get("Nekoq-Due")); err == nil {
			rec.record(due)
		}
	})}
	go func() { _ = rec.server.Serve(l) }()
	return rec, nil
}

func (rec *delayRecorder) close() { _ = rec.server.Close() }

func (rec *delayRecorder) record(due time.Time) {
	delays := time.Since(due)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.delays = append(rec.delays, delays)
}

// drain returns the recorded delays and resets the recorder.
func (rec *delayRecorder) drain() (delays []time.Duration) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	delays, rec.delays = rec.delays, nil
	return delays
}

func (rec *delayRecorder) await(ctx context.Context, n int, timeout time.Duration) error {
	for end := time.Now().Add(timeout); ; pause(ctx, 10*time.Millisecond) {
		rec.mu.Lock()
		got := len(rec.delays)
		rec.mu.Unlock()
		if got >= n {
			return nil
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Errorf("%d of %d runs came", got, n)
		}
	}
}

// print drains the recorded delays and prints them as a table row.
func (rec *delayRecorder) print(label string, took, server, target time.Duration) {
	printDelays(label, rec.drain(), took, server, target)
}

func printDelays(label string, delays []time.Duration, took, server, target time.Duration) {
	r := measurement{ops: len(delays), took: took}
	if r.ops == 0 {
		fmt.Printf("| %s | 0 |\n", label)
		return
	}

	slices.Sort(delays)
	percentile := func(share float64) time.Duration {
		return delays[min(int(share*float64(r.ops)), r.ops-1)].Round(time.Millisecond)
	}
	fmt.Printf("| %s | %d | %.0f | %s | %s | %s | %.0f | %.0f |\n",
		label, r.ops, r.rate(), percentile(0.5), percentile(0.99), percentile(1), r.microsPerOp(server), r.microsPerOp(target))
}
