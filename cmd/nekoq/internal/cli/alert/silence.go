package alert

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/alerts/api"
	"nekoq/services/operation"
)

func (a *app) silence() *cobra.Command {
	var silence api.Silence
	cmd := &cobra.Command{
		Use: "silence NAME", Short: "Withhold notifications for a period", Args: cobra.ExactArgs(1),
		Long: `Create the silence NAME, or update the given settings of one that has not expired. Alerts that still
fire when it ends are sent then. Without --rule, --target or --job a new one silences the rule NAME.
In these flags a final * matches any ending.`,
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

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &api.ListSilences, &operation.Empty{},
			func(l *api.SilenceList) []api.Silence { return l.Silences },
			func(s api.Silence) bool { return s.Name == args[0] && s.State != "expired" })
		if err != nil {
			return err
		}

		silence := silence // each attempt begins with the flags
		silence.New = !stored.Found
		if !stored.Found {
			if err := syntax.RejectEmpty(f, "* matches all", "rule", "target", "job"); err != nil {
				return err
			}
		}

		switch {
		case stored.Found:
			keepSilence(f, &silence, &stored.Value)
		case !syntax.AnyChanged(f, "rule", "target", "job"):
			silence.Rule = args[0]
			if _, err := c.Alerts().Rule(ctx, args[0]); err != nil { // A misspelt name would silence nothing.
				return err
			}
		}

		saved, err := c.Alerts().SetSilence(ctx, args[0], silence)
		return a.PrintResponse(stored.WriteError(err, "silence", args[0]), saved, func(t *output.Table) {
			t.Row("saved silence " + saved.Name + ", which ends at " + output.Time(saved.Ends))
		})
	})
	return cmd
}

// keepSilence copies the settings whose flags were not given from the stored silence.
func keepSilence(f *pflag.FlagSet, silence, stored *api.Silence) {
	syntax.Keep(f, "target", &silence.Target, stored.Target)
	syntax.Keep(f, "job", &silence.Job, stored.Job)
	syntax.Keep(f, "reason", &silence.Comment, stored.Comment)

	// The rule * is the default that came with a target. Without that target, it would silence everything.
	if losesTarget := stored.Target != "" && silence.Target == ""; !losesTarget || stored.Rule != "*" {
		syntax.Keep(f, "rule", &silence.Rule, stored.Rule)
	}

	// For a silence that has begun, --for counts from now.
	if !f.Changed("for") || stored.State == "pending" {
		syntax.Keep(f, "since", &silence.Starts, stored.Starts)
	}
	if !f.Changed("for") {
		syntax.Keep(f, "until", &silence.Ends, stored.Ends)
	}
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
