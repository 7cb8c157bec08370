package job

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) jobRun() *cobra.Command {
	req := api.RunJobRequest{}
	cmd := &cobra.Command{
		Use: "run JOB", Short: "Run a job now", Args: cobra.ExactArgs(1),
		Long:    `Run a job now. With --follow, print its log and its result, and exit with code 1 if the run fails.`,
		Example: "  nekoq job run backup\n  nekoq job run report -p day=2026-12-24 --follow",
	}
	cmd.Flags().VarP((*keyValueFlag)(&req.Params), "param", "p", "override a job parameter for this run (repeatable)")
	follow := cmd.Flags().BoolP("follow", "f", false, "stream the log, wait for the run to finish and print its result")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Area, req.Job = splitJob(args[0])
		run, err := client.Call(ctx, c, &api.RunJob, &req)
		if err != nil || !*follow {
			return a.PrintResponse(err, run, func(t *output.Table) { t.Row("run " + run.ID) })
		}
		a.Notef("run %s", run.ID)
		return a.followRun(ctx, c, api.LogRequest{Run: run.ID})
	})
	return cmd
}

// extendTail appends a line to the end of a log, and keeps enough of it to cover a run's output.
func extendTail(tail, text string) string {
	const keptBytes = 1024
	return tail[max(0, len(tail)-keptBytes):] + strings.TrimSuffix(text, "\n") + "\n"
}

// endsWithResult reports whether the last lines of a log are the run's output. The line "total: 42" does not show
// the result 42, but an output that was cut may begin within a line.
func endsWithResult(logTail string, run *api.Run) bool {
	output := strings.TrimSpace(run.Output)
	before, found := strings.CutSuffix(strings.TrimSpace(logTail), output)
	before = strings.TrimRight(before, " \t")
	return found && (output == "" || before == "" || strings.HasSuffix(before, "\n") || run.Truncated)
}

// followRun streams a run's log until the run ends, and prints its result. It returns a nonzero exit status unless the
// run succeeded. After a reconnect, the stream resumes after the last printed line.
func (a *app) followRun(ctx context.Context, c *client.Client, req api.LogRequest) error {
	request := func() *api.LogRequest { return new(req) }
	logTail, isLimited := "", req.Tail > 0
	err := invocation.ReadStream(ctx, c, &api.FollowLog, request, func(line *api.LogLine) error {
		logTail = extendTail(logTail, line.Text)
		req.After, req.Tail = line.Number, 0
		return a.printLogLine(line)
	})
	if err != nil {
		return err
	}

	run, err := client.Call(ctx, c, &api.GetRun, &api.RunRequest{Run: req.Run})
	if err != nil {
		return err
	}
	// A command's result is the end of its log, and would bring back the lines that the limit has left out.
	repeatsLog := isLimited && logTail != "" && strings.HasSuffix(strings.TrimSpace(run.Output), strings.TrimSpace(logTail))
	if !repeatsLog {
		if err := a.printResults(run, logTail); err != nil {
			return err
		}
	}
	a.Notef("run %s: %s", req.Run, describeRun(run))
	if run.State != api.Succeeded {
		return exit.Status(exit.Error)
	}
	return nil
}

// printResults prints the result of a run, or those of its shards. It skips a result that the log has just shown,
// such as the response to an HTTP request.
func (a *app) printResults(run *api.Run, logTail string) error {
	for i := range run.Parts {
		if err := a.printResults(&run.Parts[i], logTail); err != nil {
			return err
		}
	}

	if run.State != api.Succeeded || endsWithResult(logTail, run) {
		return nil
	}
	if err := a.PrintJSONOrText(run, strings.TrimSuffix(run.Output, "\n")+"\n"); err != nil {
		return err
	}
	if run.Truncated {
		a.Notef("the result of run %s is truncated", run.ID)
	}
	return nil
}

func (a *app) printLogLine(line *api.LogLine) error {
	return a.PrintJSONOrText(line, strings.TrimSuffix(line.Text, "\n")+"\n")
}

// describeRun formats a run's state, with its status code and reason if it has them.
func describeRun(run *api.Run) string {
	text := strings.ReplaceAll(run.State, "_", " ")
	if run.Status != 0 {
		text += fmt.Sprintf(" (%d)", run.Status)
	}
	if run.Reason != "" {
		text += ": " + run.Reason
	}
	return text
}

func (a *app) jobLogs() *cobra.Command {
	req := api.LogRequest{}
	cmd := &cobra.Command{
		Use: "logs JOB|RUN", Aliases: []string{"log"}, Short: "Print the log of a run", Args: cobra.ExactArgs(1),
		Long:    "Print the log and the result of a run, or of a job's latest run.",
		Example: "  nekoq job logs backup\n  nekoq job logs backup --follow",
	}
	follow := cmd.Flags().BoolP("follow", "f", false, "stream the log until the run finishes")
	cmd.Flags().IntVarP(&req.Tail, "limit", "n", 0, "print only this many of the last lines, up to 10000 (0 prints all)")
	syntax.Alias(cmd.Flags(), "limit", "tail")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if req.Run, err = findRun(ctx, c, args[0]); err != nil {
			return err
		}

		switch {
		case *follow:
			return a.followRun(ctx, c, req)
		case a.Output == "json":
			return a.printLogAsJSON(ctx, c, req)
		}
		return a.printLog(ctx, c, req)
	})
	return cmd
}

// printLog prints what a run has logged so far, and its result unless the log has used up the limit of lines.
func (a *app) printLog(ctx context.Context, c *client.Client, req api.LogRequest) error {
	logTail, printed := "", 0
	log, err := readLog(ctx, c, req, func(line *api.LogLine) error {
		printed += strings.Count(strings.TrimSuffix(line.Text, "\n"), "\n") + 1
		logTail = extendTail(logTail, line.Text)
		return a.printLogLine(line)
	})
	if err != nil {
		return err
	}
	if log.Gone {
		a.Notef("some lines have expired or are on an unreachable node")
	}
	if req.Tail > 0 && printed >= req.Tail {
		return nil
	}

	run, err := client.Call(ctx, c, &api.GetRun, &api.RunRequest{Run: req.Run})
	if err != nil {
		return err
	}
	return a.printResults(run, logTail)
}

// printLogAsJSON prints what a run has logged so far, as one document.
func (a *app) printLogAsJSON(ctx context.Context, c *client.Client, req api.LogRequest) error {
	lines := []api.LogLine{}
	log, err := readLog(ctx, c, req, func(line *api.LogLine) error {
		lines = append(lines, *line)
		return nil
	})
	log.Lines = lines
	return a.PrintResponse(err, &log, nil)
}

// readLog passes the lines of all pages to fn, and returns the rest of the log.
func readLog(ctx context.Context, c *client.Client, req api.LogRequest, fn func(*api.LogLine) error) (log api.Log, _ error) {
	for {
		page, err := client.Call(ctx, c, &api.GetLog, &req)
		if err != nil {
			return log, err
		}
		log.Gone = log.Gone || page.Gone
		log.Ended = page.Ended

		for i := range page.Lines {
			if err := fn(&page.Lines[i]); err != nil {
				return log, err
			}
			req.After = page.Lines[i].Number
		}
		if !page.More {
			return log, nil
		}
	}
}

// findRun resolves text, a run ID or a job name, to a run ID. A job name selects the job's latest run.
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
		return "", errs.New(errs.NotFound, "job %s has not run yet; `nekoq job history` lists any times that it has skipped", text)
	}
	return page.Runs[0].ID, nil
}

func (a *app) jobHistory() *cobra.Command {
	req := api.ListRunsRequest{}
	var since string
	cmd := &cobra.Command{
		Use: "history [JOB]", Aliases: []string{"runs"}, Short: "List the runs of a job, or all active runs", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job history backup\n  nekoq job history backup --failed --since 168h\n  nekoq job history",
	}
	f := cmd.Flags()
	failed := f.Bool("failed", false, "only runs that failed, were lost or timed out")
	f.Var((*syntax.NameList)(&req.States), "state", "filter by comma-separated run states, such as skipped")
	f.StringVar(&since, "since", "", "only runs scheduled since this time, date or duration ago")
	f.IntVarP(&req.Limit, "limit", "n", 20, "maximum number of runs (0 is unlimited)")
	syntax.Alias(f, "limit", "number")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if len(args) > 0 {
			req.Area, req.Job = splitJob(args[0])
		}
		if *failed {
			req.States = append(req.States, "bad")
		}
		if req.Since, err = syntax.ParseTime("--since", since); err != nil {
			return err
		}

		page := &api.RunList{}
		page.Runs, page.NextPageToken, err = invocation.ListUpTo(ctx, a.State, c, &api.ListRuns, &req, &req.Page,
			func(l *api.RunList) ([]api.Run, string) {
				page.Part = l.Part
				return l.Runs, l.NextPageToken
			})
		return a.PrintResponse(err, page, func(t *output.Table) {
			t.Row("RUN", "JOB", "SCHEDULED", "DELAY", "DURATION", "OUTCOME", "BY")
			for i := range page.Runs {
				showRun(t, &page.Runs[i])
			}
			if page.NextPageToken != "" {
				t.Text("...\n")
			}
		})
	})
	return cmd
}

func showRun(t *output.Table, run *api.Run) {
	duration := ""
	if !run.Started.IsZero() && !run.Ended.IsZero() {
		duration = run.Ended.Sub(run.Started).Round(time.Millisecond).String()
	}
	due := output.Time(run.Due)
	if run.Count > 1 {
		due = fmt.Sprintf("%s to %s, %s", due, output.Time(run.Until), output.Count(run.Count, "time"))
	}
	delay := time.Duration(run.Late).Round(time.Millisecond).String()
	if run.Cause == "backfill" { // a backfill is late by design
		delay = ""
	}
	t.Row(run.ID, joinJob(run.Area, run.Job), due, delay, duration, describeRun(run), run.Worker)
}

func (a *app) jobKill() *cobra.Command {
	return &cobra.Command{
		Use: "kill RUN...", Short: "Terminate runs", Args: cobra.MinimumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			// Check the later IDs first, so that a typo stops the command before any run is killed.
			for _, id := range args[1:] {
				if _, err := client.Call(ctx, c, &api.GetRun, &api.RunRequest{Run: id}); err != nil && !errs.Has(err, errs.Forbidden) {
					return err
				}
			}

			runs := []api.Run{}
			for i, id := range args {
				run, err := client.Call(ctx, c, &api.KillRun, &api.KillRequest{Run: id})
				if err != nil && i > 0 {
					return fmt.Errorf("after killing %s: %w", strings.Join(args[:i], ", "), err)
				}
				if err != nil {
					return err
				}
				runs = append(runs, *run)
			}
			return a.Print(map[string]any{"runs": runs}, func(t *output.Table) {
				for i := range runs {
					t.Row(runs[i].ID, describeRun(&runs[i]))
				}
			})
		}),
	}
}

func (a *app) jobBackfill() *cobra.Command {
	req := api.BackfillRequest{}
	var from, until string
	cmd := &cobra.Command{
		Use: "backfill JOB", Short: "Run a job for past scheduled times", Args: cobra.ExactArgs(1),
		Example: "  nekoq job backfill report --since 2026-12-01 --until 2026-12-08 --dry-run\n  nekoq job backfill report --run 12-345",
	}
	f := cmd.Flags()
	f.StringVar(&from, "since", "", "start of the range: a time, a date (midnight in UTC) or a duration ago")
	syntax.Alias(f, "since", "from")
	f.StringVar(&until, "until", "0s", "end of the range: a time, a date (midnight in UTC) or a duration ago")
	f.StringVar(&req.Run, "run", "", "repeat the run with this ID, with its scheduled time and parameters, instead of a range")
	f.VarP((*keyValueFlag)(&req.Params), "param", "p", "override a job parameter for these runs (repeatable)")
	f.BoolVar(&req.DryRun, "dry-run", false, "list the scheduled times without starting runs")
	cmd.MarkFlagsOneRequired("since", "run")
	cmd.MarkFlagsMutuallyExclusive("run", "since")
	cmd.MarkFlagsMutuallyExclusive("run", "until")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		req.Area, req.Job = splitJob(args[0])
		if req.Run == "" {
			if req.From, err = syntax.ParseTime("--since", from); err != nil {
				return err
			}
			if req.Until, err = syntax.ParseTime("--until", until); err != nil {
				return err
			}
		}

		resp, err := client.Call(ctx, c, &api.BackfillJob, &req)
		return a.PrintResponse(err, resp, func(t *output.Table) {
			for i, due := range resp.Times {
				if i < len(resp.Runs) {
					t.Row(formatDueTime(due), "run "+resp.Runs[i])
				} else {
					t.Row(formatDueTime(due))
				}
			}
			t.Row(output.Count(len(resp.Times), "scheduled time"))
		})
	})
	return cmd
}
