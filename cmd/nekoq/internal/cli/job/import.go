package job

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/filevalue"
	"nekoq/scheduling/api"
	"nekoq/scheduling/cronjob"
	"nekoq/scheduling/crontab"
	"nekoq/services/errs"
	"nekoq/warehouse/config/format"
)

// importFlags holds the flags of "nekoq job import".
type importFlags struct {
	crontab.Options
	name                 string
	dryRun, prune, print bool
	allowPlainSecrets    bool
}

func (a *app) jobImport() *cobra.Command {
	var opts importFlags
	cmd := &cobra.Command{
		Use: "import FILE", Short: "Import jobs from a crontab or Kubernetes CronJobs", Args: cobra.ExactArgs(1),
		Long: `Import jobs from a crontab or Kubernetes CronJob manifests; - reads standard input. Lines and fields
that cannot be imported are reported. To run the commands, start a worker with a shell, for example
on the machine that had the crontab:

    nekoq job work cron --concurrency 16 -- sh

Importing a crontab again updates its jobs. It is identified by its queue and path, or by --name.
If a line was removed or has another command, the import fails unless --prune deletes the line's old job.

Commands and variables are stored as plain text, so the import rejects those that look like secrets.
Set them in the worker's environment.`,
		Example: `  crontab -l | nekoq job import - --time-zone Europe/Berlin --dry-run
  nekoq job import /etc/crontab --print > jobs.yaml
  kubectl get cronjobs -o yaml | nekoq job import -`,
	}
	f := cmd.Flags()
	f.StringVar(&opts.Area, "area", "", "area of the imported jobs")
	f.StringVar(&opts.Queue, "queue", "cron", "worker queue of the imported jobs")
	f.StringVar(&opts.Zone, "time-zone", "", "time zone of the machine that had the crontab (default UTC)")
	syntax.Alias(f, "time-zone", "zone")
	f.BoolVar(&opts.User, "user", false, "crontab lines have a user field (default for /etc/crontab and files in cron.d)")
	f.VarP((*keyValueFlag)(&opts.Labels), "label", "l", "label to add to every job (repeatable)")
	f.StringVar(&opts.name, "name", "", "name that identifies the crontab within the queue (default: its path)")
	f.BoolVar(&opts.prune, "prune", false, "delete the jobs of lines that were removed from the crontab, or have another command")
	f.BoolVar(&opts.allowPlainSecrets, "allow-plain-secrets", false, "store values that look like secrets, such as DB_PASSWORD, as plain text")
	f.BoolVar(&opts.dryRun, "dry-run", false, "show the changes without applying them")
	f.BoolVar(&opts.print, "print", false, "print a job file instead of contacting a server")
	cmd.MarkFlagsMutuallyExclusive("print", "prune")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.Queue = cmp.Or(opts.Queue, "cron")
		raw, err := a.ReadFile("", args[0])
		if err != nil {
			return err
		}

		text, err := format.FileText(raw)
		switch {
		case err != nil && (cronjob.IsManifest(raw) || slices.Contains(raw, 0)):
			return errs.New(errs.InvalidArgument, "%s: %v", args[0], err)
		case err != nil: // cron accepts any bytes, so skip only the lines that are not UTF-8
			text = raw
		case cronjob.IsManifest(text):
			return a.importCronJobs(cmd, args[0], text, &opts)
		}
		return a.importCrontab(cmd, args[0], string(text), &opts)
	}
	return cmd
}

// importCrontab converts a crontab to jobs, and applies or prints them. It labels each job with its
// source, so that a later import can update or prune it.
func (a *app) importCrontab(cmd *cobra.Command, path, text string, opts *importFlags) error {
	if abs, err := filepath.Abs(path); path != "-" && err == nil {
		path = abs
	}
	if !cmd.Flags().Changed("user") {
		opts.User = path == "/etc/crontab" || filepath.Base(filepath.Dir(path)) == "cron.d"
	}
	opts.Labels = crontab.SourceLabels(opts.Labels, cmp.Or(opts.name, path), opts.Queue)
	jobs, skipped, err := crontab.Parse(text, opts.Options)
	if err != nil {
		return withFileName(path, err)
	}

	for _, line := range skipped {
		a.Notef("skipped line %d: %s", line.Line, line.Why)
	}
	hasInvalidLines := slices.ContainsFunc(skipped, func(l crontab.LeftOut) bool { return l.Invalid })
	if opts.prune && (len(jobs) == 0 || hasInvalidLines) {
		return errs.New(errs.InvalidArgument, "--prune needs a crontab with jobs and without invalid lines; fix it, or import without --prune")
	}
	if len(jobs) == 0 {
		a.Notef("the crontab contains no jobs")
	} else if opts.User {
		a.Notef("commands run as the user of their line, so the worker must run as that user or as root")
	}
	if opts.print {
		return a.printImported(jobs, opts)
	}

	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		existing, err := listAreaJobs(ctx, c, opts.Area)
		if err != nil {
			return err
		}
		crontab.Reconcile(jobs, existing)
		if err := opts.checkSecrets(jobs, existing); err != nil {
			return err
		}
		if err := opts.checkStale(jobs, existing, hasInvalidLines); err != nil {
			return err
		}
		if err := opts.checkPredecessor(jobs, existing); err != nil {
			return err
		}

		req := api.ApplyRequest{Jobs: jobs, DryRun: opts.dryRun}
		if opts.prune {
			req.Prune = &api.Choice{
				Area:   api.AreaOf(opts.Area),
				Labels: []string{crontab.SourceLabel + "=" + opts.Labels[crontab.SourceLabel], crontab.QueueLabel + "=" + opts.Queue},
			}
		}
		if err := a.applyCrontab(ctx, c, &req); err != nil {
			return err
		}
		if len(jobs) > 0 {
			a.Notef("as with cron, the jobs have no timeout; run them with: nekoq job work %s --area %s --concurrency 16 -- sh",
				opts.Queue, api.AreaOf(opts.Area))
		}
		return nil
	})
}

// applyCrontab applies the jobs of a crontab. If the cluster cannot send email, it applies them without
// MAILTO and says so, as cron runs jobs on a machine without a mail server.
func (a *app) applyCrontab(ctx context.Context, c *client.Client, req *api.ApplyRequest) error {
	cause := a.applyJobs(ctx, c, req, new(filevalue.Reader))
	sendsEmail := slices.ContainsFunc(req.Jobs, func(job api.NamedSpec) bool { return job.Email != nil })
	if !sendsEmail || (!errs.Has(cause, errs.FailedPrecond) && !errs.Has(cause, errs.VersionTooOld)) {
		return cause
	}

	for i := range req.Jobs {
		req.Jobs[i].Email = nil
	}
	if err := a.applyJobs(ctx, c, req, new(filevalue.Reader)); err != nil {
		return err
	}
	a.Notef("warning: skipped MAILTO; import the crontab again once this is fixed: %s", errs.From(cause).Message)
	return nil
}

// importCronJobs converts Kubernetes CronJob manifests to jobs, and applies or prints them. Suspended
// CronJobs are paused after they are applied.
func (a *app) importCronJobs(cmd *cobra.Command, path string, text []byte, opts *importFlags) error {
	for _, flag := range []string{"user", "name", "prune"} {
		if cmd.Flags().Changed(flag) {
			return errs.New(errs.InvalidArgument, "--%s applies to crontabs, but this is a Kubernetes manifest", flag)
		}
	}
	result, err := cronjob.Parse(text, opts.Options)
	if err != nil {
		return withFileName(path, err)
	}
	for _, note := range result.Notes {
		a.Notef("%s", note)
	}

	if opts.print {
		for _, i := range result.Suspended {
			a.Notef("job files have no suspend field; after applying this one, run: nekoq job pause %s", joinJob(opts.Area, result.Jobs[i].Name))
		}
		return a.printImported(result.Jobs, opts)
	}
	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		existing, err := listAreaJobs(ctx, c, opts.Area)
		if err != nil {
			return err
		}
		if err := result.Reconcile(existing); err != nil {
			return err
		}
		if err := opts.checkSecrets(result.Jobs, existing); err != nil {
			return err
		}
		if err := a.applyJobs(ctx, c, &api.ApplyRequest{Jobs: result.Jobs, DryRun: opts.dryRun}, new(filevalue.Reader)); err != nil {
			return err
		}

		for _, i := range result.Suspended {
			name := result.Jobs[i].Name
			a.Notef("%s has suspend: true, so the import pauses it", joinJob(opts.Area, name))
			if opts.dryRun {
				continue
			}
			if _, err := client.Call(ctx, c, &api.Pause,
				&api.PauseRequest{Choice: api.Choice{Area: opts.Area}, Job: name, Paused: true}); err != nil {
				return fmt.Errorf("%s was imported but not paused: %w", joinJob(opts.Area, name), err)
			}
		}
		return nil
	})
}

// withFileName prefixes a parse error with path, unless the file is standard input.
func withFileName(path string, err error) error {
	if path == "-" {
		return err
	}
	e := *errs.From(err)
	e.Message = path + ": " + e.Message
	return &e
}

// listAreaJobs returns the jobs in an area. A caller may be allowed to write jobs but not to list them,
// so a permission error yields an empty list.
func listAreaJobs(ctx context.Context, c *client.Client, area string) ([]api.Job, error) {
	jobs, err := listJobs(ctx, c, api.ListJobsRequest{Choice: api.Choice{Area: api.AreaOf(area)}})
	if errs.Has(err, errs.Forbidden) {
		return nil, nil
	}
	return jobs, err
}

// printImported prints imported jobs as a job file, which would store their secrets when it is applied.
func (a *app) printImported(jobs []api.NamedSpec, opts *importFlags) error {
	if err := opts.checkSecrets(jobs, nil); err != nil {
		return err
	}
	return a.writeJobs(jobs)
}

// checkSecrets rejects an import that would add secrets to a worker's input, which is stored unencrypted.
func (opts *importFlags) checkSecrets(jobs []api.NamedSpec, existing []api.Job) error {
	names := crontab.NewSecrets(jobs, existing)
	if len(names) == 0 || opts.allowPlainSecrets {
		return nil
	}
	return errs.New(errs.InvalidArgument,
		"%s would be stored as plain text, visible to everyone who can read the job; "+
			"move each secret from the file to the worker's environment, or pass --allow-plain-secrets",
		strings.Join(names, ", "))
}

// checkStale rejects an import after which the old job of a changed or removed line would go on running.
func (opts *importFlags) checkStale(jobs []api.NamedSpec, existing []api.Job, hasInvalidLines bool) error {
	stale := crontab.Stale(jobs, existing, opts.Labels)
	if len(stale) == 0 || opts.prune {
		return nil
	}

	remedy := "pass --prune to delete them"
	switch { // --prune rejects these crontabs
	case hasInvalidLines:
		remedy = "correct the skipped lines first"
	case len(jobs) == 0:
		remedy = `delete them with "nekoq job delete"`
	}
	return errs.New(errs.Conflict,
		"jobs from an earlier import have no line in this crontab, and would go on running: %s; "+
			"%s, or give this crontab its own --name if they belong to another",
		strings.Join(stale, ", "), remedy)
}

// checkPredecessor rejects what looks like a changed crontab from another path, whose old job would go on running.
func (opts *importFlags) checkPredecessor(jobs []api.NamedSpec, existing []api.Job) error {
	old, found := crontab.Predecessor(jobs, existing)
	if !found || opts.name != "" {
		return nil
	}

	source := crontab.Quote(old.Labels[crontab.SourceLabel])
	return errs.New(errs.Conflict,
		"a new line has the schedule and the program of the job %s from the crontab %s, and both would run; "+
			"if this is a new version of that crontab, pass --name %[2]s --prune, and otherwise give it its own --name",
		old.Name, source)
}
