// Package job implements "nekoq job": jobs, runs and workers.
package job

import (
	"cmp"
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
	cmd.AddCommand(a.jobRun(), a.jobBackfill(), a.jobPauseOrResume("pause", true), a.jobPauseOrResume("resume", false), a.jobNext())
	cmd.AddCommand(a.jobHistory(), a.jobLogs(), a.jobKill(), a.jobVersions(), a.jobRollback(), a.jobWorkers(), a.jobWork())
	cmd.AddCommand(a.jobCalendars(), a.jobLimits(), a.jobAlarms())
	a.CompleteSubcommands(cmd, jobNames, "apply", "import", "kill", "work", "export")
	return cmd
}

// jobNames returns shell completions for a job argument.
func jobNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	area, name := splitJob(prefix)
	page, err := client.Call(ctx, c, &api.ListJobs, &api.ListJobsRequest{
		Page:   operation.Page{Limit: invocation.MaxCompletions},
		Choice: api.Choice{Area: area, Prefix: name},
		Stale:  true,
	})
	if err != nil {
		return nil
	}
	for i := range page.Jobs {
		names = append(names, joinJob(page.Jobs[i].Area, page.Jobs[i].Name))
	}
	return names
}

// splitJob splits AREA/JOB. If text has no area, area is "", which means the default area.
func splitJob(text string) (area, name string) {
	if i := strings.LastIndexByte(text, '/'); i >= 0 {
		return text[:i], text[i+1:]
	}
	return "", text
}

// joinJob returns AREA/JOB, or only JOB in the default area.
func joinJob(area, name string) string {
	if area == "" || area == api.RootArea {
		return name
	}
	return area + "/" + name
}

// addSelectorFlags adds the flags that select jobs by area, label and name prefix.
func addSelectorFlags(f *pflag.FlagSet, c *api.Choice) {
	f.StringVar(&c.Area, "area", "", "select jobs in this area")
	f.StringArrayVarP(&c.Labels, "label", "l", nil, "select jobs with this label, such as team=shop (repeatable)")
	f.StringVar(&c.Prefix, "prefix", "", "select jobs with this name prefix")
	syntax.Alias(f, "prefix", "begins")
}

// checkSelector rejects the empty value of a selector flag, for a command that changes the selected jobs.
func checkSelector(f *pflag.FlagSet) error {
	return syntax.RejectEmpty(f, "--all selects all jobs", "area", "label", "prefix")
}

func isEmpty(c *api.Choice) bool { return c.Area == "" && c.Prefix == "" && len(c.Labels) == 0 }

// keyValueFlag is a repeatable flag of NAME=VALUE pairs, such as day=monday.
type keyValueFlag map[string]string

func (p *keyValueFlag) Type() string { return "NAME=VALUE" }

func (p *keyValueFlag) String() string { return "" }

func (p *keyValueFlag) Set(text string) error {
	name, value, ok := strings.Cut(text, "=")
	if !ok || name == "" {
		return errors.New("want NAME=VALUE")
	}
	if *p == nil {
		*p = keyValueFlag{}
	}
	(*p)[name] = value
	return nil
}

func (a *app) jobList() *cobra.Command {
	req := api.ListJobsRequest{}
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List jobs with their next and last runs", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq job list\n  nekoq job list -l team=shop --state failing",
	}
	addSelectorFlags(cmd.Flags(), &req.Choice)
	cmd.Flags().StringVar(&req.Only, "state", "", "filter by status: failing, running or paused")
	syntax.Alias(cmd.Flags(), "state", "only")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) > 0 {
			area, prefix := splitJob(args[0])
			req.Area, req.Prefix = cmp.Or(area, req.Area), prefix
		}
		jobs, err := listJobs(ctx, c, req)
		for i := range jobs {
			a.warnAboutJob(jobs[i].Area, jobs[i].Name, jobs[i].State.Warning)
		}
		return a.PrintResponse(err, api.JobList{Jobs: jobs}, func(t *output.Table) {
			t.Row("JOB", "SCHEDULE", "NEXT", "LAST RUN", "ENDED", "STATUS")
			for i := range jobs {
				j := &jobs[i]
				t.Row(joinJob(j.Area, j.Name), describeSchedule(&j.JobSpec), output.Time(j.State.Next),
					j.State.LastOutcome, output.Time(j.State.LastEnded), describeState(&j.State))
			}
		})
	})
	return cmd
}

// warnAboutJob prints a warning of the server about a job, if there is one.
func (a *app) warnAboutJob(area, name, warning string) {
	if warning != "" {
		a.Warn([]string{"job " + joinJob(area, name) + ": " + warning})
	}
}

// describeSchedule summarizes a job's schedule and its upstream jobs.
func describeSchedule(s *api.JobSpec) string {
	var parts []string
	if d := s.Schedule; d != nil {
		switch {
		case d.Cron != "":
			parts = append(parts, strings.TrimSpace(d.Cron+" "+d.Zone))
		case d.Quartz != "":
			parts = append(parts, strings.TrimSpace("quartz "+d.Quartz+" "+d.Zone))
		case d.Every > 0:
			parts = append(parts, "every "+d.Every.String())
		case d.AfterEnd > 0:
			parts = append(parts, d.AfterEnd.String()+" after each run")
		default:
			parts = append(parts, "once")
		}
	}

	var upstream []string
	for _, dependency := range s.After {
		upstream = append(upstream, joinJob(dependency.Area, dependency.Job))
	}
	if len(upstream) > 0 {
		parts = append(parts, "after "+strings.Join(upstream, ", "))
	}
	return cmp.Or(strings.Join(parts, ", "), "manual")
}

// describeState summarizes a job's state. It returns "" if there is nothing to report.
func describeState(s *api.JobState) string {
	var parts []string
	if s.Blocked != "" {
		parts = append(parts, "blocked")
	}
	if s.Paused {
		parts = append(parts, "paused")
	}
	if s.MissedRun != "" {
		parts = append(parts, "missed its last run")
	}
	if s.Running > s.Waiting {
		parts = append(parts, fmt.Sprintf("%d running", s.Running-s.Waiting))
	}
	if s.Waiting > 0 {
		parts = append(parts, fmt.Sprintf("%d waiting", s.Waiting))
	}
	if s.Failures > 1 {
		parts = append(parts, fmt.Sprintf("failed %d times", s.Failures))
	}
	if len(s.Unmet) > 0 {
		parts = append(parts, "waiting for "+strings.Join(s.Unmet, ", "))
	}
	return strings.Join(parts, ", ")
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
	return a.PrintResponse(err, job, func(t *output.Table) {
		t.Row("job", joinJob(job.Area, job.Name))
		t.Row("schedule", cmp.Or(next.Words, describeSchedule(&job.JobSpec)))
		for i, due := range next.Times {
			title := ""
			if i == 0 {
				title = "next"
			}
			t.Text(title + "\t" + formatDueTime(due) + "\n")
		}

		t.Row("status", describeState(&job.State))
		if job.State.LastRun != "" {
			t.Row("last run", fmt.Sprintf("%s %s at %s", job.State.LastRun, job.State.LastOutcome, output.Time(job.State.LastEnded)))
		}
		if job.State.MissedRun != "" {
			t.Row("missed run", job.State.MissedRun)
		}
		t.Row("version", job.Version)
		t.Row("revision", job.Revision)
		t.Row("by", job.Actor)
		t.OptionalRow("owner", job.State.Owner)
		t.OptionalRow("blocked", job.State.Blocked)
		t.OptionalRow("warning", job.State.Warning)
		t.Text("\n" + definition)
	})
}

func formatDueTime(due api.DueTime) string {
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

// jobPauseOrResume returns the command "pause" or "resume".
func (a *app) jobPauseOrResume(verb string, paused bool) *cobra.Command {
	req := api.PauseRequest{Paused: paused}
	short := "Pause jobs"
	if !paused {
		short = "Resume paused jobs"
	}
	cmd := &cobra.Command{
		Use: verb + " [JOB]", Short: short, Args: cobra.MaximumNArgs(1),
		Long:    short + ": the one named, or all that the flags select.",
		Example: fmt.Sprintf("  nekoq job %s backup\n  nekoq job %s -l team=shop\n  nekoq job %s --all", verb, verb, verb),
	}
	addSelectorFlags(cmd.Flags(), &req.Choice)
	all := cmd.Flags().Bool("all", false, "select all jobs")
	cmd.Flags().BoolVar(&req.Below, "below", false, "include all downstream jobs")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if err := checkSelector(cmd.Flags()); err != nil {
			return err
		}
		if len(args) == 0 && isEmpty(&req.Choice) && !*all {
			return errs.New(errs.InvalidArgument, "no job selected: specify JOB, a filter such as --label, or --all")
		}
		if len(args) > 0 {
			area, name := splitJob(args[0])
			if name == "" {
				return errs.Invalid("JOB", args[0], "the name of a job; --area selects those of an area, and --all all jobs")
			}
			req.Area, req.Job = cmp.Or(area, req.Area), name
		}

		resp, err := client.Call(ctx, c, &api.Pause, &req)
		return a.PrintResponse(err, resp, func(t *output.Table) {
			for _, job := range resp.Jobs {
				t.Row(verb + "d " + joinJob(job.Area, job.Name))
			}
			if len(resp.Jobs) == 0 {
				t.Row("nothing to " + verb)
			}
		})
	})
	return cmd
}

func (a *app) jobNext() *cobra.Command {
	var req api.PreviewRequest
	var s api.Schedule
	var from string
	cmd := &cobra.Command{
		Use: "next [JOB|CRON]", Short: "Show the next scheduled times of a job or an expression", Args: cobra.MaximumNArgs(1),
		Example: `  nekoq job next backup
  nekoq job next '30 2 * * mon-fri' --time-zone Europe/Berlin -n 20
  nekoq job next --quartz '0 0 2 ? * 6L *'`,
	}
	f := cmd.Flags()
	f.StringVar(&s.Cron, "cron", "", "cron expression to evaluate instead of a job")
	f.StringVar(&s.Quartz, "quartz", "", "Quartz expression to evaluate instead of a job")
	f.StringVar(&s.Zone, "time-zone", "", "time zone of the expression (default UTC)")
	syntax.Alias(f, "time-zone", "zone")
	f.StringArrayVar(&s.Exclude, "exclude", nil, "calendar of days to exclude (repeatable)")
	f.StringVar(&from, "since", "", "start time (default: now)")
	syntax.Alias(f, "since", "from")
	f.IntVarP(&req.Count, "limit", "n", 10, "number of scheduled times to show")
	syntax.Alias(f, "limit", "number")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		switch {
		case len(args) > 0 && s.Cron == "" && strings.ContainsAny(args[0], " @"): // job names contain neither character
			s.Cron = args[0]
		case len(args) > 0:
			req.Area, req.Job = splitJob(args[0])
		case s.Cron == "" && s.Quartz == "":
			return errs.New(errs.InvalidArgument, "specify JOB or --cron or --quartz")
		}
		if s.Cron != "" || s.Quartz != "" {
			req.Schedule = &s
		}
		if req.From, err = syntax.ParseTime("--since", from); err != nil {
			return err
		}

		next, err := client.Call(ctx, c, &api.GetPreview, &req)
		if err == nil && next.Warning != "" {
			a.Warn([]string{next.Warning})
		}
		return a.PrintResponse(err, next, func(t *output.Table) {
			t.Row(next.Words)
			for _, due := range next.Times {
				t.Row(formatDueTime(due))
			}
			if len(next.Times) == 0 {
				t.Row("no further scheduled times")
			}
		})
	})
	return cmd
}
