package main

import (
	"context"
	"fmt"
	"time"

	"github.com/hibiken/asynq"
	"golang.org/x/sync/errgroup"
)

// asynqServers is the number of servers that share the slots. Each fetches one task at a time from Redis,
// so it takes many servers to amortize a disk sync.
const asynqServers = 32

func (b *burst) startAsynq(ctx context.Context) error {
	const connections = 64
	client := asynq.NewClient(asynq.RedisClientOpt{Addr: b.store, PoolSize: connections})
	defer client.Close()
	for err := client.Ping(); err != nil; err = client.Ping() {
		if time.Now().After(b.due) {
			return fmt.Errorf("redis has not started: %w", err)
		}
		time.Sleep(tick)
	}

	var enqueuing errgroup.Group
	enqueuing.SetLimit(connections)
	for range b.jobs {
		enqueuing.Go(func() error {
			_, err := client.EnqueueContext(ctx, asynq.NewTask("bench", nil), asynq.ProcessAt(b.due))
			return err
		})
	}
	if err := enqueuing.Wait(); err != nil {
		return err
	}

	handler := asynq.HandlerFunc(func(context.Context, *asynq.Task) error {
		b.noteRun()
		return nil
	})
	config := asynq.Config{
		Concurrency:              slots / asynqServers,
		TaskCheckInterval:        tick,
		DelayedTaskCheckInterval: tick,
		LogLevel:                 asynq.WarnLevel,
	}
	for range asynqServers {
		if err := asynq.NewServer(asynq.RedisClientOpt{Addr: b.store}, config).Start(handler); err != nil {
			return err
		}
	}
	return nil
}
