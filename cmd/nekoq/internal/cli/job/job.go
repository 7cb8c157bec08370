// Package job implements "nekoq job": jobs, runs and workers.
package job

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
	"nekoq/scheduling/jobfile"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq job".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "job", Aliases: []string{"jobs"}, Short: "Schedule jobs and inspect their runs", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Schedule jobs and inspect their runs. Define jobs in files and load them with "nekoq job apply".
Refer to a job outside the default area as AREA/JOB.`,
		Example: `  nekoq job apply -f jobs.yaml
  nekoq job list
  nekoq job run backup --follow
  nekoq job history backup --failed`,
	}
	cmd.AddCommand(a.jobList(), a.jobGet(), a.jobApply(), a.jobExport(), a.jobImport(), a.jobDelete())
	cmd.AddCommand(a.jobRun(), a.jobBackfill(), a.jobHold("pause", true), a.jobHold("resume", false), a.jobNext())
	cmd.AddCommand(a.jobHistory(), a.jobLogs(), a.jobKill(), a.jobVersions(), a.jobRollback(), a.jobWorkers(), a.jobWork())
	cmd.AddCommand(a.jobCalendars(), a.jobLimits(), a.jobAlarms())
	a.CompleteSubcommands(cmd, jobNames, "apply", "import", "kill", "work", "export")
	return cmd
}

func jobNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	area, name := splitJob(prefix)
	page, err := client.Call(ctx, c, &api.ListJobs, &api.ListJobsRequest{Page: operation.Page{Limit: invocation.MaxCompletions}, Choice: api.Choice{Area: area, Prefix: name}, Stale: true})
	if err != nil {
		return nil
	}
	for i := range page.Jobs {
		names = append(names, joinJob(page.Jobs[i].Area, page.Jobs[i].Name))
	}
	return names
}

// splitJob parts AREA/JOB. Without an area it is "", which is default.
func splitJob(text string) (area, name string) {
	if i := strings.LastIndexByte(text, '/'); i >= 0 {
		return text[:i], text[i+1:]
	}
	return "", text
}

func joinJob(area, name string) string {
	if area == "" || area == api.RootArea {
		return name
	}
	return area + "/" + name
}

// choiceFlags choose jobs.
func choiceFlags(f *pflag.FlagSet, c *api.Choice) {
	f.StringVar(&c.Area, "area", "", "select jobs in this area")
	f.StringArrayVarP(&c.Labels, "label", "l", nil, "select jobs with this label, such as team=shop (repeatable)")
	f.StringVar(&c.Prefix, "begins", "", "select jobs with this name prefix")
}

func isEmpty(c *api.Choice) bool { return c.Area == "" && c.Prefix == "" && len(c.Labels) == 0 }

// params are a flag such as day=monday.
type params map[string]string

func (p *params) Type() string { return "NAME=VALUE" }

func (p *params) String() string { return "" }

func (p *params) Set(text string) error {
	name, value, ok := strings.Cut(text, "=")
	if !ok || name == "" {
		return errors.New("want NAME=VALUE")
	}
	if *p == nil {
		*p = params{}
	}
	(*p)[name] = value
	return nil
}

func (a *app) jobList() *cobra.Command {
	r := api.ListJobsRequest{}
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List jobs with their next and last runs", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job list\n  nekoq job list -l team=shop --only failing",
	}
	choiceFlags(cmd.Flags(), &r.Choice)
	cmd.Flags().StringVar(&r.Only, "only", "", "filter by status: failing, running or paused")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) > 0 {
			r.Area, r.Prefix = splitJob(args[0])
		}
		list := api.JobList{Jobs: []api.Job{}}
		for {
			page, err := client.Call(ctx, c, &api.ListJobs, &r)
			if err != nil {
				return err
			}
			list.Jobs = append(list.Jobs, page.Jobs...)
			if r.PageToken = page.NextPageToken; r.PageToken == "" {
				break
			}
		}

		return a.Print(list, func(t *output.Table) {
			t.Row("JOB", "SCHEDULE", "NEXT", "LAST RUN", "ENDED", "STATUS")
			for i := range list.Jobs {
				j := &list.Jobs[i]
				t.Row(joinJob(j.Area, j.Name), dueWords(&j.JobSpec), output.Time(j.State.Next), j.State.LastOutcome, output.Time(j.State.LastEnded), jobNow(&j.State))
			}
		})
	})
	return cmd
}

// dueWords says shortly when a job is due.
func dueWords(s *api.JobSpec) string {
	var words []string
	if d := s.Schedule; d != nil {
		switch {
		case d.Cron != "":
			words = append(words, strings.TrimSpace(d.Cron+" "+d.Zone))
		case d.Every > 0:
			words = append(words, "every "+d.Every.String())
		case d.AfterEnd > 0:
			words = append(words, d.AfterEnd.String()+" after each run")
		default:
			words = append(words, "once")
		}
	}

	var before []string
	for _, dependency := range s.After {
		before = append(before, joinJob(dependency.Area, dependency.Job))
	}
	if len(before) > 0 {
		words = append(words, "after "+strings.Join(before, ", "))
	}
	if len(words) == 0 {
		return "manual"
	}
	return strings.Join(words, ", ")
}

func jobNow(s *api.JobState) string {
	var words []string
	if s.Blocked != "" {
		words = append(words, "blocked")
	}
	if s.Paused {
		words = append(words, "paused")
	}
	if s.Running > 0 {
		words = append(words, output.Count(s.Running, "run"))
	}
	if s.Failures > 1 {
		words = append(words, fmt.Sprintf("failed %d times", s.Failures))
	}
	if len(s.Unmet) > 0 {
		words = append(words, "waiting for "+strings.Join(s.Unmet, ", "))
	}
	return strings.Join(words, ", ")
}

func (a *app) jobGet() *cobra.Command {
	return &cobra.Command{
		Use: "get JOB", Aliases: []string{"show"}, Short: "Show the definition, status and next runs of a job", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			job, err := client.Call(ctx, c, &api.GetJob, &api.JobRequest{Area: area, Job: name})
			if err != nil {
				return err
			}
			if a.Output == "json" {
				return a.Print(job, nil)
			}

			var next api.Preview
			if job.Schedule != nil {
				p, err := client.Call(ctx, c, &api.GetPreview, &api.PreviewRequest{Area: area, Job: name, Count: 3})
				if err != nil {
					return err
				}
				next = *p
			}
			return a.showJob(job, &next)
		}),
	}
}

func (a *app) showJob(job *api.Job, next *api.Preview) error {
	definition, err := jobfile.Definition(&job.JobSpec)
	if err != nil {
		return err
	}
	return a.Print(job, func(t *output.Table) {
		t.Row("job", joinJob(job.Area, job.Name))
		if next.Words != "" {
			t.Row("schedule", next.Words)
		} else {
			t.Row("schedule", dueWords(&job.JobSpec))
		}
		for i, due := range next.Times {
			title := ""
			if i == 0 {
				title = "next"
			}
			t.Text(title + "\t" + dueText(due) + "\n")
		}

		t.Row("status", jobNow(&job.State))
		if job.State.LastRun != "" {
			t.Row("last run", fmt.Sprintf("%s %s at %s", job.State.LastRun, job.State.LastOutcome, output.Time(job.State.LastEnded)))
		}
		t.Row("version", job.Version)
		t.Row("revision", job.Revision)
		t.Row("by", job.Actor)
		if job.State.Owner != "" {
			t.Row("owner", job.State.Owner)
		}
		if job.State.Blocked != "" {
			t.Row("blocked", job.State.Blocked)
		}
		t.Text("\n" + definition)
	})
}

func dueText(due api.DueTime) string {
	if due.Moved {
		return output.Time(due.At) + " (moved by a clock change)"
	}
	return output.Time(due.At)
}

func (a *app) jobDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete JOB", Short: "Delete a job and its run history", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			_, err := client.Call(ctx, c, &api.DeleteJob, &api.DeleteJobRequest{Area: area, Job: name})
			return a.PrintDeleted(args[0], err)
		}),
	}
}

// jobHold is pause and resume.
func (a *app) jobHold(word string, paused bool) *cobra.Command {
	r := api.PauseRequest{Paused: paused}
	short := "Pause jobs"
	if !paused {
		short = "Resume paused jobs"
	}
	cmd := &cobra.Command{
		Use: word + " [JOB]", Short: short, Args: cobra.MaximumNArgs(1),
		Long:    short + ": the one named, or all that the flags select.",
		Example: fmt.Sprintf("  nekoq job %s backup\n  nekoq job %s -l team=shop\n  nekoq job %s --all", word, word, word),
	}
	choiceFlags(cmd.Flags(), &r.Choice)
	all := cmd.Flags().Bool("all", false, "select all jobs")
	cmd.Flags().BoolVar(&r.Below, "below", false, "include all downstream jobs")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 && isEmpty(&r.Choice) && !*all {
			return errs.New(errs.InvalidArgument, "no job selected: specify JOB, a filter such as --label, or --all")
		}
		if len(args) > 0 {
			r.Area, r.Job = splitJob(args[0])
		}

		done, err := client.Call(ctx, c, &api.Pause, &r)
		return a.PrintResponse(err, done, func(t *output.Table) {
			for _, job := range done.Jobs {
				t.Row(word + "d " + joinJob(job.Area, job.Name))
			}
			if len(done.Jobs) == 0 {
				t.Row("nothing to " + word)
			}
		})
	})
	return cmd
}

func (a *app) jobNext() *cobra.Command {
	var r api.PreviewRequest
	var s api.Schedule
	var from string
	cmd := &cobra.Command{
		Use: "next [JOB|CRON]", Short: "Show the next scheduled times of a job or cron expression", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job next backup\n  nekoq job next '30 2 * * mon-fri' --zone Europe/Berlin -n 20",
	}
	f := cmd.Flags()
	f.StringVar(&s.Cron, "cron", "", "cron expression to evaluate instead of a job")
	f.StringVar(&s.Zone, "zone", "", "time zone of the cron expression (default UTC)")
	f.StringArrayVar(&s.Exclude, "exclude", nil, "calendar of days to exclude (repeatable)")
	f.StringVar(&from, "from", "", "start time (default: now)")
	f.IntVarP(&r.Count, "number", "n", 10, "number of scheduled times to show")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		switch {
		case len(args) > 0 && s.Cron == "" && strings.ContainsAny(args[0], " @"): // no name has these
			s.Cron = args[0]
		case len(args) > 0:
			r.Area, r.Job = splitJob(args[0])
		case s.Cron == "":
			return errs.New(errs.InvalidArgument, "specify JOB or --cron")
		}
		if s.Cron != "" {
			r.Schedule = &s
		}
		if r.From, err = syntax.ParseTime("--from", from); err != nil {
			return err
		}

		next, err := client.Call(ctx, c, &api.GetPreview, &r)
		return a.PrintResponse(err, next, func(t *output.Table) {
			t.Row(next.Words)
			for _, due := range next.Times {
				t.Row(dueText(due))
			}
			if len(next.Times) == 0 {
				t.Row("no further scheduled times")
			}
		})
	})
	return cmd
}
