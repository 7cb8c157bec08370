package config

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
)

func (a *app) confGroup() *cobra.Command {
	cmd := &cobra.Command{Use: "group", Short: "Manage the settings of groups, such as includes", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	var g client.ConfGroup
	put := &cobra.Command{
		Use: "put NAME", Short: "Set the includes and description of a group, for all areas", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			g.Name = args[0]
			resp, err := c.Conf().PutGroup(ctx, g)
			return a.PrintResponse(err, resp, func(t *output.Table) {
				t.Row("group " + resp.Name + " includes " + strings.Join(resp.Quotes, ", "))
			})
		}),
	}
	put.Flags().StringSliceVar(&g.Quotes, "quote", nil, "groups to include; the group's own keys take precedence")
	put.Flags().StringVar(&g.Description, "description", "", "description of the group")

	cmd.AddCommand(put, a.deleteSettingsCommand("group", client.Conf.DeleteGroup), &cobra.Command{
		Use: "list", Short: "List groups that have settings", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Conf().Groups(ctx)
			return a.PrintResponse(err, map[string]any{"groups": all}, func(t *output.Table) {
				t.Row("GROUP", "INCLUDES", "DESCRIPTION", "CHANGED", "BY")
				for _, g := range all {
					t.Row(g.Name, strings.Join(g.Quotes, ","), g.Description, output.UTC(g.Stamp.Time), g.Stamp.Actor)
				}
			})
		}),
	})

	return cmd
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

	var s client.ConfScope
	put := &cobra.Command{Use: "put NAME", Short: "Create or replace a scope", Args: cobra.ExactArgs(1)}
	rule := ruleFlags(put)
	put.RunE = func(cmd *cobra.Command, args []string) error {
		r, err := rule()
		if err != nil {
			return err
		}
		if r == nil {
			return errs.New(errs.InvalidArgument, "a rule is required: --address, --label or --percent")
		}
		s.Name, s.Rule = args[0], *r
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Conf().PutScope(ctx, s)
			return a.PrintResponse(err, resp, func(t *output.Table) {
				t.Row(fmt.Sprintf("scope %s: clients with %s use area %s", resp.Name, formatRule(&resp.Rule), resp.Area))
			})
		})
	}
	put.Flags().StringVar(&s.Area, "area", "", "area to assign to matching clients")
	put.Flags().IntVar(&s.Priority, "priority", 0, "priority of the scope; higher is matched first")
	_ = put.MarkFlagRequired("area")

	cmd.AddCommand(put, a.deleteSettingsCommand("scope", client.Conf.DeleteScope), &cobra.Command{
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

// displayContent returns the content of v, or a placeholder if v is secret and --reveal is not set.
func (a *app) displayContent(v confapi.Value) string {
	if v.Secret && !a.reveal {
		return "(secret; --reveal shows it)"
	}
	return string(v.Bytes)
}
