package client_test

import (
	"context"
	"errors"
	"fmt"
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

func TestHandleJSONWithoutAFunctionIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		err := startOrderedQueue(t, "text").MQ().Subscribe(ctx, client.Subscription{Queue: "work", Handle: client.HandleJSON[string](nil)})
		require.ErrorContains(t, err, "Handle")
	})
}

func writeToNilMap(secrets map[string]int, depth int) {
	if depth > 0 {
		writeToNilMap(secrets, depth-1)
	}
	secrets["hunter2"] = depth
}

func TestMessageKeepsTheFramesOfItsPanic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startOrderedQueue(t, 0, 40)
		dead := consumeFor(t, c, time.Minute, client.Subscription{Handle: client.HandleJSON(func(_ context.Context, _ *client.Message, depth int) error {
			writeToNilMap(nil, depth)
			return nil
		})})
		require.Len(t, dead, 2)

		const place = ` \(\S+/handler_test\.go:\d+\)`
		require.Regexp(t, `^\S+\.writeToNilMap`+place+`\n\S+\.TestMessageKeepsTheFramesOfItsPanic\S+`+place+`$`, dead[0].Stack)
		require.Regexp(t, `^(\S+\.writeToNilMap`+place+`\n?){5,}$`, dead[1].Stack)
		require.LessOrEqual(t, len(dead[1].Stack), 1024)
	})
}

func TestHandlerRunsOnlyInTheTraceOfItsWork(t *testing.T) {
	const (
		startup = "00-11111111111111111111111111111111-1111111111111111-01"
		request = "00-22222222222222222222222222222222-2222222222222222-01"
	)
	type tenant struct{}

	virtual.Test(t, func(t *testing.T) {
		j := newReportJob(t, client.JobSpec{Concurrency: api.Allow})
		c := j.client
		require.NoError(t, second(c.MQ().CreateQueue(t.Context(), "work", client.QueueSpec{})))
		for _, ctx := range []context.Context{client.WithTraceparent(t.Context(), request, ""), t.Context()} {
			require.NoError(t, second(c.Transact(ctx, client.EnqueueStep("work", client.NewMessage{}), client.RunJobStep("", "report", nil))))
		}

		var seen []string
		record := func(ctx context.Context) error {
			traceparent, _ := client.Traceparent(ctx)
			seen = append(seen, fmt.Sprint(ctx.Value(tenant{}), " ", traceparent))
			return nil
		}
		application := func() context.Context {
			ctx, stop := context.WithTimeout(context.WithValue(t.Context(), tenant{}, "acme"), time.Second)
			t.Cleanup(stop)
			return client.WithTraceparent(ctx, startup, "")
		}
		require.NoError(t, c.MQ().Subscribe(application(), client.Subscription{
			Queue: "work", Handle: func(ctx context.Context, _ *client.Message) error { return record(ctx) },
		}))
		require.NoError(t, c.Jobs().Work(application(), client.JobWorker{
			Queues: []string{"work"}, Do: func(ctx context.Context, _ *client.JobRun) error { return record(ctx) },
		}))

		require.Equal(t, []string{"acme " + request, "acme ", "acme " + request, "acme "}, seen)
	})
}
