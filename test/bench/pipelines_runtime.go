package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"nekoq/client"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/services/operation"
)

const (
	commitsPerSecond = 1000
	// committers is enough connections to keep that rate while each commit waits for the disk.
	committers = 8
	// blockedFor is how long the sink of measurePipelineMemory does not respond.
	blockedFor = 15 * time.Second
)

// measurePipelineMemory prints a runtime's peak memory while a blocked sink holds up one large
// transaction, and after the transaction has been delivered.
func (s *settings) measurePipelineMemory(ctx context.Context) error {
	called, unblocked := make(chan struct{}), make(chan struct{})
	markCalled, unblock := sync.OnceFunc(func() { close(called) }), sync.OnceFunc(func() { close(unblocked) })
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		markCalled()
		<-unblocked
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	defer server.Close()
	defer unblock()
	sink := api.Sink{HTTP: &api.HTTPSink{URL: api.Credential{Value: server.URL}, Batch: true, Timeout: operation.Duration(time.Minute)}}

	return s.withPostgres(ctx, false, func(r *postgresRig) error {
		w := newTable()
		fmt.Fprintln(w, "MiB (goal: under 100)\tpeak RSS so far\tRssAnon")
		printMemory := func(when string) error {
			_, anon := r.runtimes["first"].Memory()
			_, err := fmt.Fprintf(w, "%s\t%.1f\t%.1f\n", when, float64(r.runtimes["first"].Peak())/(1<<20), float64(anon)/(1<<20))
			return err
		}
		isCalled := func(api.Pipeline) bool {
			select {
			case <-called:
				return true
			default:
				return false
			}
		}

		err := inOrder(
			func() error { return r.follow(ctx, "memory", sink) },
			func() error { return printMemory("idle") },
			func() error { return r.source.exec(ctx, fmt.Sprintf(insertOrders, 1, s.transactionRows)) },
			func() error { return r.await(ctx, "memory", isCalled) },
			func() error {
				pause(ctx, blockedFor)
				return printMemory(fmt.Sprintf("sink blocked for %s", blockedFor))
			},
			func() error { unblock(); return r.awaitWritten(ctx, "memory", s.transactionRows, s.transactionRows) },
			func() error { return printMemory("transaction delivered") },
		)
		if err != nil {
			return err
		}
		fmt.Printf("\n## Memory of a runtime, with one transaction of %d rows from PostgreSQL to HTTP\n\n", s.transactionRows)
		return w.Flush()
	})
}

// measureTaskFailover terminates the runtime that holds a task, and prints the time until another runtime
// delivers a change.
func (s *settings) measureTaskFailover(ctx context.Context) error {
	return s.withPostgres(ctx, false, func(r *postgresRig) error {
		if err := r.follow(ctx, "move", api.Sink{Topic: "orders"}); err != nil {
			return err
		}

		w := newTable()
		fmt.Fprintln(w, "seconds\tmedian\tworst\tgoal")
		id := 0
		for _, termination := range []struct {
			name, goal string
			signal     syscall.Signal
		}{{"SIGTERM", "1", syscall.SIGTERM}, {"kill -9", "the lease (15 by default) plus 3", syscall.SIGKILL}} {
			var times []float64
			for range s.rounds {
				id++
				took, err := r.moveTask(ctx, termination.signal, id)
				if err != nil {
					return fmt.Errorf("%s: %w", termination.name, err)
				}
				times = append(times, took.Seconds())
			}
			fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%s\n", termination.name, medianOf(times), slices.Max(times), termination.goal)
		}
		fmt.Print("\n## From a signal until another runtime has delivered a change from PostgreSQL\n\n")
		return w.Flush()
	})
}

func (r *postgresRig) moveTask(ctx context.Context, signal syscall.Signal, id int) (time.Duration, error) {
	if err := r.addRuntime(ctx, fmt.Sprintf("spare%d", id)); err != nil {
		return 0, err
	}
	p, err := r.c.Pipelines().Get(ctx, "move")
	if err != nil {
		return 0, err
	}
	holder := r.runtimes[p.Tasks[0].Runtime]
	if holder == nil {
		return 0, fmt.Errorf("no runtime holds the task: %+v", p.Tasks[0])
	}

	began := time.Now()
	err = inOrder(
		func() error { return holder.Signal(signal) },
		func() error {
			select {
			case <-holder.Done():
				return nil
			case <-time.After(time.Minute):
				return errors.New("the runtime has not ended")
			}
		},
		func() error { return r.source.exec(ctx, fmt.Sprintf(insertOrders, id, id)) },
		func() error { return r.takeOrders(ctx, 1, func(int) {}) },
	)
	return time.Since(began), err
}

// takeOrders consumes count orders, and calls arrived with each ID as soon as it is received.
func (r *postgresRig) takeOrders(ctx context.Context, count int, arrived func(id int)) error {
	var acks errgroup.Group
	for count > 0 {
		taken, err := r.c.MQ().Take(ctx, client.TakeMessages{Queue: "orders", Max: 1000, Wait: operation.Duration(time.Minute)})
		if err != nil || len(taken) == 0 {
			return errors.Join(fmt.Errorf("%d changes have not arrived", count), err, acks.Wait())
		}
		for _, m := range taken {
			id, _ := strconv.Atoi(cloudevents.Attribute(m.Headers, "subject"))
			arrived(id)
		}
		count -= len(taken)
		acks.Go(func() error { return r.c.MQ().Ack(ctx, "orders", taken...) })
	}
	return acks.Wait()
}

// measurePipelineLatency measures the time from a PostgreSQL commit to a consumer. It compares a pipeline
// with pg_recvlogical followed by a publish.
func (s *settings) measurePipelineLatency(ctx context.Context) error {
	return s.withPostgres(ctx, false, func(r *postgresRig) error {
		count := int(s.duration.Seconds() * commitsPerSecond)
		var runs [2][]measurement
		for i := range s.rounds {
			name := fmt.Sprintf("round%d", i)
			var ours, theirs measurement
			err := inOrder(
				func() error { return r.follow(ctx, name, api.Sink{Topic: "orders"}) },
				func() (err error) { ours, err = r.timeCommits(ctx, count); return err },
				func() error { return r.remove(ctx, name) },
				func() error { return r.source.use(ctx, name+"peer") },
				func() (err error) { theirs, err = r.timeCommitsOfPeer(ctx, count); return err },
			)
			if err != nil {
				return err
			}
			runs[0], runs[1] = append(runs[0], ours), append(runs[1], theirs)
		}

		fmt.Printf("\n## From the start of a commit in PostgreSQL to a worker, %d commits\n\n", count)
		w := newTable()
		fmt.Fprintln(w, "\tcommits/s\tp50\tp99")
		var medians [2]measurement
		for i, name := range []string{"nekoq", "pg_recvlogical, publish and take"} {
			slices.SortFunc(runs[i], func(a, b measurement) int { return int(a.p99 - b.p99) })
			m := runs[i][len(runs[i])/2]
			fmt.Fprintf(w, "%s\t%.0f\t%s\t%s\n", name, m.rate(), m.p50.Round(time.Microsecond), m.p99.Round(time.Microsecond))
			medians[i] = m
		}
		fmt.Fprintf(w, "ratio (goal: p99 at most 2)\t\t%.2f\t%.2f\n",
			medians[0].p50.Seconds()/medians[1].p50.Seconds(), medians[0].p99.Seconds()/medians[1].p99.Seconds())
		return w.Flush()
	})
}

// timeCommits commits single orders at a steady rate, and measures their latency to a consumer.
func (r *postgresRig) timeCommits(ctx context.Context, count int) (measurement, error) {
	sent, arrived := make([]time.Time, count), make([]time.Time, count)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.takeOrders(ctx, count, func(id int) { arrived[id] = time.Now() }) })

	start := time.Now().Add(500 * time.Millisecond) // leave time for all committers to connect
	for first := range committers {
		g.Go(func() error {
			conn, err := pgconn.Connect(ctx, r.source.url)
			if err != nil {
				return err
			}
			defer conn.Close(ctx)
			for id := first; id < count && err == nil; id += committers {
				pause(ctx, time.Until(start.Add(time.Duration(id)*time.Second/commitsPerSecond)))
				sent[id] = time.Now()
				err = conn.Exec(ctx, fmt.Sprintf(insertOrders, id, id)).Close()
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return measurement{}, err
	}

	var latencies []time.Duration
	for id := range count {
		if arrived[id].IsZero() {
			return measurement{}, fmt.Errorf("order %d has not arrived", id)
		}
		latencies = append(latencies, arrived[id].Sub(sent[id]))
	}
	slices.Sort(latencies)
	return measurement{ops: count, took: time.Since(start), p50: latencies[count/2], p99: latencies[count*99/100]}, nil
}

// timeCommitsOfPeer publishes each change that pg_recvlogical prints, without waiting for earlier ones.
func (r *postgresRig) timeCommitsOfPeer(ctx context.Context, count int) (result measurement, err error) {
	if err := r.source.exec(ctx, "SELECT pg_create_logical_replication_slot('peer', 'test_decoding')"); err != nil {
		return result, err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(r.source.Bin, "pg_recvlogical"), "-d",
		r.source.url, "--slot=peer", "--start", "--no-loop", "--fsync-interval=0", "--file=-")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return result, err
	}
	if err := cmd.Start(); err != nil {
		return result, err
	}

	var publishes errgroup.Group
	publishes.Go(func() error {
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			var id int
			if _, err := fmt.Sscanf(lines.Text(), "table public.orders: INSERT: id[bigint]:%d", &id); err != nil {
				continue // BEGIN or COMMIT
			}
			m := client.NewMessageOf("order", slices.Clone(lines.Bytes()))
			m.Headers = append(m.Headers, cloudevents.HeaderOf("subject", strconv.Itoa(id)))
			publishes.Go(func() error { _, err := r.c.MQ().Publish(ctx, "orders", m); return err })
		}
		return lines.Err()
	})
	if err = r.source.await(ctx, "EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')"); err == nil {
		result, err = r.timeCommits(ctx, count)
	}

	_ = cmd.Process.Kill()
	err = errors.Join(err, publishes.Wait())
	_ = cmd.Wait()
	if err != nil {
		return result, err
	}
	return result, inOrder(
		func() error { return r.source.await(ctx, "NOT EXISTS (SELECT FROM pg_stat_replication)") },
		func() error { return r.source.exec(ctx, "SELECT pg_drop_replication_slot('peer')") },
	)
}
