package job

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/filevalue"
	"nekoq/scheduling/api"
	"nekoq/scheduling/jobfile"
	"nekoq/services/errs"
)

func (a *app) jobApply() *cobra.Command {
	var req api.ApplyRequest
	var prune api.Choice
	var files []string
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update jobs from files", Args: cobra.NoArgs,
		Long: `Create or update jobs from files, atomically and idempotently. A file is YAML, JSON or TOML and
contains one job or a list named "jobs". Directories are read recursively, following symbolic links.

--prune deletes the jobs selected by --area, --label and --prefix that the files do not define.
Nothing changes if a file cannot be read, or if a file or directory contains no job.`,
		Example: `  nekoq job apply -f jobs.yaml --dry-run
  nekoq job apply -f jobs/ --prune --area shop`,
	}
	f := cmd.Flags()
	f.StringArrayVarP(&files, "file", "f", nil, "job file or directory; - is standard input (repeatable)")
	f.BoolVar(&req.DryRun, "dry-run", false, "show the changes without applying them")
	doPrune := f.Bool("prune", false, "delete selected jobs that the files do not define")
	all := f.Bool("all", false, "select all jobs for --prune")
	addSelectorFlags(f, &prune)
	_ = cmd.MarkFlagRequired("file")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkSelector(f); err != nil {
			return err
		}
		if !*doPrune && (*all || !isEmpty(&prune)) {
			return errs.New(errs.InvalidArgument,
				"--area, --label, --prefix and --all select the jobs for --prune and require it; the area of a job is set in its file")
		}
		values := &filevalue.Reader{Getenv: a.Variable}
		in, err := jobfile.Read(files, a.Stdin, values.Filter)
		if err != nil {
			return err
		}
		req.Jobs = jobfile.Specs(in.Jobs)

		if *doPrune {
			if err := checkPrune(&prune, *all, req.Jobs); err != nil {
				return err
			}
			for _, path := range in.Skipped {
				a.Notef("skipped %s: not a job file", path)
			}
			req.Prune = &prune
		}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			err := a.applyJobs(ctx, c, &req, values)
			a.WarnOfSecrets(values.Warnings(), err)
			if err != nil {
				return jobfile.Locate(values.HideError(err), in.Jobs)
			}
			return nil
		})
	}
	return cmd
}

// checkPrune rejects a --prune selection that would probably delete more jobs than the user intends.
func checkPrune(prune *api.Choice, all bool, jobs []api.NamedSpec) error {
	if isEmpty(prune) && !all {
		return errs.New(errs.InvalidArgument,
			"--prune would delete every job that the files do not define; select jobs with --area, --label or --prefix, or pass --all")
	}
	inArea := func(j api.NamedSpec) bool { return api.AreaOf(j.Area) == prune.Area }
	withoutArea := func(j api.NamedSpec) bool { return j.Area == "" }
	if prune.Area != "" && !slices.ContainsFunc(jobs, inArea) && slices.ContainsFunc(jobs, withoutArea) {
		return errs.New(errs.InvalidArgument,
			"--prune would delete every job in area %s: the files define none there, and jobs without an area are in default; add area: %[1]s to the files", prune.Area)
	}
	return nil
}

// applyJobs sends req and prints the changes. The server limits how many jobs one request prunes, so req
// is repeated until pruning is complete. values has read the jobs.
func (a *app) applyJobs(ctx context.Context, c *client.Client, req *api.ApplyRequest, values *filevalue.Reader) error {
	resp, err := client.Call(ctx, c, &api.Apply, req)
	for err == nil && resp.More && !req.DryRun {
		var next *api.Applied
		if next, err = client.Call(ctx, c, &api.Apply, req); err != nil {
			a.Notef("the jobs were applied, but pruning is incomplete")
			break
		}
		next.Changes = append(resp.Changes, next.Changes[len(req.Jobs):]...)
		resp = next
	}
	if err != nil {
		return err
	}
	if resp.More {
		a.Notef("more jobs would be deleted than the %d shown", api.MaxApply)
	}
	hideSecrets(resp, values)
	a.Warn(warningsOf(resp.Changes))

	return a.Print(resp, func(t *output.Table) {
		changes := output.Changes{Table: t, DryRun: req.DryRun}
		for _, change := range resp.Changes {
			if change.Action == "unchanged" && change.NewOwner != "" {
				change.Action, change.Diff = "changed", []api.Line{{Sign: "added", Text: "owner " + change.NewOwner}}
			}
			if change.Action == "unchanged" {
				changes.Unchanged++
				continue
			}

			changes.Add(change.Action, joinJob(change.Area, change.Name), change.Fields)
			switch {
			case change.Action != "changed":
			case change.DiffOmitted:
				t.Text("  (diff omitted: the response is too large; apply fewer jobs at a time to see it)\n")
			case change.Fields == nil: // a new owner
				showDiff(t, change.Diff)
			}
		}
		changes.ExplainNumbers(values.BareNumbers())
		changes.Summarize("no jobs")
	})
}

// warningsOf returns each warning once, with the jobs that it is about. All lines of a crontab get the same one.
func warningsOf(changes []api.JobChange) (warnings []string) {
	jobs := map[string][]string{}
	for _, change := range changes {
		if change.Warning == "" {
			continue
		}
		if jobs[change.Warning] == nil {
			warnings = append(warnings, change.Warning)
		}
		jobs[change.Warning] = append(jobs[change.Warning], "job "+joinJob(change.Area, change.Name))
	}

	for i, warning := range warnings {
		warnings[i] = strings.Join(jobs[warning], ", ") + ": " + warning
	}
	return warnings
}

// hideSecrets removes the values of references from the changes.
func hideSecrets(applied *api.Applied, values *filevalue.Reader) {
	for i := range applied.Changes {
		change := &applied.Changes[i]
		values.HideChanges(change.Fields)
		if slices.ContainsFunc(change.Diff, func(line api.Line) bool { return values.Reveals(line.Text) }) {
			change.Diff = nil
		}
	}
}

// showDiff writes the changed lines of a definition, below the fields that enclose them.
func showDiff(t *output.Table, lines []api.Line) {
	signs := map[string]string{"same": "    ", "added": "  + ", "removed": "  - "}
	var enclosing []api.Line // not written yet
	for _, line := range lines {
		switch {
		case line.Sign != "same":
			for _, l := range append(enclosing, line) {
				t.Text(signs[l.Sign] + output.Printable([]byte(l.Text), 0) + "\n")
			}
			enclosing = nil
		case strings.HasSuffix(line.Text, ": {"), strings.HasSuffix(line.Text, ": ["), strings.HasSuffix(line.Text, "  {"):
			enclosing = append(enclosing, line)
		case len(enclosing) > 0 && strings.Trim(line.Text, " }]") == "":
			enclosing = enclosing[:len(enclosing)-1]
		}
	}
}

func (a *app) jobExport() *cobra.Command {
	var choice api.Choice
	cmd := &cobra.Command{
		Use: "export", Short: "Export jobs as a job file", Args: cobra.NoArgs,
		Long: `Export jobs as a file for "nekoq job apply". Secrets are exported as (hidden); applying that keeps
the existing job's secret.`,
		Example: "  nekoq job export --area shop > shop.yaml",
	}
	addSelectorFlags(cmd.Flags(), &choice)

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		jobs, err := listJobs(ctx, c, api.ListJobsRequest{Choice: choice})
		if err != nil {
			return err
		}
		specs := make([]api.NamedSpec, len(jobs))
		for i := range jobs {
			specs[i] = api.NamedSpec{Area: jobs[i].Area, Name: jobs[i].Name, JobSpec: jobs[i].JobSpec}
		}
		return a.writeJobs(specs)
	})
	return cmd
}

// listJobs returns all selected jobs, reading every page.
func listJobs(ctx context.Context, c *client.Client, req api.ListJobsRequest) ([]api.Job, error) {
	return invocation.ListAll(ctx, c, &api.ListJobs, &req, &req.Page, func(l *api.JobList) ([]api.Job, string) {
		return l.Jobs, l.NextPageToken
	})
}

// writeJobs prints a job file in YAML, or in JSON with -o json.
func (a *app) writeJobs(jobs []api.NamedSpec) error {
	if a.Output == "json" {
		return a.Print(map[string]any{"jobs": jobs}, nil)
	}
	text, err := jobfile.YAML(jobs)
	if err != nil {
		return err
	}
	_, err = io.WriteString(a.Stdout, text)
	return err
}
