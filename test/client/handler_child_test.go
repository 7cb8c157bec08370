package client_test

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func TestChildThatIsStoppedWithTheServiceIsNoFailure(t *testing.T) {
	resultOf := func(script string) error { return exec.Command("sh", "-c", script).Run() }
	terminated := resultOf("kill -TERM $$")

	for name, test := range map[string]struct {
		err    error
		lead   time.Duration // how long before the shutdown the child ends
		isLost bool
	}{
		"SIGTERM":         {err: terminated, isLost: true},
		"wrapped, early":  {err: fmt.Errorf("convert: %w", terminated), lead: 900 * time.Millisecond, isLost: true},
		"exit code 143":   {err: resultOf("exit 143"), isLost: true},
		"exit code 130":   {err: resultOf("exit 130"), isLost: true},
		"no shutdown yet": {err: terminated, lead: 2 * time.Second},
		"exit code 1":     {err: resultOf("exit 1")},
		"SIGKILL":         {err: resultOf("kill -KILL $$")},
		"no state":        {err: &exec.ExitError{}},
	} {
		// start returns the context of a service, and the body of a handler whose child ends.
		start := func(t *testing.T) (context.Context, func() error) {
			application, stop := context.WithCancel(t.Context())
			return application, func() error {
				time.AfterFunc(test.lead, stop)
				return test.err
			}
		}

		virtual.Run(t, "run, "+name, func(t *testing.T) {
			j := newReportJob(t, client.JobSpec{OnLost: "fail"})
			id := j.start(nil)

			application, handle := start(t)
			do := func(context.Context, *client.JobRun) error { return handle() }
			require.NoError(t, j.client.Jobs().Work(application, client.JobWorker{Queues: []string{"work"}, Do: do}))

			want := map[bool]string{true: api.Lost, false: api.Failed}[test.isLost]
			require.Equal(t, want, j.after(time.Second, id).State)
		})

		virtual.Run(t, "message, "+name, func(t *testing.T) {
			c := startServer(t, client.Config{})
			spec := client.QueueSpec{BackOff: []operation.Duration{operation.Duration(time.Hour)}}
			require.NoError(t, second(c.MQ().CreateQueue(t.Context(), "work", spec)))
			require.NoError(t, second(c.Transact(t.Context(), client.EnqueueStep("work", client.NewMessage{}))))

			application, handle := start(t)
			s := client.Subscription{Queue: "work", Handle: func(context.Context, *client.Message) error { return handle() }}
			require.NoError(t, c.MQ().Subscribe(application, s))

			taken, err := c.MQ().Take(t.Context(), client.TakeMessages{Queue: "work"})
			require.NoError(t, err)
			require.Equal(t, test.isLost, len(taken) == 1, "whether the message has skipped the back-off")
		})
	}
}
