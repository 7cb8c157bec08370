package coordination

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// A job writes more output than the client buffers, in chunks that split lines. When the run has ended,
// its log has all the output in whole lines.
func TestLongJobLogIsComplete(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).Client()
		_, err := c.Jobs().Set(t.Context(), "", "long", client.JobSpec{Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "long"}}})
		require.NoError(t, err)
		text := strings.Repeat("a line of the log, with an é\n", 50_000) + "the end"

		ctx, leave := context.WithCancel(t.Context())
		left := make(chan error, 1)
		go func() {
			left <- c.Jobs().Work(ctx, client.JobWorker{Queues: []string{"long"}, Do: func(_ context.Context, run *client.JobRun) error {
				for piece := range slices.Chunk([]byte(text), 9999) {
					_, _ = run.Write(piece)
				}
				return nil
			}})
		}()
		begun, err := c.Jobs().Run(t.Context(), "", "long", nil)
		require.NoError(t, err)
		wait.For(t, "the run ends", func() bool {
			run, err := client.Call(t.Context(), c, &api.GetRun, &api.RunRequest{Run: begun.ID})
			return err == nil && !run.Ended.IsZero()
		})

		log, err := client.Call(t.Context(), c, &api.GetLog, &api.LogRequest{Run: begun.ID})
		require.NoError(t, err)
		var all strings.Builder
		for i, line := range log.Lines {
			all.WriteString(line.Text)
			require.True(t, strings.HasSuffix(line.Text, "\n") || i == len(log.Lines)-1, "a line is torn")
		}
		require.True(t, text == all.String(), "%d of %d bytes", all.Len(), len(text))
		leave()
		require.NoError(t, <-left)
	})
}

// A worker is told to cancel a run at its timeout, regardless of the grace period that follows.
func TestWorkerIsCancelledAtRunTimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t, func(c *configs.Config) { c.Scheduling.KillGrace = time.Hour }).Client()
		_, err := c.Jobs().Set(t.Context(), "", "slow", client.JobSpec{Timeout: operation.Duration(100 * time.Millisecond), Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "slow"}}})
		require.NoError(t, err)
		_, err = c.Jobs().Run(t.Context(), "", "slow", nil)
		require.NoError(t, err)

		ctx, leave := context.WithCancel(t.Context())
		require.NoError(t, c.Jobs().Work(ctx, client.JobWorker{Queues: []string{"slow"}, Grace: time.Minute, Do: func(ctx context.Context, _ *client.JobRun) error {
			defer leave()
			select {
			case <-ctx.Done():
			case <-time.After(time.Minute):
				t.Error("it was not told")
			}
			return ctx.Err()
		}}))
	})
}

// A worker executes runs concurrently, reports their progress, cancels a killed run, and shuts down
// without losing the runs that it has started.
func TestJobWorkerLifecycle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).Client()
		jobs := c.Jobs()
		_, err := jobs.Set(t.Context(), "", "report", client.JobSpec{Concurrency: api.Allow, Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "reports"}}})
		require.NoError(t, err)

		begun, finish := make(chan *client.JobRun, 10), make(chan struct{})
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		left := make(chan error, 1)
		go func() {
			left <- jobs.Work(ctx, client.JobWorker{Queues: []string{"reports"}, Slots: 3, Do: func(ctx context.Context, run *client.JobRun) error {
				fmt.Fprintln(run, "begun", run.Params["how"])
				run.Progress(40)
				begun <- run
				if run.Params["how"] == "badly" {
					return errors.New("no paper")
				}
				select {
				case <-finish:
					run.Result("42 pages")
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}})
		}()

		start := func(how string) string {
			run, err := jobs.Run(t.Context(), "", "report", map[string]string{"how": how})
			require.NoError(t, err)
			return run.ID
		}
		awaits := func(id string, is func(r *api.Run) bool) *api.Run {
			t.Helper()
			var run *api.Run
			wait.For(t, "the run reaches the expected state", func() bool {
				run, err = client.Call(t.Context(), c, &api.GetRun, &api.RunRequest{Run: id})
				return err == nil && is(run)
			})
			return run
		}
		ended := func(r *api.Run) bool { return !r.Ended.IsZero() }

		well, killed, badly := start("well"), start("killed"), start("badly")
		for range 3 { // all at a time
			<-begun
		}
		require.Equal(t, "no paper", awaits(badly, ended).Reason)
		awaits(well, func(r *api.Run) bool { return r.Percent == 40 })
		_, err = client.Call(t.Context(), c, &api.KillRun, &api.KillRequest{Run: killed})
		require.NoError(t, err)
		require.Equal(t, api.Killed, awaits(killed, ended).State)

		// Shut the worker down during a run.
		leave()
		close(finish)
		require.NoError(t, <-left)
		run := awaits(well, ended)
		require.Equal(t, api.Succeeded, run.State, "%+v", run)
		require.Equal(t, "42 pages", run.Output)
		written, err := client.Call(t.Context(), c, &api.GetLog, &api.LogRequest{Run: well})
		require.NoError(t, err)
		require.Equal(t, "begun well\n", written.Lines[0].Text)
	})
}
