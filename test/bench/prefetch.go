package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/client"
)

// measurePrefetch shows what the default options of Go's consumer cost a short handler.
func (s *settings) measurePrefetch(ctx context.Context) error {
	open := func(ctx context.Context, side string) (contender, error) {
		servers, err := s.startSDKBackend(ctx)
		if err != nil {
			return nil, err
		}
		consumer := &goConsumer{backend: servers, backlog: 1000}
		if side == "256" {
			consumer.prefetch = 256
		}
		return consumer, nil
	}

	return s.measureSDKRows(ctx, "One handler of the Go client drains a queue: default options beside Prefetch: 256", []sdkRow{
		{"drain, 200 B", 1, [2]string{"default", "256"}, open},
	})
}

type goConsumer struct {
	*backend
	prefetch int
	backlog  int // of the next run, which should take about the given time
}

func (g *goConsumer) run(ctx context.Context, d time.Duration) (measurement, error) {
	batch := slices.Repeat([]client.NewMessage{{Data: taskBody(smallTask)}}, 1000)
	for range g.backlog / len(batch) {
		if _, err := g.nekoq.c.MQ().Enqueue(ctx, taskQueue, batch...); err != nil {
			return measurement{}, err
		}
	}

	server, own, start := g.cpu(), ownCPU(), time.Now()
	if err := g.drain(ctx); err != nil {
		return measurement{}, err
	}
	m := measurement{ops: g.backlog, took: time.Since(start), server: g.cpu() - server, client: ownCPU() - own}

	batches := int(m.rate()*d.Seconds()) / len(batch)
	g.backlog = max(batches, 1) * len(batch)
	return m, g.checkEmpty(ctx)
}

// drain returns once the whole backlog is handled and acknowledged.
func (g *goConsumer) drain(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, 5*time.Minute)
	defer stop()

	var handled atomic.Int64
	err := g.nekoq.c.MQ().Subscribe(ctx, client.Subscription{
		Queue: taskQueue, Prefetch: g.prefetch,
		Handle: func(context.Context, *client.Message) error {
			if handled.Add(1) == int64(g.backlog) {
				stop()
			}
			return nil
		},
	})
	if err == nil && handled.Load() != int64(g.backlog) {
		err = fmt.Errorf("%d messages were enqueued, and %d handled", g.backlog, handled.Load())
	}
	return err
}

func (g *goConsumer) checkEmpty(ctx context.Context) error {
	queue, err := g.nekoq.c.MQ().GetQueue(ctx, taskQueue)
	if err != nil {
		return err
	}
	if left := queue.Groups[0].Waiting + queue.Groups[0].Held; left > 0 {
		return fmt.Errorf("%d messages are left in the queue", left)
	}
	return nil
}

func (g *goConsumer) close() { g.stop() }
