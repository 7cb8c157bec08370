package job

import (
	"context"
	"fmt"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/child"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

func (a *app) jobWorkers() *cobra.Command {
	req := api.ListWorkersRequest{}
	cmd := &cobra.Command{Use: "workers", Short: "List workers", Args: cobra.NoArgs}
	cmd.Flags().StringVar(&req.Area, "area", "", "filter by area")
	cmd.Flags().StringVar(&req.Queue, "queue", "", "filter by queue")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := invocation.ListAll(ctx, c, &api.ListWorkers, &req, &req.Page, func(l *api.WorkerList) ([]api.Worker, string) {
			return l.Workers, l.NextPageToken
		})
		return a.PrintResponse(err, api.WorkerList{Workers: all}, func(t *output.Table) {
			t.Row("WORKER", "NAME", "QUEUES", "BUSY", "SLOTS", "SINCE")
			for i := range all {
				w := &all[i]
				queues := strings.Join(w.Queues, " ")
				if w.Node {
					queues = "(node: HTTP and message targets)"
				}
				t.Row(w.ID, w.Name, queues, w.Busy, w.Slots, output.Time(w.Since))
			}
		})
	})
	return cmd
}

func (a *app) jobWork() *cobra.Command {
	w := client.JobWorker{}
	cmd := &cobra.Command{
		Use: "work QUEUE -- COMMAND [ARG...]", Short: "Start a worker that executes a command for each run",
		Args: syntax.ArgsThenCommand(1, "QUEUE"),
		Long: `Start a worker that executes a command for each run in a queue, until interrupted. The command
receives the job's input on standard input. Its output becomes the run's log, and its exit code
decides the outcome. It is terminated if the run is killed or times out, and before the run can pass
to another worker because this one reaches no server.

When the worker is stopped, commands have --grace to finish. If the same signal ends a command, as
under systemd, its attempt is lost, and by default repeated.

Its environment has NEKOQ_RUN, NEKOQ_JOB, NEKOQ_DUE, NEKOQ_ATTEMPT, NEKOQ_FENCING_TOKEN,
NEKOQ_SHARD, NEKOQ_SHARDS, and NEKOQ_PARAM_NAME for each parameter.
A run that was started within a trace also has TRACEPARENT and TRACESTATE.`,
		Example: "  nekoq job work reports --concurrency 4 -- ./make-report.sh\n  nekoq job work cron -- sh",
	}
	f := cmd.Flags()
	f.StringVar(&w.Area, "area", "", "area of the queue")
	f.IntVar(&w.Slots, "concurrency", 1, "maximum concurrent commands")
	syntax.Alias(f, "concurrency", "slots")
	f.StringVar(&w.Name, "name", "", "display name of the worker")
	syntax.DurationVar(f, &w.Grace, "grace", 10*time.Second, "time that running commands have to finish after an interrupt")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return errs.New(errs.InvalidArgument, "missing command: nekoq job work %s -- COMMAND", args[0])
		}
		if w.Slots < 1 || w.Slots > 10_000 {
			return errs.Invalid("--concurrency", w.Slots, "1 to 10000")
		}
		if w.Grace < 0 {
			return errs.Invalid("--grace", w.Grace, "0s or more")
		}
		if err := child.CheckProgram(args[1]); err != nil {
			return err
		}
		w.Grace = max(w.Grace, time.Nanosecond) // the SDK takes 0 for its default

		shutdown, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP)
		defer stop()

		w.Queues, w.OnContact = []string{args[0]}, a.reportConnection
		w.Do = func(ctx context.Context, run *client.JobRun) error { return a.executeRun(ctx, shutdown, run, args[1:]) }
		return a.WithRetryingClient(func(c *client.Client) error { return c.Jobs().Work(shutdown, w) })
	}
	return cmd
}

func (a *app) reportConnection(err error) {
	if err != nil {
		a.Notef("the worker is not connected to a server and keeps retrying: %v", err)
	} else {
		a.Notef("the worker is connected")
	}
}

// executeRun executes command for one run. The run's input is its standard input, and its output goes to
// the run's log. shutdown ends when the worker is asked to stop.
func (a *app) executeRun(ctx, shutdown context.Context, run *client.JobRun, command []string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(run.Input), run, run
	c.Env = append(child.HandlerEnviron(ctx, a.Environ), "NEKOQ_RUN="+run.Run,
		"NEKOQ_JOB="+joinJob(run.Area, run.Job), "NEKOQ_DUE="+output.Time(run.Due),
		"NEKOQ_ATTEMPT="+strconv.FormatUint(run.Attempt, 10), "NEKOQ_FENCING_TOKEN="+strconv.FormatUint(run.Token, 10),
		"NEKOQ_SHARD="+strconv.Itoa(run.Shard), "NEKOQ_SHARDS="+strconv.Itoa(run.Shards))
	params, err := paramsEnviron(run.Params)
	if err != nil {
		return err
	}
	c.Env = append(c.Env, params...)
	c.WaitDelay = run.StopTime()

	err = child.Run(c)
	if err == nil {
		return nil
	}

	// A command that has obeyed SIGTERM by exiting with 0 gets here too.
	switch {
	case ctx.Err() != nil:
		err = fmt.Errorf("%w (%v)", context.Cause(ctx), err)
	case child.WasStoppedWithParent(shutdown, err):
		err = fmt.Errorf("%w (%v)", child.ErrInterrupted, err)
	}
	a.Notef("run %s of %s: %v", run.Run, run.Job, err)
	return err
}
