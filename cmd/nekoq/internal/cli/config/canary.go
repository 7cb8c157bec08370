package config

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

// ruleFlags adds the flags that match clients to cmd. The returned function builds the rule, or returns
// nil if none of the flags is set.
func ruleFlags(cmd *cobra.Command) func() (*client.ConfRule, error) {
	var rule client.ConfRule
	var labels []string
	cmd.Flags().StringSliceVar(&rule.IPs, "address", nil, "match clients by address or range, such as 10.0.0.0/8")
	syntax.Alias(cmd.Flags(), "address", "ip")
	cmd.Flags().StringSliceVar(&labels, "label", nil, "match clients by label, as NAME=VALUE; several values for one NAME match any of them")
	cmd.Flags().Float64Var(&rule.Percent, "percent", 0, "match this percentage of clients, 0.01 to 100")

	return func() (*client.ConfRule, error) {
		for _, l := range labels {
			name, value, ok := strings.Cut(l, "=")
			if !ok {
				return nil, errs.Invalid("--label", l, "NAME=VALUE")
			}
			if rule.Labels == nil {
				rule.Labels = map[string][]string{}
			}
			rule.Labels[name] = append(rule.Labels[name], value)
		}

		if len(rule.IPs) == 0 && len(rule.Labels) == 0 && !cmd.Flags().Changed("percent") {
			return nil, nil
		}
		return &rule, rule.Check("rule")
	}
}

func (a *app) confGray() *cobra.Command {
	var req client.ConfGray
	var priority int
	cmd := &cobra.Command{
		Use: "gray ITEM NAME [CONTENT|-]", Short: "Create or update a canary (gray) release", Args: cobra.RangeArgs(2, 3),
		Long: `Create or update a canary (gray) release, which serves different content to matching clients. A new
one needs content and a rule; an update changes only the given fields. The rule is one field:
--label, --address or --percent replaces all of it, so repeat the conditions that you want to keep.`,
	}
	content, rev, rule := a.contentFlags(cmd, &req.Type), itemRevisionFlag(cmd), ruleFlags(cmd)
	secret := secretFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if req.Bytes, err = content(args[2:]); err != nil {
			return err
		}
		if req.Rule, err = rule(); err != nil {
			return err
		}
		req.Priority = syntax.IfChanged(cmd.Flags(), "priority", &priority)

		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address, req.Name, req.Secret = addr, args[1], secret()
			return c.Gray(ctx, req)
		})
	}

	cmd.Flags().BoolVar(&req.Draft, "draft", false, "move the item's draft into the canary release, instead of giving content")
	forceFlag(cmd, &req.Force, "accept a draft that undoes a later release, or content that breaks a reference")
	cmd.Flags().IntVar(&priority, "priority", 0, "priority of the canary release; higher is matched first")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history")
	return cmd
}

// confGrayEnd returns the command called name, "gray-promote" or "gray-drop". Both end a canary release.
func (a *app) confGrayEnd(name string) *cobra.Command {
	short := "Promote a canary release to all clients"
	forced := "promote even if that undoes a later release or breaks a reference"
	if name == "gray-drop" {
		short = "Withdraw a canary release"
		forced = "withdraw even if that breaks a reference"
	}

	var comment string
	var force bool
	cmd := &cobra.Command{Use: name + " ITEM NAME", Short: short, Args: cobra.ExactArgs(2)}
	rev := itemRevisionFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			if force {
				c = c.Force()
			}
			if name == "gray-drop" {
				return c.GrayDrop(ctx, addr, args[1])
			}
			return c.GrayPromote(ctx, addr, args[1], comment)
		})
	}

	forceFlag(cmd, &force, forced)
	if name != "gray-drop" {
		cmd.Flags().StringVar(&comment, "comment", "", "comment for the history (default: that of the canary release)")
	}
	return cmd
}
