package pipeline

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/pipelines/api"
)

func (a *app) check() *cobra.Command {
	return &cobra.Command{
		Use: "check NAME...", Short: "Test the sources and sinks of pipelines and name what to fix",
		Long: `Have a runtime connect to the source and the sink of each pipeline, change nothing, and name what to fix.
The exit code is 1 if it finds a problem.`,
		Example: "  nekoq pipeline check orders",
		RunE: a.runEachRetrying(func(ctx context.Context, p client.Pipelines, name string) error {
			checked, err := p.Check(ctx, name)
			result := struct {
				Name string `json:"name"`
				api.Checked
			}{name, checked}

			err = a.PrintResponse(err, result, func(t *output.Table) { showChecked(t, name, &checked) })
			if err == nil && len(checked.Problems) > 0 {
				return errFindings
			}
			return err
		}),
	}
}

func showChecked(t *output.Table, name string, c *api.Checked) {
	t.Row(fmt.Sprintf("%s: runtime %s found %s", name, c.Runtime, output.Count(len(c.Problems), "problem")))
	for _, p := range c.Problems {
		t.Text(indented(p.Field + ": " + p.Message))
		if p.Fix != "" {
			t.Text("  " + indented("fix: "+p.Fix))
		}
	}
}

func (a *app) verify() *cobra.Command {
	var after uint64
	cmd := &cobra.Command{
		Use: "verify NAME...", Short: "Compare the sources of pipelines with their sinks",
		Long: `Have a runtime run the steps over the whole source and compare the results with the sink's tables or
file. The exit code is 1 if records differ. It waits 10 minutes, unless --timeout is given.
It lists up to 1,000 differences, and then the value of --after that lists the next ones.`,
		Example: "  nekoq pipeline verify orders --timeout 1h",
		RunE: a.runEachRetrying(func(ctx context.Context, p client.Pipelines, name string) error {
			verified, err := compare(ctx, p, name, after)
			result := struct {
				Name string `json:"name"`
				api.Verified
			}{name, verified}

			err = a.PrintResponse(err, result, func(t *output.Table) { showVerified(t, name, &verified) })
			if err == nil && (len(verified.Differences) > 0 || verified.More) {
				return errFindings
			}
			return err
		}),
	}
	cmd.Flags().Uint64Var(&after, "after", 0, "list the differences that follow an earlier list, which printed this value")
	return cmd
}

// compare gets the first differences by the operation that 0.7.0 has too.
func compare(ctx context.Context, p client.Pipelines, name string, after uint64) (api.Verified, error) {
	if after == 0 {
		return p.Verify(ctx, name)
	}
	return p.VerifyAfter(ctx, name, after)
}

func showVerified(t *output.Table, name string, v *api.Verified) {
	differences := output.Count(len(v.Differences), "difference")
	if v.More {
		differences = "more than " + differences
	}
	t.Row(fmt.Sprintf("%s: %s expected, %d found, %s", name, output.Count(v.Expected, "record"), v.Found, differences))

	for _, d := range v.Differences {
		t.Row("  "+d.Kind, d.Key)
	}
	if v.Next != 0 {
		t.Text(fmt.Sprintf("For the next ones, run: nekoq pipeline verify %s --after %d\n", name, v.Next))
	}
}
