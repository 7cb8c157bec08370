package config

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

func (a *app) confGray() *cobra.Command {
	var req client.ConfGray
	var priority int
	cmd := &cobra.Command{
		Use: "gray ITEM NAME [CONTENT|-]", Short: "Create or update a canary (gray) release", Args: cobra.RangeArgs(2, 3),
		Long: `Create or update a canary (gray) release, which serves different content to matching clients. A new
one needs content and a rule; an update changes only the given fields. To remove a condition of the
rule, pass its flag empty or as 0.`,
	}
	content, rev, rule := a.contentFlags(cmd, &req.Type), itemRevisionFlag(cmd), addRuleFlags(cmd.Flags())
	secret := secretFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if req.Bytes, err = content(args[2:]); err != nil {
			return err
		}
		req.Priority = syntax.IfChanged(cmd.Flags(), "priority", &priority)

		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address, req.Name, req.Secret = addr, args[1], secret()
			return writeCanary(ctx, c, req, rule, rev())
		})
	}

	cmd.Flags().BoolVar(&req.Draft, "draft", false, "move the item's draft into the canary release, instead of giving content")
	forceFlag(cmd, &req.Force, "start or widen it even if that undoes a later release or breaks a reference")
	cmd.Flags().IntVar(&priority, "priority", 0, "priority of the canary release; higher is matched first")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history")
	return cmd
}

// writeCanary writes req with the rule of the flags. It keeps the stored conditions that they do not name: without
// its label, a canary release would reach clients that it was never meant for.
func writeCanary(ctx context.Context, c client.Conf, req client.ConfGray, flags *ruleFlags, ifRevision *uint64) (client.ConfItem, error) {
	if !flags.anyGiven() {
		return c.Gray(ctx, req)
	}

	var stored client.ConfRule
	if !flags.allGiven() {
		item, err := c.Item(ctx, req.Address, "gray:"+req.Name)
		if errs.Has(err, errs.Forbidden) {
			return client.ConfItem{}, errs.New(errs.Forbidden,
				`to keep the conditions that you do not give, you must be allowed to read the item; or pass all of --address, --label and --percent, `+
					`with "" or 0 for none: %s`, errs.From(err).Message)
		}
		if err != nil && !errs.Has(err, errs.NotFound) {
			return client.ConfItem{}, err
		}

		if i := slices.IndexFunc(item.Gray, func(g api.Gray) bool { return g.Name == req.Name }); i >= 0 {
			stored = item.Gray[i].Rule
			req.IfRevision = cmp.Or(ifRevision, &item.Revision)
		}
	}

	rule, err := flags.over(stored)
	if err != nil {
		return client.ConfItem{}, err
	}
	req.Rule = &rule
	return c.Gray(ctx, req)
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
