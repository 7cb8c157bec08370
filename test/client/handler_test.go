package client_test

import (
	"context"
	"errors"
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/testkit/virtual"
)

var handlerFaults = map[string]func() error{
	"panic":       func() error { panic("broken") },
	"exit":        func() error { runtime.Goexit(); return nil },
	"nil pointer": func() error { return (*fs.PathError)(nil) },
	"no cause":    func() error { return client.RetryAfter(0, nil) },
	"huge":        func() error { return errors.New(strings.Repeat("x", 17<<20)) },
}

func TestConsumerSurvivesItsHandler(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		mq := startQueue(t, client.TopicSpec{}, client.Config{}).MQ()
		for name := range handlerFaults {
			require.NoError(t, second(mq.Publish(t.Context(), "orders", client.NewMessageOf("order.new", []byte(name)))))
		}

		retried := make(chan string, 100)
		runUntilCleanup(t, mq.Subscribe, client.Subscription{Queue: "work", Handle: func(_ context.Context, m *client.Message) error {
			if m.Attempt == 1 {
				return handlerFaults[string(m.Bytes())]()
			}
			retried <- m.ID
			return nil
		}})
		time.Sleep(10 * time.Second)
		require.Len(t, retried, len(handlerFaults))
	})
}

// startJob starts a server and a worker. It returns a function that runs a job with the parameter "case".
func startJob(t *testing.T, do func(context.Context, *client.JobRun) error) func(name string) client.JobResult {
	c := startServer(t, client.Config{})
	spec := client.JobSpec{Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "work"}}}
	require.NoError(t, second(c.Jobs().Set(t.Context(), "", "report", spec)))
	runUntilCleanup(t, c.Jobs().Work, client.JobWorker{Queues: []string{"work"}, Do: do})

	return func(name string) client.JobResult {
		run, err := c.Jobs().Run(t.Context(), "", "report", map[string]string{"case": name})
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		ended, err := c.Jobs().GetRun(t.Context(), run.ID)
		require.NoError(t, err)
		return ended
	}
}

func TestWorkerSurvivesItsHandler(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		run := startJob(t, func(_ context.Context, run *client.JobRun) error { return handlerFaults[run.Params["case"]]() })
		for name := range handlerFaults {
			require.Equal(t, api.Failed, run(name).State, name)
		}
	})
}
