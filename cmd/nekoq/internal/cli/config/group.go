package config

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
)

func (a *app) confGroup() *cobra.Command {
	cmd := &cobra.Command{Use: "group", Short: "Manage the settings of groups, such as includes", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	cmd.AddCommand(a.confGroupPut(), a.deleteSettingsCommand("group", client.Conf.DeleteGroup), &cobra.Command{
		Use: "list", Short: "List groups that have settings", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Conf().Groups(ctx)
			return a.PrintResponse(err, map[string]any{"groups": all}, func(t *output.Table) {
				t.Row("GROUP", "INCLUDES", "DESCRIPTION", "CHANGED", "BY", "REVIEW")
				for _, g := range all {
					review := ""
					if g.RequiresReview() {
						review = "required"
					}
					t.Row(g.Name, strings.Join(g.Quotes, ","), g.Description, output.UTC(g.Stamp.Time), g.Stamp.Actor, review)
				}
			})
		}),
	})

	return cmd
}

func (a *app) confGroupPut() *cobra.Command {
	var g client.ConfGroup
	var review bool
	cmd := &cobra.Command{
		Use: "put NAME", Short: "Set the includes, description or review of a group, for all areas", Args: cobra.ExactArgs(1),
		Long: `Set the included groups, the description or the review of a group, for all areas. The settings that
you do not give are kept.

With --review, a change goes out only when a user other than its last author publishes it.`,
	}
	f := cmd.Flags()
	f.StringSliceVar(&g.Quotes, "quote", nil, `groups to include; the group's own keys take precedence; "" removes all includes`)
	f.StringVar(&g.Description, "description", "", "description of the group")
	f.BoolVar(&review, "review", false, "require that a second user publishes each change; --review=false ends that, and is audited")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		g.Name = args[0]
		g.Review = syntax.IfChanged(f, "review", &review)

		resp, err := a.putGroup(ctx, c, f, g)
		a.Warn(resp.Warnings)
		return a.PrintResponse(err, resp, func(t *output.Table) {
			if g.Review == nil || len(resp.Quotes) > 0 {
				t.Row("group " + resp.Name + " includes " + cmp.Or(strings.Join(resp.Quotes, ", "), "no other group"))
			}
			if resp.RequiresReview() {
				t.Row("group " + resp.Name + " requires review")
			} else if g.Review != nil {
				t.Row("group " + resp.Name + " requires no review")
			}
		})
	})
	return cmd
}

// putGroup writes g with the stored settings whose flags were not given.
func (a *app) putGroup(ctx context.Context, c *client.Client, f *pflag.FlagSet, g client.ConfGroup) (client.ConfGroup, error) {
	if f.Changed("quote") && f.Changed("description") {
		return c.Conf().PutGroup(ctx, g)
	}

	stored, err := invocation.FindStored(ctx, a.State, c, &confapi.ListGroups, &confapi.ListRequest{},
		func(l *confapi.GroupList) []client.ConfGroup { return l.Groups },
		func(other client.ConfGroup) bool { return other.Name == g.Name })
	if err != nil {
		return client.ConfGroup{}, err
	}
	syntax.Keep(f, "quote", &g.Quotes, stored.Value.Quotes)
	syntax.Keep(f, "description", &g.Description, stored.Value.Description)
	g.IfRevision = &stored.Value.Stamp.Revision

	resp, err := c.Conf().PutGroup(ctx, g)
	return resp, stored.WriteError(err, "group", g.Name)
}

func (a *app) deleteSettingsCommand(kind string, call func(client.Conf, context.Context, string) error) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete the settings of a " + kind, Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.PrintDeleted(args[0], call(c.Conf(), ctx, args[0]))
		}),
	}
}

func (a *app) confScope() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scope", Short: "Manage scopes, which assign an area to clients that specify none", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: "  nekoq config scope put office --address 10.0.0.0/8 --area eu",
	}

	cmd.AddCommand(a.confScopePut(), a.deleteSettingsCommand("scope", client.Conf.DeleteScope), &cobra.Command{
		Use: "list", Short: "List scopes in matching order", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Conf().Scopes(ctx)
			return a.PrintResponse(err, map[string]any{"scopes": all}, func(t *output.Table) {
				t.Row("SCOPE", "PRIORITY", "RULE", "AREA", "CHANGED", "BY")
				for i := range all {
					t.Row(all[i].Name, all[i].Priority, formatRule(&all[i].Rule), all[i].Area, output.UTC(all[i].Stamp.Time), all[i].Stamp.Actor)
				}
			})
		}),
	})
	return cmd
}

func (a *app) confScopePut() *cobra.Command {
	cmd := &cobra.Command{
		Use: "put NAME", Short: "Create a scope, or update the given settings", Args: cobra.ExactArgs(1),
		Long: `Create a scope, or update the given settings. A new one needs --area and a rule. To remove a condition
of the rule, pass its flag empty or as 0.`,
	}
	f := cmd.Flags()
	rule := addRuleFlags(f)
	area := f.String("area", "", "area to assign to matching clients")
	priority := f.Int("priority", 0, "priority of the scope; higher is matched first")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &confapi.ListScopes, &confapi.ListRequest{},
			func(l *confapi.ScopeList) []client.ConfScope { return l.Scopes },
			func(scope client.ConfScope) bool { return scope.Name == args[0] })
		if err != nil {
			return err
		}
		if !stored.Found && (*area == "" || !rule.anyGiven()) {
			return errs.New(errs.InvalidArgument, "a new scope needs --area, and a rule: --address, --label or --percent")
		}

		scope := client.ConfScope{Name: args[0], Area: *area, Priority: *priority, New: !stored.Found}
		syntax.Keep(f, "area", &scope.Area, stored.Value.Area)
		syntax.Keep(f, "priority", &scope.Priority, stored.Value.Priority)
		if scope.Rule, err = rule.over(stored.Value.Rule); err != nil {
			return err
		}

		saved, err := c.Conf().PutScope(ctx, scope)
		return a.PrintResponse(stored.WriteError(err, "scope", scope.Name), saved, func(t *output.Table) {
			t.Row(fmt.Sprintf("scope %s: clients with %s use area %s", saved.Name, formatRule(&saved.Rule), saved.Area))
		})
	})
	return cmd
}

// displayContent returns the content of v, or a placeholder if v is secret and --reveal is not set.
func (a *app) displayContent(v confapi.Value) string {
	if v.Secret && !a.reveal {
		return "(secret; --reveal shows it)"
	}
	return string(v.Bytes)
}
