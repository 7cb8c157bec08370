package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) jobRun() *cobra.Command {
	r := api.RunJobRequest{}
	cmd := &cobra.Command{
		Use: "run JOB", Short: "Run a job now", Args: cobra.ExactArgs(1),
		Long:    `Run a job now. With --follow, the exit code is 1 if the run fails.`,
		Example: "  nekoq job run backup\n  nekoq job run report -p day=2026-12-24 --follow",
	}
	cmd.Flags().VarP((*params)(&r.Params), "param", "p", "override a job parameter for this run (repeatable)")
	follow := cmd.Flags().Bool("follow", false, "stream the log and wait for the run to finish")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		r.Area, r.Job = splitJob(args[0])
		run, err := client.Call(ctx, c, &api.RunJob, &r)
		if err != nil || !*follow {
			return a.PrintResponse(err, run, func(t *output.Table) { t.Row("run " + run.ID) })
		}
		a.Notef("run %s", run.ID)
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
	a.Notef("run %s: %s", id, runWords(run))
	if run.State != api.Succeeded {
		return exit.Status(exit.Error)
	}
	return nil
}

func (a *app) logLine(line *api.LogLine) error {
	if a.Output == "json" {
		return a.PrintJSONLine(line)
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
		Use: "logs JOB|RUN", Aliases: []string{"log"}, Short: "Print the log of a run", Args: cobra.ExactArgs(1),
		Long:    "Print the log of a run, or of a job's latest run.",
		Example: "  nekoq job logs backup\n  nekoq job logs backup --follow",
	}
	follow := cmd.Flags().Bool("follow", false, "stream the log until the run finishes")
	cmd.Flags().IntVar(&r.Tail, "tail", 0, "print only this many of the last lines")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if r.Run, err = findRun(ctx, c, args[0]); err != nil {
			return err
		}
		if *follow {
			return a.followRun(ctx, c, r.Run, r)
		}

		log, err := client.Call(ctx, c, &api.GetLog, &r)
		if err != nil || a.Output == "json" {
			return a.PrintResponse(err, log, nil)
		}
		for i := range log.Lines {
			if err := a.logLine(&log.Lines[i]); err != nil {
				return err
			}
		}
		if log.Gone {
			a.Notef("some lines have expired or are on an unreachable node")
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
		return "", errs.New(errs.NotFound, "job %s has not run yet", text)
	}
	return page.Runs[0].ID, nil
}

func (a *app) jobHistory() *cobra.Command {
	r := api.ListRunsRequest{}
	var since string
	cmd := &cobra.Command{
		Use: "history [JOB]", Aliases: []string{"runs"}, Short: "List the runs of a job, or all active runs", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job history backup\n  nekoq job history backup --failed --since 168h\n  nekoq job history",
	}
	f := cmd.Flags()
	failed := f.Bool("failed", false, "only runs that failed, were lost or timed out")
	f.Var((*syntax.NameList)(&r.States), "state", "filter by comma-separated run states, such as skipped")
	f.StringVar(&since, "since", "", "only runs scheduled since this time, date or duration ago")
	f.IntVarP(&r.Limit, "number", "n", 20, "maximum number of runs")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if len(args) > 0 {
			r.Area, r.Job = splitJob(args[0])
		}
		if *failed {
			r.States = append(r.States, "bad")
		}
		if r.Since, err = syntax.ParseTime("--since", since); err != nil {
			return err
		}

		page, err := client.Call(ctx, c, &api.ListRuns, &r)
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

func showRun(t *output.Table, r *api.Run) {
	took := ""
	if !r.Started.IsZero() && !r.Ended.IsZero() {
		took = r.Ended.Sub(r.Started).Round(time.Millisecond).String()
	}
	due := output.Time(r.Due)
	if r.Count > 1 {
		due = fmt.Sprintf("%s to %s, %s", due, output.Time(r.Until), output.Count(r.Count, "time"))
	}
	late := time.Duration(r.Late).Round(time.Millisecond).String()
	if r.Cause == "backfill" { // it was due long ago on purpose
		late = ""
	}
	t.Row(r.ID, joinJob(r.Area, r.Job), due, late, took, runWords(r), r.Worker)
}

func (a *app) jobKill() *cobra.Command {
	return &cobra.Command{
		Use: "kill RUN...", Short: "Terminate runs", Args: cobra.MinimumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			// A mistyped ID stops the command before it has killed anything.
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
					t.Row(runs[i].ID, runWords(&runs[i]))
				}
			})
		}),
	}
}

func (a *app) jobBackfill() *cobra.Command {
	r := api.BackfillRequest{}
	var from, until string
	cmd := &cobra.Command{
		Use: "backfill JOB", Short: "Run a job for past scheduled times", Args: cobra.ExactArgs(1),
		Example: "  nekoq job backfill report --from 2026-12-01 --until 2026-12-08 --dry-run",
	}
	f := cmd.Flags()
	f.StringVar(&from, "from", "", "start of the range: a time, a date or a duration ago")
	f.StringVar(&until, "until", "0s", "end of the range: a time, a date or a duration ago")
	f.VarP((*params)(&r.Params), "param", "p", "override a job parameter for these runs (repeatable)")
	f.BoolVar(&r.DryRun, "dry-run", false, "list the scheduled times without starting runs")
	_ = cmd.MarkFlagRequired("from")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		r.Area, r.Job = splitJob(args[0])
		if r.From, err = syntax.ParseTime("--from", from); err != nil {
			return err
		}
		if r.Until, err = syntax.ParseTime("--until", until); err != nil {
			return err
		}

		done, err := client.Call(ctx, c, &api.BackfillJob, &r)
		return a.PrintResponse(err, done, func(t *output.Table) {
			for i, due := range done.Times {
				if i < len(done.Runs) {
					t.Row(dueText(due), "run "+done.Runs[i])
				} else {
					t.Row(dueText(due))
				}
			}
			t.Row(output.Count(len(done.Times), "scheduled time"))
		})
	})
	return cmd
}
