package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"nekoq/services/testkit/process"
)

func (s *settings) compareWithCelery(ctx context.Context) error {
	python, err := s.preparePython(ctx)
	if err != nil {
		return err
	}
	rows := s.taskRows(python, "celery")

	callers, size := slices.Max(s.sdk.callers), s.sdk.bodySizes[0]
	name := fmt.Sprintf("asyncio, %s, %s", formatBodySize(size), formatCallers(callers))
	rows = append(rows, s.taskRow(python, "celery", taskWork{name, "asyncio enqueue", callers, size, "", (*taskSide).enqueue}))

	return s.measureSDKRows(ctx, "Python beside Celery with acks_late on Redis; "+s.sdk.describeNodes(), rows)
}

func (s *settings) compareWithBullMQ(ctx context.Context) error {
	typescript, err := s.prepareTypeScript(ctx)
	if err != nil {
		return err
	}
	rows := s.taskRows(typescript, "bullmq")
	return s.measureSDKRows(ctx, "TypeScript beside BullMQ on Redis; "+s.sdk.describeNodes(), rows)
}

// taskWork is what both sides of a row do.
type taskWork struct {
	name, operation   string
	callers, bodySize int
	helperRole        string // of a program that runs throughout the row, or ""
	run               func(*taskSide, context.Context, request) (measurement, error)
}

func (s *settings) taskRows(l language, peer string) (rows []sdkRow) {
	var works []taskWork
	for _, size := range s.sdk.bodySizes {
		for _, callers := range s.sdk.callers {
			name := fmt.Sprintf("enqueue, %s, %s", formatBodySize(size), formatCallers(callers))
			works = append(works, taskWork{name, "enqueue", callers, size, "", (*taskSide).enqueue})
		}
	}
	for _, size := range s.sdk.bodySizes {
		works = append(works, taskWork{"drain, " + formatBodySize(size), "enqueue", 1, size, "", (*taskSide).drain})
	}

	// With one handler, BullMQ waits for a sync between any two tasks. Our manual's consumers have eight.
	largest := slices.Max(s.sdk.bodySizes)
	works = append(works, taskWork{"8 handlers drain, " + formatBodySize(largest), "enqueue", 8, largest, "", (*taskSide).drain})

	// The parameters of a job are limited to 16 KiB.
	first, jobSize := s.sdk.bodySizes[0], min(s.sdk.bodySizes[0], 8<<10)
	works = append(works,
		taskWork{"latency, " + formatBodySize(first), "enqueue", 1, first, "consumer", (*taskSide).timeDeliveries},
		taskWork{"result, " + formatBodySize(jobSize), "result", 1, jobSize, "worker", (*taskSide).awaitResults},
	)

	for _, work := range works {
		rows = append(rows, s.taskRow(l, peer, work))
	}
	return rows
}

func (s *settings) taskRow(l language, peer string, work taskWork) sdkRow {
	open := func(ctx context.Context, side string) (contender, error) {
		startServers := s.startSDKBackend
		if side == peer {
			startServers = s.startRedisBackend
		}
		servers, err := startServers(ctx)
		if err != nil {
			return nil, err
		}
		c, err := s.startSDKClient(ctx, l, side, servers, work.bodySize)
		if err != nil {
			return nil, err
		}

		t := &taskSide{sdkClient: c, work: work}
		if work.helperRole != "" {
			if t.helper, err = l.start(ctx, side, work.helperRole, c.env); err != nil {
				c.close()
				return nil, err
			}
		}
		return t, nil
	}
	return sdkRow{work.name, work.callers, [2]string{"nekoq", peer}, open}
}

func formatBodySize(size int) string {
	if size%1024 == 0 {
		return fmt.Sprintf("%d KiB", size/1024)
	}
	return fmt.Sprintf("%d B", size)
}

func (s *settings) startRedisBackend(ctx context.Context) (*backend, error) {
	bin, err := cachedProgram("python-bench", "redis-server")
	if err != nil {
		return nil, err
	}
	if err := s.recordPeerProgram(ctx, bin); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "redis-")
	if err != nil {
		return nil, err
	}
	redis, addr, err := startRedis(ctx, bin, dir, "always")
	if err != nil {
		return nil, err
	}

	stop := func() {
		redis.Stop() // also ends the child that rewrites the log
		_ = os.RemoveAll(dir)
	}
	return &backend{env: []string{"BENCH_REDIS=" + addr}, cpu: redis.CPU, stop: stop}, nil
}

// startRedis starts a server that logs every write, with sync as its appendfsync.
func startRedis(ctx context.Context, bin, dir, sync string) (_ *process.Process, addr string, _ error) {
	addrs, err := process.FreePorts(1)
	if err != nil {
		return nil, "", err
	}
	addr = addrs[0]
	redis, err := process.Start(dir, "redis", nil, bin,
		"--bind", "127.0.0.1", "--port", portOf(addr), "--dir", dir, "--save", "", "--appendonly", "yes", "--appendfsync", sync)
	if err != nil {
		return nil, "", fmt.Errorf("%w: run .ci/deps bench", err)
	}

	err = process.Until(ctx, 30*time.Second, func(context.Context) error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		redis.Kill()
		return nil, "", fmt.Errorf("%w\n%s", err, redis.Logs())
	}
	return redis, addr, nil
}

// taskSide is a task queue with its client.
type taskSide struct {
	*sdkClient
	work   taskWork
	helper *program

	drainRate float64 // of the previous run
}

func (t *taskSide) run(ctx context.Context, d time.Duration) (measurement, error) {
	m, err := t.work.run(t, ctx, request{Operation: t.work.operation, Callers: t.work.callers, Seconds: d.Seconds()})
	if err != nil {
		return m, err
	}
	t.awaitIdle(ctx)
	return m, nil
}

// awaitIdle keeps the servers' deferred work, such as the deletion of tasks, out of the other side's next run.
func (t *taskSide) awaitIdle(ctx context.Context) {
	for range 50 {
		before := t.cpu()
		pause(ctx, 100*time.Millisecond)
		if t.cpu()-before <= 20*time.Millisecond {
			return
		}
	}
}

func (t *taskSide) close() {
	if t.helper != nil {
		t.helper.stop()
	}
	t.sdkClient.close()
}

// awaitUnfinished waits until the server has want tasks that are not acknowledged.
func (c *sdkClient) awaitUnfinished(ctx context.Context, want int) error {
	return process.Until(ctx, 10*time.Second, func(context.Context) error {
		unfinished, err := c.program.call(request{Operation: "unfinished"})
		if err == nil && unfinished.Count != want {
			err = fmt.Errorf("the server has %d unfinished tasks, want %d", unfinished.Count, want)
		}
		return err
	})
}

// awaitHandled returns the next n tasks once they are handled and acknowledged.
func (c *sdkClient) awaitHandled(ctx context.Context, consumer *program, n int) ([]handledTask, error) {
	if err := c.ledger.await(ctx, consumer, n); err != nil {
		return nil, err
	}
	if err := c.awaitUnfinished(ctx, 0); err != nil {
		return nil, err
	}
	return c.ledger.take(n)
}

// enqueue fills a queue that has no consumer, counts its tasks, and empties it.
func (t *taskSide) enqueue(ctx context.Context, r request) (measurement, error) {
	m, err := t.measure(r)
	if err != nil {
		return m, err
	}
	if err := t.awaitUnfinished(ctx, m.ops); err != nil {
		return m, err
	}

	if _, err := t.program.call(request{Operation: "purge"}); err != nil {
		return m, err
	}
	return m, t.awaitUnfinished(ctx, 0)
}

// drain lets a new consumer handle a backlog, whose first fifth warms it up. The sides' rates differ widely,
// so the backlog is what the side's previous run would have drained in the given time.
func (t *taskSide) drain(ctx context.Context, r request) (measurement, error) {
	total := min(int(t.drainRate*r.Seconds), 20_000, 64<<20/t.work.bodySize)
	total = max(total, 400) // a shorter backlog would mostly be prefetched during the warm-up
	warmUp := total / 5
	if _, err := t.program.call(request{Operation: r.Operation, Callers: 50, Calls: total}); err != nil {
		return measurement{}, err
	}
	t.awaitIdle(ctx)

	env := t.env
	if handlers := t.work.callers; handlers > 1 {
		env = append(slices.Clone(env), fmt.Sprintf("BENCH_HANDLERS=%d", handlers))
	}
	consumer, err := t.language.start(ctx, t.side, "consumer", env)
	if err != nil {
		return measurement{}, err
	}
	defer consumer.stop()

	if err := t.ledger.await(ctx, consumer, warmUp); err != nil {
		return measurement{}, err
	}
	server, client := t.cpu(), consumer.cpu()
	tasks, err := t.awaitHandled(ctx, consumer, total)
	if err != nil {
		return measurement{}, err
	}

	took := fromSeconds(tasks[total-1].Handled - tasks[warmUp-1].Handled)
	m := measurement{ops: total - warmUp, took: took, server: t.cpu() - server, client: consumer.cpu() - client}
	t.drainRate = m.rate()
	return m, nil
}

// timeDeliveries measures the time from the call of enqueue to the handler, for about 100 tasks a second.
func (t *taskSide) timeDeliveries(ctx context.Context, r request) (measurement, error) {
	r.Pause = 0.01
	m, err := t.measure(r, t.helper)
	if err != nil {
		return m, err
	}
	tasks, err := t.awaitHandled(ctx, t.helper, m.ops)
	if err != nil {
		return m, err
	}

	var latencies []time.Duration
	for _, task := range tasks {
		latencies = append(latencies, fromSeconds(task.Handled-task.Sent))
	}
	m.paced = true
	m.p50, m.p99 = percentiles(latencies)
	return m, nil
}

// awaitResults runs one job after the other. The client checks each result.
func (t *taskSide) awaitResults(_ context.Context, r request) (measurement, error) {
	m, err := t.measure(r, t.helper)
	if err != nil {
		return m, t.helper.fail(err)
	}
	return m, nil
}
