package alert

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/alerts/api"
)

func (a *app) silence() *cobra.Command {
	var silence api.Silence
	cmd := &cobra.Command{
		Use: "silence NAME", Short: "Withhold notifications for a period", Args: cobra.ExactArgs(1),
		Long: `Create or replace the silence NAME. Alerts that still fire when it ends are sent then. Without
--rule, --target or --job it silences the rule NAME. In these flags a final * matches any ending.`,
		Example: `  nekoq alert silence errors --for 2h
  nekoq alert silence rack-3 --target 'db-*' --for 4h --reason 'new disks'
  nekoq alert silence migration --job 'shop/*' --for 30m`,
	}

	f := cmd.Flags()
	f.StringVar(&silence.Rule, "rule", "", "silence the alerts of this rule")
	f.StringVar(&silence.Target, "target", "", "silence only alerts about this target, as nekoq alert list shows it")
	f.StringVar(&silence.Job, "job", "", "silence the alerts and email of this `JOB`, as NAME or AREA/NAME")
	syntax.DurationFlag(f, &silence.For, "for", "length of the silence")
	f.TimeVar(&silence.Starts, "since", time.Time{}, []string{time.RFC3339}, "start, such as 2027-03-02T22:00:00Z (default now)")
	syntax.Alias(f, "since", "starts")
	f.TimeVar(&silence.Ends, "until", time.Time{}, []string{time.RFC3339}, "end, instead of --for")
	syntax.Alias(f, "until", "ends")
	f.StringVar(&silence.Comment, "reason", "", "reason for the silence")
	syntax.Alias(f, "reason", "comment")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if !f.Changed("rule") && !f.Changed("target") && !f.Changed("job") {
			silence.Rule = args[0]
			if _, err := c.Alerts().Rule(ctx, args[0]); err != nil { // A misspelt name would silence nothing.
				return err
			}
		}
		stored, err := c.Alerts().SetSilence(ctx, args[0], silence)
		return a.PrintResponse(err, stored, func(t *output.Table) {
			t.Row("saved silence " + stored.Name + ", which ends at " + output.Time(stored.Ends))
		})
	})
	return cmd
}

func (a *app) silences() *cobra.Command {
	return &cobra.Command{
		Use: "silences", Short: "List silences", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			silences, err := c.Alerts().Silences(ctx)
			return a.PrintResponse(err, api.SilenceList{Silences: silences}, func(t *output.Table) { printSilences(t, silences...) })
		}),
	}
}

func (a *app) unsilence() *cobra.Command {
	return &cobra.Command{
		Use: "unsilence NAME", Short: "End and delete a silence", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteSilence, func(name string) api.SilenceRef { return api.SilenceRef{Name: name} }),
	}
}

func printSilences(t *output.Table, silences ...api.Silence) {
	t.Row("NAME", "STATE", "RULE", "TARGET", "JOB", "STARTS", "ENDS", "BY", "COMMENT")
	for i := range silences {
		s := &silences[i]
		t.Row(s.Name, s.State, s.Rule, s.Target, s.Job, output.Time(s.Starts), output.Time(s.Ends), s.Actor, s.Comment)
	}
}
