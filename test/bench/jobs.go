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

// measureJobs measures how late many jobs are that are due in the same second, what goes on for long,
// and what idle jobs cost. Each measure has a new cluster.
func (s *settings) measureJobs(ctx context.Context) error {
	for _, nodes := range s.nodes {
		jobsHead(fmt.Sprintf("Jobs, %d node(s); a due time is synced on a majority before its run is sent", nodes))
		for _, part := range []struct {
			name, kind string
			measure    func(context.Context, *jobCluster) error
		}{
			{"burst, worker", byWorker, s.burst},
			{"burst, HTTP", byHTTP, s.burst},
			{"pace, worker", byWorker, s.pace},
			{"pace, HTTP", byHTTP, s.pace},
			{"idle", byHTTP, s.idle},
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

func jobsHead(title string) {
	fmt.Printf("\n## %s\n\n", title)
	fmt.Println("| what | runs | per second | late p50 | p99 | most | server µs a run | target µs |")
	fmt.Println("|---|---|---|---|---|---|---|---|")
}

// The kinds of targets.
const (
	byWorker = "worker"
	byHTTP   = "HTTP"
)

const paceJobs = 2_000 // each is due every second

// jobCluster is a cluster with a target in this process that does nothing but note its runs.
type jobCluster struct {
	*nekoqSide
	kind   string
	target api.Target
	seen   *arrivals
}

func (s *settings) withJobCluster(ctx context.Context, nodes int, kind string, measure func(context.Context, *jobCluster) error) error {
	side, err := s.startCluster(ctx, "jobs", nodes)
	if err != nil {
		return err
	}
	defer side.close()
	seen, err := newArrivals()
	if err != nil {
		return err
	}
	defer seen.close()

	if kind == byHTTP {
		return measure(ctx, &jobCluster{side, kind, api.Target{HTTP: &api.HTTPTarget{URL: seen.url}}, seen})
	}

	working, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for range 10 { // with as many slots as River and asynq get
		workers.Go(func() {
			_ = side.c.Jobs().Work(working, client.JobWorker{Queues: []string{"bench"}, Slots: 1000, Do: func(_ context.Context, run *client.JobRun) error {
				seen.note(run.Due)
				return nil
			}})
		})
	}
	return measure(ctx, &jobCluster{side, kind, api.Target{Worker: &api.WorkerTarget{Queue: "bench"}}, seen})
}

func jobName(prefix string, i int) string { return fmt.Sprintf("%s-%08d", prefix, i) }

// apply makes jobs, some of them with each request.
func (s *nekoqSide) apply(ctx context.Context, name string, n int, spec func(i int) api.JobSpec) error {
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

// prune deletes jobs.
func (s *nekoqSide) prune(ctx context.Context, name string) error {
	for {
		gone, err := client.Call(ctx, s.c, &api.Apply, &api.ApplyRequest{Prune: &api.Choice{Prefix: name + "-", Area: api.RootArea}})
		if err != nil || len(gone.Changes) == 0 {
			return err
		}
	}
}

// burst has many jobs due in the same second, once for each round.
func (s *settings) burst(ctx context.Context, c *jobCluster) error {
	for range s.rounds {
		due, err := c.planBurst(ctx, s.burstJobs)
		if err != nil {
			return err
		}
		c.seen.clear()
		pause(ctx, time.Until(due)-10*time.Millisecond)

		server, own := c.cpu(), ownCPU()
		if err := c.seen.await(ctx, s.burstJobs, 2*time.Minute); err != nil {
			return err
		}
		c.seen.print(fmt.Sprintf("%d due in one second, %s", s.burstJobs, c.kind), time.Since(due), c.cpu()-server, ownCPU()-own)

		if err := c.awaitRunsEnded(ctx); err != nil {
			return err
		}
		if err := c.prune(ctx, "burst"); err != nil {
			return err
		}
	}
	return nil
}

// planBurst makes jobs that are due together as soon as is safe. They are first made for a later time,
// which tells how long it takes to write them all.
func (c *jobCluster) planBurst(ctx context.Context, jobs int) (time.Time, error) {
	began := time.Now()
	due := began.Add(24 * time.Hour)
	spec := func(int) api.JobSpec {
		return api.JobSpec{Schedule: &api.Schedule{At: due}, Target: c.target, Misfire: api.Misfire{Grace: operation.Duration(time.Hour)}}
	}
	if err := c.apply(ctx, "burst", jobs, spec); err != nil {
		return due, err
	}

	due = time.Now().Add(3*time.Since(began) + 3*time.Second).Truncate(time.Second)
	if err := c.apply(ctx, "burst", jobs, spec); err != nil {
		return due, err
	}
	if left := time.Until(due); left < time.Second {
		return due, fmt.Errorf("the jobs were made too late, %s before they are due", left)
	}
	return due, nil
}

func (c *jobCluster) awaitRunsEnded(ctx context.Context) error {
	return process.Until(ctx, 3*time.Minute, func(ctx context.Context) error {
		open, err := client.Call(ctx, c.c, &api.ListRuns, &api.ListRunsRequest{Page: operation.Page{Limit: 1}})
		if err == nil && len(open.Runs) > 0 {
			err = fmt.Errorf("a run has not ended: %+v", open.Runs[0])
		}
		return err
	})
}

// pace has jobs due every second for s.paceFor, and prints a row for each minute.
func (s *settings) pace(ctx context.Context, c *jobCluster) error {
	jobs := paceJobs
	if c.kind == byHTTP {
		jobs /= 2
	}
	err := c.apply(ctx, "pace", jobs, func(i int) api.JobSpec {
		return api.JobSpec{Schedule: &api.Schedule{Every: operation.Duration(time.Second), Start: time.UnixMilli(int64(i) * 997 % 1000)}, Target: c.target, Concurrency: api.Allow}
	})
	if err != nil {
		return err
	}
	pause(ctx, 3*time.Second)
	c.seen.clear()

	for passed := time.Duration(0); passed < s.steadyDuration && ctx.Err() == nil; {
		began, server, own := time.Now(), c.cpu(), ownCPU()
		step := min(time.Minute, s.steadyDuration-passed)
		pause(ctx, step)
		passed += step

		what := fmt.Sprintf("%d jobs every second, %s, until %s: %s", jobs, c.kind, passed, c.describeFootprint())
		c.seen.print(what, time.Since(began), c.cpu()-server, ownCPU()-own)
	}
	return ctx.Err()
}

// describeFootprint tells the memory that no file backs and the state file, of the node that has most.
func (s *nekoqSide) describeFootprint() string {
	var memory, stateFile int64
	for _, n := range s.nodes {
		_, anon := n.Memory()
		memory = max(memory, anon)
		if info, err := os.Stat(filepath.Join(n.Dir, "state.db")); err == nil {
			stateFile = max(stateFile, info.Size())
		}
	}
	return fmt.Sprintf("memory %d MiB, state file %d MiB, files of all nodes %d MiB", memory>>20, stateFile>>20, s.size()>>20)
}

// size gives the bytes of all files of the nodes.
func (s *nekoqSide) size() (sum int64) {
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

// idle tells what jobs cost that are not due.
func (s *settings) idle(ctx context.Context, c *jobCluster) error {
	describeCost := func() string {
		cpu, began := c.cpu(), time.Now()
		pause(ctx, 10*time.Second)
		return fmt.Sprintf("%.2f %% of a core for all nodes, %s", 100*(c.cpu()-cpu).Seconds()/time.Since(began).Seconds(), c.describeFootprint())
	}
	pause(ctx, 2*time.Second)
	fmt.Printf("\nno jobs: %s\n", describeCost())

	began := time.Now()
	month := began.AddDate(0, 6, 0).Month()
	err := c.apply(ctx, "idle", s.idleJobs, func(i int) api.JobSpec {
		return api.JobSpec{Schedule: &api.Schedule{Cron: fmt.Sprintf("%d %d 1 %d *", i%60, i/60%24, month)}, Target: c.target}
	})
	if err != nil {
		return err
	}
	made := time.Since(began)

	pause(ctx, time.Minute) // the state file takes in what was written
	fmt.Printf("%d idle jobs, made in %s: %s\n", s.idleJobs, made.Round(time.Millisecond), describeCost())
	return c.restartOverDueTime(ctx)
}

// restartOverDueTime has a job become due while all nodes are down, and tells how soon it runs.
func (c *jobCluster) restartOverDueTime(ctx context.Context) error {
	due := time.Now().Add(5 * time.Second)
	err := c.apply(ctx, "overdue", 1, func(int) api.JobSpec { return api.JobSpec{Schedule: &api.Schedule{At: due}, Target: c.target} })
	if err != nil {
		return err
	}

	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(n.Stop)
	}
	stopping.Wait()
	pause(ctx, time.Until(due))
	if len(c.seen.clear()) > 0 {
		return errors.New("a job ran before the nodes had stopped")
	}

	began := time.Now()
	if err := c.startNodes(ctx); err != nil {
		return err
	}
	ready := time.Since(began)
	if err := c.seen.await(ctx, 1, 10*time.Minute); err != nil {
		return err
	}

	ran := due.Add(c.seen.clear()[0]).Sub(began)
	fmt.Printf("restart: ready after %s, a job that was due ran after %s; %s\n", ready.Round(time.Millisecond), ran.Round(time.Millisecond), c.describeFootprint())
	return nil
}

// arrivals are how late runs came.
type arrivals struct {
	url    string
	server *http.Server
	mu     sync.Mutex
	late   []time.Duration
}

func newArrivals() (*arrivals, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	a := &arrivals{url: "http://" + l.Addr().String()}
	a.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if due, err := time.Parse(time.RFC3339Nano, r.Header.Get("Nekoq-Due")); err == nil {
			a.note(due)
		}
	})}
	go func() { _ = a.server.Serve(l) }()
	return a, nil
}

func (a *arrivals) close() { _ = a.server.Close() }

func (a *arrivals) note(due time.Time) {
	late := time.Since(due)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.late = append(a.late, late)
}

// clear gives what has come since the last call.
func (a *arrivals) clear() (late []time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	late, a.late = a.late, nil
	return late
}

func (a *arrivals) await(ctx context.Context, n int, most time.Duration) error {
	for end := time.Now().Add(most); ; pause(ctx, 10*time.Millisecond) {
		a.mu.Lock()
		have := len(a.late)
		a.mu.Unlock()
		if have >= n {
			return nil
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Errorf("%d of %d runs came", have, n)
		}
	}
}

// print writes a row of what has come, and clears it.
func (a *arrivals) print(what string, took, server, target time.Duration) {
	printLateness(what, a.clear(), took, server, target)
}

func printLateness(what string, late []time.Duration, took, server, target time.Duration) {
	r := measurement{ops: len(late), took: took}
	if r.ops == 0 {
		fmt.Printf("| %s | 0 |\n", what)
		return
	}

	slices.Sort(late)
	at := func(share float64) time.Duration {
		return late[min(int(share*float64(r.ops)), r.ops-1)].Round(time.Millisecond)
	}
	fmt.Printf("| %s | %d | %.0f | %s | %s | %s | %.0f | %.0f |\n", what, r.ops, r.rate(), at(0.5), at(0.99), at(1), r.microsPerOp(server), r.microsPerOp(target))
}
