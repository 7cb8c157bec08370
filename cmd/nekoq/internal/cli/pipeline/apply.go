package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/filevalue"
	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinefile"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
)

const pollInterval = 100 * time.Millisecond

func (a *app) apply() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update pipelines from files", Args: cobra.NoArgs,
		Long: `Create or update the pipelines of files, and report the state that each reaches. Nothing is sent unless
all files are valid. Each pipeline is a request of its own, so if the server rejects one, the others are
still applied. A pipeline that is stored counts as a success, even if it is pending or has failed.

A change of the source or the mode requires --reset. See docs/build/pipelines.md for the fields.`,
		Example: "  nekoq pipeline apply -f orders.yaml --dry-run\n  nekoq pipeline apply -f orders.yaml -f payments.yaml",
	}
	var opts client.ApplyPipelineOptions
	f := cmd.Flags()
	files := f.StringArrayP("file", "f", nil, "pipeline `FILE` in YAML or JSON, or - for standard input (repeatable)")
	f.BoolVar(&opts.DryRun, "dry-run", false, "validate on the server and report what would change")
	f.BoolVar(&opts.Reset, "reset", false, "forget the position of every pipeline in the files and start over")
	wait := new(3 * time.Second)
	syntax.DurationFlag(f, wait, "wait", "maximum time to wait for the pipelines to run or fail; 0 returns at once")
	_ = cmd.MarkFlagRequired("file")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml", "json")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *wait < 0 {
			return errs.Invalid("--wait", *wait, "0 or a positive duration, such as 30s")
		}
		values := &filevalue.Reader{Getenv: a.Variable}
		defs, err := a.readDefinitions(*files, values)
		if err != nil {
			a.Warn(values.Warnings()) // they may explain the error
			return values.HideError(err)
		}
		if opts.DryRun {
			for _, note := range values.BareNumbers() {
				a.Notef("%s", output.Neutralize(note))
			}
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			err := a.applyAll(ctx, c.Pipelines(), defs, values, opts, *wait)
			a.WarnOfSecrets(values.Warnings(), err)
			return err
		})
	}
	return cmd
}

func (a *app) readDefinitions(paths []string, values *filevalue.Reader) (all []pipelinefile.Definition, err error) {
	for _, path := range paths {
		b, err := a.ReadFile("--file", path)
		if err != nil {
			return nil, err
		}
		if path == "-" {
			path = "standard input"
		}
		defs, err := pipelinefile.Parse(path, b, values.Filter)
		if err != nil {
			return nil, err
		}
		all = append(all, defs...)
	}
	return all, pipelinefile.CheckUnique(all)
}

// applyAll sends every definition before it waits, so that the pipelines start together.
func (a *app) applyAll(
	ctx context.Context, p client.Pipelines, defs []pipelinefile.Definition, values *filevalue.Reader,
	opts client.ApplyPipelineOptions, wait time.Duration,
) error {
	names := make([]string, len(defs))
	for i := range defs {
		names[i] = defs[i].Name
	}

	var results []api.Applied
	failure := a.forEach(ctx, names, func(i int) error {
		applied, err := p.Apply(ctx, names[i], defs[i].Spec, opts)
		if err == nil && opts.DryRun {
			err = checkGroupAfter(results, &applied)
		}
		if err != nil {
			return defs[i].Locate(values.HideError(err))
		}
		results = append(results, applied)
		return nil
	})

	deadline := time.Now().Add(wait)
	for i := range results {
		r := &results[i]
		if !opts.DryRun {
			awaitState(ctx, p, r, deadline)
		}
		hideSecrets(r, values)
		if err := a.Print(r, func(t *output.Table) { showApplied(t, r, opts.DryRun) }); err != nil {
			return cmp.Or(failure, err)
		}
		for _, warning := range r.Warnings {
			a.Notef("warning: %s: %s", r.Pipeline.Name, output.Neutralize(warning))
		}
	}
	return failure
}

// checkGroupAfter rejects the second pipeline on one consumer group, as the server would once it had stored the first.
// In a dry run it stores none, and so accepts both.
func checkGroupAfter(earlier []api.Applied, r *api.Applied) error {
	groupOf := func(p *api.Pipeline) api.ConsumerGroup { return api.SourceGroup(p.Name, &p.Spec.Source) }
	group := groupOf(&r.Pipeline)

	changesSource := slices.ContainsFunc(r.Fields, func(f fielddiff.FieldChange) bool { return strings.HasPrefix(f.Path, "source.") })
	if group.Queue == "" || (r.Outcome != api.Created && !changesSource) {
		return nil
	}
	for i := range earlier {
		if other := &earlier[i].Pipeline; groupOf(other) == group {
			return group.ErrShared(r.Pipeline.Name, fmt.Sprintf("pipeline %q", other.Name))
		}
	}
	return nil
}

// hideSecrets removes the values of references that the cluster shows, such as a URL without a password.
func hideSecrets(applied *api.Applied, values *filevalue.Reader) {
	values.HideChanges(applied.Fields)
	for _, credential := range applied.Pipeline.Spec.Credentials() {
		if values.Reveals(fielddiff.Text(credential.Value)) {
			credential.Value = outgoing.Hidden
		}
	}
}

// awaitState polls and updates r.Pipeline until it has started or failed, or the deadline passes. A
// failure from before the update does not end the wait.
func awaitState(ctx context.Context, pipelines client.Pipelines, r *api.Applied, deadline time.Time) {
	lastErrorAt := r.Pipeline.LastErrorAt
	for {
		p := &r.Pipeline
		staleFailure := r.Outcome == api.Updated && p.State == api.Failed && p.LastErrorAt.Equal(lastErrorAt)
		if (!staleFailure && !slices.Contains([]string{api.Pending, api.Starting}, p.State)) || !time.Now().Before(deadline) {
			return
		}

		time.Sleep(pollInterval)
		current, err := pipelines.Get(ctx, p.Name)
		if err != nil {
			return // the apply succeeded, so report the last known state
		}
		*p = current
	}
}

func showApplied(t *output.Table, r *api.Applied, dryRun bool) {
	p := &r.Pipeline
	if dryRun {
		t.Row(p.Name + ": would be " + r.Outcome)
		t.Fields(r.Fields)
		return
	}

	t.Row(p.Name + ": " + r.Outcome + ", " + formatState(&p.Status))
	if p.Reason != "" {
		t.Text(indented(p.Reason))
	}
	switch p.State {
	case api.Failed:
		t.Text(indented(`"nekoq pipeline check ` + p.Name + `" tests the source and the sink`))
	case api.Stopped:
		t.Text(indented(`"nekoq pipeline start ` + p.Name + `" starts it`))
	}
}
