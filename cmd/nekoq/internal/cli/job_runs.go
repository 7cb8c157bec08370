package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) jobRun() *cobra.Command {
	r := api.RunJobRequest{}
	cmd := &cobra.Command{
		Use: "run JOB", Short: "Run a job now", Args: cobra.ExactArgs(1),
		Long:    "Run a job now, with parameters that take the place of its own. With --follow its log is printed as it is written, and the exit code is 1 when the run fails.",
		Example: "  nekoq job run backup\n  nekoq job run report -p day=2026-12-24 --follow",
	}
	cmd.Flags().VarP((*params)(&r.Params), "param", "p", "a parameter of this run; may be repeated")
	follow := cmd.Flags().Bool("follow", false, "print its log and wait for its end")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.Area, r.Job = splitJob(args[0])
		run, err := client.Call(ctx, c, &api.RunJob, &r)
		if err != nil || !*follow {
			return a.answer(err, run, func(t *table) { t.row("run " + run.ID) })
		}
		a.note("run %s", run.ID)
		return a.followRun(ctx, c, run.ID, api.LogRequest{Run: run.ID})
	})
	return cmd
}

// followRun prints the log of a run until it ends, and fails as the run did.
func (a *app) followRun(ctx context.Context, c *client.Client, id string, r api.LogRequest) error {
	lines, err := client.Watch(ctx, c, &api.FollowLog, func() *api.LogRequest { again := r; return &again })
	if err != nil {
		return err
	}
	defer lines.Close()
	for {
		line, err := lines.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		r.After, r.Tail = line.Number, 0
		if err := a.logLine(line); err != nil {
			return err
		}
	}

	run, err := client.Call(ctx, c, &api.GetRun, &api.RunRequest{Run: id})
	if err != nil {
		return err
	}
	a.note("run %s: %s", id, runWords(run))
	if run.State != api.Succeeded {
		return commandExit(exitError)
	}
	return nil
}

func (a *app) logLine(line *api.LogLine) error {
	if a.output == "json" {
		return a.line(line)
	}
	_, err := io.WriteString(a.Stdout, strings.TrimSuffix(line.Text, "\n")+"\n")
	return err
}

// runWords says how a run is or ended.
func runWords(r *api.Run) string {
	text := strings.ReplaceAll(r.State, "_", " ")
	if r.Status != 0 {
		text += fmt.Sprintf(" (%d)", r.Status)
	}
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	return text
}

func (a *app) jobLogs() *cobra.Command {
	r := api.LogRequest{}
	cmd := &cobra.Command{
		Use: "logs JOB|RUN", Aliases: []string{"log"}, Short: "Print what a run has written", Args: cobra.ExactArgs(1),
		Long:    "Print what a run has written: the one that is named, or the last one of a job.",
		Example: "  nekoq job logs backup\n  nekoq job logs backup --follow",
	}
	follow := cmd.Flags().Bool("follow", false, "go on until the run ends")
	cmd.Flags().IntVar(&r.Tail, "tail", 0, "only the last lines")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if r.Run, err = findRun(ctx, c, args[0]); err != nil {
			return err
		}
		if *follow {
			return a.followRun(ctx, c, r.Run, r)
		}

		log, err := client.Call(ctx, c, &api.GetLog, &r)
		if err != nil || a.output == "json" {
			return a.answer(err, log, nil)
		}
		for i := range log.Lines {
			if err := a.logLine(&log.Lines[i]); err != nil {
				return err
			}
		}
		if log.Gone {
			a.note("some lines are no longer kept, or stand on a node that can't be reached")
		}
		return nil
	})
	return cmd
}

// findRun takes the id of a run, or a job for its newest run.
func findRun(ctx context.Context, c *client.Client, text string) (string, error) {
	run, err := client.Call(ctx, c, &api.GetRun, &api.RunRequest{Run: text})
	if err == nil {
		return run.ID, nil
	}
	if code := errs.CodeOf(err); code != errs.NotFound && code != errs.InvalidArgument {
		return "", err
	}

	area, name := splitJob(text)
	page, err := client.Call(ctx, c, &api.ListRuns, &api.ListRunsRequest{
		Page: operation.Page{Limit: 1}, Choice: api.Choice{Area: area}, Job: name,
		States: []string{api.Waiting, api.Running, api.Succeeded, api.Failed, api.TimedOut, api.Lost, api.Killed},
	})
	if err != nil {
		return "", err
	}
	if len(page.Runs) == 0 {
		return "", errs.New(errs.NotFound, "the job %s has not run yet", text)
	}
	return page.Runs[0].ID, nil
}

func (a *app) jobHistory() *cobra.Command {
	r := api.ListRunsRequest{}
	var since string
	cmd := &cobra.Command{
		Use: "history [JOB]", Aliases: []string{"runs"}, Short: "List what became of each due time; without a job: what runs now", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job history backup\n  nekoq job history backup --failed --since 168h\n  nekoq job history",
	}
	f := cmd.Flags()
	failed := f.Bool("failed", false, "only runs that failed, were lost or took too long")
	f.Var((*nameList)(&r.States), "state", "only runs in these states, parted by commas, such as skipped")
	f.StringVar(&since, "since", "", "only what was due from then on: a time, a day, or how long ago")
	f.IntVarP(&r.Limit, "number", "n", 20, "how many")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if len(args) > 0 {
			r.Area, r.Job = splitJob(args[0])
		}
		if *failed {
			r.States = append(r.States, "bad")
		}
		if r.Since, err = parseMoment("--since", since); err != nil {
			return err
		}

		page, err := client.Call(ctx, c, &api.ListRuns, &r)
		return a.answer(err, page, func(t *table) {
			t.row("RUN", "JOB", "DUE", "LATE", "TOOK", "OUTCOME", "BY")
			for i := range page.Runs {
				showRun(t, &page.Runs[i])
			}
			if page.NextPageToken != "" {
				t.text("...\n")
			}
		})
	})
	return cmd
}

func showRun(t *table, r *api.Run) {
	took := ""
	if !r.Started.IsZero() && !r.Ended.IsZero() {
		took = r.Ended.Sub(r.Started).Round(time.Millisecond).String()
	}
	due := moment(r.Due)
	if r.Count > 1 {
		due = fmt.Sprintf("%s to %s, %s", due, moment(r.Until), many(r.Count, "time"))
	}
	late := time.Duration(r.Late).Round(time.Millisecond).String()
	if r.Cause == "backfill" { // it was due long ago on purpose
		late = ""
	}
	t.row(r.ID, joinJob(r.Area, r.Job), due, late, took, runWords(r), r.Worker)
}

func (a *app) jobKill() *cobra.Command {
	return &cobra.Command{
		Use: "kill RUN...", Short: "End runs", Args: cobra.MinimumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			runs := []api.Run{}
			for _, id := range args {
				run, err := client.Call(ctx, c, &api.KillRun, &api.KillRequest{Run: id})
				if err != nil {
					return err
				}
				runs = append(runs, *run)
			}
			return a.emit(map[string]any{"runs": runs}, func(t *table) {
				for i := range runs {
					t.row(runs[i].ID, runWords(&runs[i]))
				}
			})
		}),
	}
}

func (a *app) jobBackfill() *cobra.Command {
	r := api.BackfillRequest{}
	var from, until string
	cmd := &cobra.Command{
		Use: "backfill JOB", Short: "Run a job for due times of the past", Args: cobra.ExactArgs(1),
		Example: "  nekoq job backfill report --from 2026-12-01 --until 2026-12-08 --dry-run",
	}
	f := cmd.Flags()
	f.StringVar(&from, "from", "", "from this time on: a time, a day, or how long ago")
	f.StringVar(&until, "until", "0s", "up to this time")
	f.VarP((*params)(&r.Params), "param", "p", "a parameter of these runs; may be repeated")
	f.BoolVar(&r.DryRun, "dry-run", false, "only tell the due times")
	_ = cmd.MarkFlagRequired("from")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) (err error) {
		r.Area, r.Job = splitJob(args[0])
		if r.From, err = parseMoment("--from", from); err != nil {
			return err
		}
		if r.Until, err = parseMoment("--until", until); err != nil {
			return err
		}

		done, err := client.Call(ctx, c, &api.BackfillJob, &r)
		return a.answer(err, done, func(t *table) {
			for i, due := range done.Times {
				if i < len(done.Runs) {
					t.row(dueText(due), "run "+done.Runs[i])
				} else {
					t.row(dueText(due))
				}
			}
			t.row(many(len(done.Times), "due time"))
		})
	})
	return cmd
}

func (a *app) jobVersions() *cobra.Command {
	return &cobra.Command{
		Use: "versions JOB", Short: "List the versions of a job with what each changed", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			page, err := client.Call(ctx, c, &api.ListVersions, &api.VersionsRequest{Area: area, Job: name})
			return a.answer(err, page, func(t *table) {
				for i := range page.Versions {
					v := &page.Versions[i]
					t.text(fmt.Sprintf("version %d, %s, by %s\n", v.Version, moment(v.Updated), orDash(v.Actor)))
					showDiff(t, v.Diff)
				}
			})
		}),
	}
}

func (a *app) jobRollback() *cobra.Command {
	return &cobra.Command{
		Use: "rollback JOB VERSION", Short: "Give a job the definition of a former version", Args: cobra.ExactArgs(2),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			version, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil {
				return errs.Invalid("VERSION", args[1], "a number; see nekoq job versions "+args[0])
			}
			job, err := client.Call(ctx, c, &api.Rollback, &api.RollbackRequest{Area: area, Job: name, Version: version})
			return a.answer(err, job, func(t *table) {
				t.row(fmt.Sprintf("%s is as in version %d; this is version %d", args[0], version, job.Version))
			})
		}),
	}
}

func (a *app) jobWorkers() *cobra.Command {
	r := api.ListWorkersRequest{}
	cmd := &cobra.Command{Use: "workers", Short: "List the processes that do runs", Args: cobra.NoArgs}
	cmd.Flags().StringVar(&r.Area, "area", "", "only those of this area")
	cmd.Flags().StringVar(&r.Queue, "queue", "", "only those that serve this queue")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, _ []string) error {
		page, err := client.Call(ctx, c, &api.ListWorkers, &r)
		return a.answer(err, page, func(t *table) {
			t.row("WORKER", "NAME", "QUEUES", "BUSY", "SLOTS", "SINCE")
			for i := range page.Workers {
				w := &page.Workers[i]
				queues := strings.Join(w.Queues, " ")
				if w.Node {
					queues = "(a node: requests and messages)"
				}
				t.row(w.ID, w.Name, queues, w.Busy, w.Slots, moment(w.Since))
			}
		})
	})
	return cmd
}

func (a *app) jobWork() *cobra.Command {
	w := client.JobWorker{}
	cmd := &cobra.Command{
		Use: "work QUEUE -- COMMAND [ARG...]", Short: "Be a worker: run a command for each run of a queue", Args: heldArgs(1, "QUEUE"),
		Long: `Be a worker: run a command for each run of a queue, until interrupted. The command gets the job's input as its standard input; what it writes stands in the
run's log, and its exit code says whether the run has succeeded. It is told to end when the run is killed or takes too long.

NEKOQ_RUN, NEKOQ_JOB, NEKOQ_DUE, NEKOQ_ATTEMPT, NEKOQ_FENCING_TOKEN, NEKOQ_SHARD and NEKOQ_SHARDS are in its environment, and parameters as NEKOQ_PARAM_NAME.`,
		Example: "  nekoq job work reports --slots 4 -- ./make-report.sh\n  nekoq job work cron -- sh",
	}
	f := cmd.Flags()
	f.StringVar(&w.Area, "area", "", "area of the queue")
	f.IntVar(&w.Slots, "slots", 1, "how many commands run at a time")
	f.StringVar(&w.Name, "name", "", "name of this worker for people")
	f.DurationVar(&w.Grace, "grace", 10*time.Second, "how long commands may go on after an interruption")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return errs.New(errs.InvalidArgument, "no command does the runs: nekoq job work %s -- COMMAND", args[0])
		}
		if _, err := exec.LookPath(args[1]); err != nil { // else every run would fail by a mistyped name
			return errs.New(errs.InvalidArgument, "%s cannot be run: %v", args[1], err).Wrap(err)
		}
		ctx, end := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP)
		defer end()

		w.Queues, w.OnContact = []string{args[0]}, a.noteContact
		w.Do = func(ctx context.Context, run *client.JobRun) error { return a.runForJob(ctx, run, args[1:]) }
		return a.patiently(func(c *client.Client) error { return c.Jobs().Work(ctx, w) })
	}
	return cmd
}

func (a *app) noteContact(lost error) {
	if lost != nil {
		a.note("no server serves this worker, which keeps trying: %v", lost)
	} else {
		a.note("a server serves this worker now")
	}
}

// runForJob runs a command that does a run.
func (a *app) runForJob(ctx context.Context, run *client.JobRun, command []string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(run.Input), run, run
	c.Env = append(append([]string{}, a.Environ...), "NEKOQ_RUN="+run.Run, "NEKOQ_JOB="+joinJob(run.Area, run.Job), "NEKOQ_DUE="+moment(run.Due),
		"NEKOQ_ATTEMPT="+strconv.FormatUint(run.Attempt, 10), "NEKOQ_FENCING_TOKEN="+strconv.FormatUint(run.Token, 10),
		"NEKOQ_SHARD="+strconv.Itoa(run.Shard), "NEKOQ_SHARDS="+strconv.Itoa(run.Shards))
	for name, value := range run.Params {
		c.Env = append(c.Env, "NEKOQ_PARAM_"+strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))+"="+value)
	}
	c.WaitDelay = 5 * time.Second

	err := runToEnd(c)
	if err != nil {
		a.note("run %s of %s: %v", run.Run, run.Job, err)
	}
	return err
}
