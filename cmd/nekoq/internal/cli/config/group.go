package config

import (
	"context"
	"fmt"
	"slices"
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
		Use: "put NAME", Short: "Set the includes, description and review of a group, for all areas", Args: cobra.ExactArgs(1),
		Long: `Set the included groups and the description of a group, for all areas.

With --review, a change goes out only when a user other than its last author publishes it. That
stays on until --review=false. With either, the settings that you do not give are kept.`,
	}
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		g.Name = args[0]
		g.Review = syntax.IfChanged(cmd.Flags(), "review", &review)
		if g.Review != nil {
			if err := keepOtherSettings(ctx, c, cmd, &g); err != nil {
				return err
			}
		}

		var lost []string
		if g.Review == nil && !cmd.Flags().Changed("quote") {
			lost = includesOf(ctx, c, g.Name)
		}

		resp, err := c.Conf().PutGroup(ctx, g)
		if err == nil && len(lost) > 0 {
			a.Warn([]string{"the group no longer includes " + strings.Join(lost, ", ") + "; to keep that, repeat the command with --quote"})
		}
		a.Warn(resp.Warnings)
		return a.PrintResponse(err, resp, func(t *output.Table) {
			if g.Review == nil || len(resp.Quotes) > 0 {
				t.Row("group " + resp.Name + " includes " + strings.Join(resp.Quotes, ", "))
			}
			if resp.RequiresReview() {
				t.Row("group " + resp.Name + " requires review")
			} else if g.Review != nil {
				t.Row("group " + resp.Name + " requires no review")
			}
		})
	})

	cmd.Flags().StringSliceVar(&g.Quotes, "quote", nil, "groups to include; the group's own keys take precedence")
	cmd.Flags().StringVar(&g.Description, "description", "", "description of the group")
	cmd.Flags().BoolVar(&review, "review", false, "require that a second user publishes each change; --review=false ends that, and is audited")
	return cmd
}

// includesOf returns the groups that a group includes, or nil if the caller cannot read them.
func includesOf(ctx context.Context, c *client.Client, group string) []string {
	all, _ := c.Conf().Groups(ctx)
	if i := slices.IndexFunc(all, func(g client.ConfGroup) bool { return g.Name == group }); i >= 0 {
		return all[i].Quotes
	}
	return nil
}

// keepOtherSettings adds to g the stored settings that have no flag, so that switching review changes no client's values.
func keepOtherSettings(ctx context.Context, c *client.Client, cmd *cobra.Command, g *client.ConfGroup) error {
	if cmd.Flags().Changed("quote") && cmd.Flags().Changed("description") {
		return nil
	}
	all, err := c.Conf().Groups(ctx)
	if errs.Has(err, errs.Forbidden) {
		return errs.New(errs.Forbidden, "--review needs the permissions admin and read on all configuration (allow read,admin config): %s",
			errs.From(err).Message)
	}
	if err != nil {
		return err
	}

	var stored client.ConfGroup
	if i := slices.IndexFunc(all, func(other client.ConfGroup) bool { return other.Name == g.Name }); i >= 0 {
		stored = all[i]
	}
	g.IfRevision = &stored.Stamp.Revision
	if !cmd.Flags().Changed("quote") {
		g.Quotes = stored.Quotes
	}
	if !cmd.Flags().Changed("description") {
		g.Description = stored.Description
	}
	return nil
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
