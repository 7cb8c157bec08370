package sdk_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
)

// runGoSlowWorker is the Go SDK's worker of the maintenance test. It returns only after an error.
func runGoSlowWorker(queue string) error {
	length, err := time.ParseDuration(os.Getenv("SLOW_WORKER_SECONDS") + "s")
	if err != nil {
		return err
	}
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()

	work := func(ctx context.Context, kind, task string) error {
		fmt.Println("started", kind, task)
		if !sleep.For(ctx, length) {
			fmt.Println("cancelled", kind, task)
			return context.Cause(ctx)
		}
		fmt.Println("finished", kind, task)
		return nil
	}
	handleMessage := func(ctx context.Context, m *client.Message) error { return work(ctx, "consumer", string(m.Bytes())) }
	handleRun := func(ctx context.Context, run *client.JobRun) error { return work(ctx, "worker", run.Run) }

	ctx, ended := context.Background(), make(chan error)
	go func() { ended <- c.MQ().Subscribe(ctx, client.Subscription{Queue: queue, Handle: handleMessage}) }()
	go func() { ended <- c.Jobs().Work(ctx, client.JobWorker{Queues: []string{queue}, Do: handleRun}) }()
	return fmt.Errorf("a loop ended: %w", <-ended)
}
