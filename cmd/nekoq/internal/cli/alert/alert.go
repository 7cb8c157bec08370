// Package alert implements "nekoq alert": rules, their alerts, and silences.
package alert

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq alert".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "alert", Aliases: []string{"alerts"}, Short: "Get notified of errors, backlogs, offline hosts and failed releases",
		Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `A rule watches one condition, and notifies a webhook, a topic or mailboxes when an alert fires and
when it is resolved. See docs/run/alerts.md.`,
		Example: `  nekoq alert set errors --service shop --error-rate 5% --url https://shop.example/alerts
  nekoq alert test errors
  nekoq alert list`,
	}
	cmd.AddCommand(a.set(), a.list(), a.rules(), a.show(), a.test(), a.delete(), a.silence(), a.silences(), a.unsilence())
	a.CompleteSubcommands(cmd, ruleNames, "list", "rules", "silences", "unsilence")
	return cmd
}

func ruleNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	rules, _ := c.Alerts().Rules(ctx) // completion has no way to report an error
	for i := range rules {
		if strings.HasPrefix(rules[i].Name, prefix) {
			names = append(names, rules[i].Name)
		}
	}
	return names
}

func (a *app) list() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List firing and recently resolved alerts", Args: cobra.NoArgs}
	onlyFiring := cmd.Flags().Bool("firing", false, "omit resolved alerts")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		list, err := listAlerts(ctx, c)
		list.Alerts = slices.DeleteFunc(list.Alerts, func(alert api.Alert) bool { return *onlyFiring && alert.State != api.Firing })
		return a.PrintResponse(err, list, func(t *output.Table) { printAlerts(t, list.Alerts) })
	})
	return cmd
}

// listAlerts returns all alerts. If they exceed one response, it reads the rest rule by rule.
func listAlerts(ctx context.Context, c *client.Client) (api.AlertList, error) {
	list, err := c.Alerts().List(ctx)
	if err != nil || !list.Truncated {
		return list, err
	}

	rules, err := c.Alerts().Rules(ctx)
	if err != nil {
		return list, err
	}

	isListed := map[string]bool{}
	for i := range list.Alerts {
		isListed[list.Alerts[i].ID] = true
	}
	for i := range rules {
		ofRule, err := client.Call(ctx, c, &api.ListOfRule, &rules[i].Ref)
		if errs.Has(err, errs.NotFound) { // it has just been deleted
			continue
		}
		if err != nil {
			return list, err
		}
		list.Alerts = append(list.Alerts, slices.DeleteFunc(ofRule.Alerts, func(alert api.Alert) bool { return isListed[alert.ID] })...)
	}

	// Firing alerts come first, because "firing" sorts before "resolved". Then the newest come first.
	slices.SortStableFunc(list.Alerts, func(a, b api.Alert) int {
		return cmp.Or(cmp.Compare(a.State, b.State), b.Ended.Compare(a.Ended), b.Started.Compare(a.Started))
	})
	list.Truncated = false
	return list, nil
}

func (a *app) rules() *cobra.Command {
	return &cobra.Command{
		Use: "rules", Short: "List alert rules", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			rules, err := c.Alerts().Rules(ctx)
			return a.PrintResponse(err, api.RuleList{Rules: rules}, func(t *output.Table) { printRules(t, rules...) })
		}),
	}
}

func (a *app) show() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a rule and its alerts", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			rule, err := c.Alerts().Rule(ctx, args[0])
			if err != nil {
				return err
			}
			list, err := listAlerts(ctx, c)
			list.Alerts = slices.DeleteFunc(list.Alerts, func(alert api.Alert) bool { return alert.Rule != rule.Name })

			return a.PrintResponse(err, map[string]any{"rule": rule, "alerts": list.Alerts}, func(t *output.Table) {
				printRules(t, rule)
				if len(list.Alerts) > 0 {
					t.Text("\n")
					printAlerts(t, list.Alerts)
				}
			})
		}),
	}
}

func (a *app) test() *cobra.Command {
	return &cobra.Command{
		Use: "test NAME", Short: "Send a test notification", Args: cobra.ExactArgs(1),
		RunE: a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			err := c.Alerts().TestRule(ctx, args[0])
			return a.PrintResponse(err, map[string]any{"name": args[0], "delivered": true}, func(t *output.Table) { t.Row("delivered") })
		}),
	}
}

func (a *app) delete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a rule and resolve its alerts", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteRule, func(name string) api.Ref { return api.Ref{Name: name} }),
	}
}

func printRules(t *output.Table, rules ...api.Rule) {
	t.Row("NAME", "CONDITION", "TARGET", "FOR", "NOTIFIES", "OWNER", "BLOCKED")
	for i := range rules {
		r := &rules[i]
		target := cmp.Or(r.Target, "(all)")
		if r.Operation != "" {
			target += " " + r.Operation
		}
		destination := cmp.Or(r.URL, r.Email, "topic "+r.Topic)
		if r.Repeat != 0 {
			destination += " every " + time.Duration(r.Repeat).String()
		}
		t.Row(r.Name, describeCondition(r), target, time.Duration(r.For), destination, r.Owner, r.Blocked)
	}
}

func describeCondition(r *api.Rule) string {
	text := r.On
	switch r.On {
	case api.ErrorRate, api.Disk:
		text += fmt.Sprintf(" > %.6g%%", 100*r.Above)
	case api.P99, api.OldestMessage:
		text += " > " + time.Duration(r.Above*float64(time.Second)).Round(time.Microsecond).String()
	case api.Backlog, api.DeadLetters:
		text += fmt.Sprintf(" > %.0f", r.Above)
	}
	if r.Window != 0 {
		text += " over " + time.Duration(r.Window).String()
	}
	return text
}

func printAlerts(t *output.Table, alerts []api.Alert) {
	t.Row("STATE", "RULE", "TARGET", "STARTED", "ENDED", "TEXT")
	for i := range alerts {
		a := &alerts[i]
		text := a.Text
		if a.SilencedBy != "" {
			text += " (silenced by " + a.SilencedBy + ")"
		}
		if a.DeliveryError != "" {
			text += " (notification: " + a.DeliveryError + ")"
		}
		t.Row(a.State, a.Rule, a.Target, output.Time(a.Started), output.Time(a.Ended), text)
	}
}
