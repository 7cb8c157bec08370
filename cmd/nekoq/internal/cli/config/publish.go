package config

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

func (a *app) confDraft() *cobra.Command {
	var req client.ConfWrite
	cmd := &cobra.Command{
		Use:   "draft ITEM [CONTENT|-]",
		Short: "Save a draft, which clients do not see until it is published",
		Args:  cobra.RangeArgs(1, 2),
	}
	content, rev, secret := a.contentFlags(cmd, &req.Type), itemRevisionFlag(cmd), secretFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		b, err := content(args[1:])
		if err != nil {
			return err
		}
		if b == nil {
			return errs.New(errs.InvalidArgument, "missing content: pass it as an argument, with --file, or on standard input with -")
		}

		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address, req.Bytes, req.Secret = addr, b, secret()
			return c.Draft(ctx, req)
		})
	}

	forceFlag(cmd, &req.Force, "replace another user's draft")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history")
	return cmd
}

func (a *app) confPublish() *cobra.Command {
	var req client.ConfPublish
	var when string
	cmd := &cobra.Command{
		Use: "publish ITEM [CONTENT|-]", Short: "Publish an item's draft or new content", Args: cobra.RangeArgs(1, 2),
		Long: `Publish an item's draft, or the given content, now or at a scheduled time. Publishing unchanged
content creates no new release. A draft from before the current release, and a second scheduled
release, fail with a conflict.

In a group that requires review, you can publish only another user's draft. That fails if the draft
has changed since you last saw it, as with "nekoq config drafts".`,
	}
	content, rev, secret := a.contentFlags(cmd, &req.Type), itemRevisionFlag(cmd), secretFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if req.Bytes, err = content(args[1:]); err != nil {
			return err
		}
		if req.At, err = parseTimeFlag("--at", when); err != nil {
			return err
		}

		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address, req.Secret = addr, secret()
			return c.Publish(ctx, req)
		})
	}

	forceFlag(cmd, &req.Force, "publish even if that undoes a later release, replaces a scheduled one or breaks a reference")
	cmd.Flags().StringVar(&when, "at", "", "schedule the release for this time (RFC 3339)")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history")
	return cmd
}

// parseTimeFlag parses a flag's value as an RFC 3339 time. It returns nil for an empty value.
func parseTimeFlag(flag, text string) (*time.Time, error) {
	if text == "" {
		return nil, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return nil, errs.Invalid(flag, text, "a time such as 2026-12-01T03:00:00Z")
	}
	return &at, nil
}

func (a *app) confPublishDrafts() *cobra.Command {
	var req client.ConfPublishDrafts
	var when string
	cmd := &cobra.Command{
		Use: "publish-drafts AREA/GROUP", Short: "Publish all drafts of a group atomically", Args: cobra.ExactArgs(1),
		Long: `Publish all drafts of a group in an area atomically. Review them first with "nekoq config drafts
AREA/GROUP". In a group that requires review, this fails if one has changed, been added or been
discarded since. Drafted deletions are not carried out.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			area, group, err := parseGroupAddress(args[0])
			if err != nil {
				return err
			}
			if req.At, err = parseTimeFlag("--at", when); err != nil {
				return err
			}

			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				items, err := c.Conf().ItemsOf(ctx, client.ConfItems{Area: area, Group: group})
				if err != nil {
					return err
				}
				a.Warn(draftedDeletions(items))

				drafts := slices.DeleteFunc(items, func(item client.ConfItem) bool { return item.Draft == nil })
				if len(drafts) == 0 {
					return errs.New(errs.FailedPrecond, "%s has no drafts", args[0])
				}
				for i := range drafts {
					req.Items = append(req.Items, client.ConfDraftOf{Address: drafts[i].Address, Revision: drafts[i].Revision})
					req.AsSeen = req.AsSeen || drafts[i].Review != ""
				}
				o, err := c.Conf().PublishDrafts(ctx, req)
				return a.printOutcome(err, &o)
			})
		},
	}

	forceFlag(cmd, &req.Force, "publish even if that undoes later releases, replaces scheduled ones or breaks references")
	cmd.Flags().StringVar(&when, "at", "", "schedule the releases for this time (RFC 3339)")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history (default: that of each draft)")
	return cmd
}

// draftedDeletions warns of the deletions that publishing drafts leaves waiting.
func draftedDeletions(items []client.ConfItem) (warnings []string) {
	for i := range items {
		if items[i].Deletion != nil {
			path := items[i].Path()
			warnings = append(warnings, "the drafted deletion of "+path+" still waits; to carry it out, run: nekoq config delete "+path)
		}
	}
	return warnings
}

// itemCommand returns a command that takes an item and --if-revision, and changes the item with call.
func (a *app) itemCommand(name, short string, call func(client.Conf, context.Context, client.ConfAddress) (client.ConfItem, error)) *cobra.Command {
	cmd := &cobra.Command{Use: name + " ITEM", Short: short, Args: cobra.ExactArgs(1)}
	rev := itemRevisionFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			return call(c, ctx, addr)
		})
	}
	return cmd
}

func (a *app) confDiscard() *cobra.Command {
	return a.itemCommand("discard", "Discard the draft of an item", client.Conf.Discard)
}

func (a *app) confUnschedule() *cobra.Command {
	var force bool
	cmd := a.itemCommand("unschedule", "Cancel a scheduled release, turning it back into the draft",
		func(c client.Conf, ctx context.Context, addr client.ConfAddress) (client.ConfItem, error) {
			if force {
				c = c.Force()
			}
			return c.Unschedule(ctx, addr)
		})
	forceFlag(cmd, &force, "if the item has another draft, keep that and delete the scheduled content")
	return cmd
}

func (a *app) confSet() *cobra.Command {
	var description, schema string
	var readOnly bool
	cmd := &cobra.Command{Use: "set ITEM", Short: "Set the description, schema or read-only flag of an item", Args: cobra.ExactArgs(1)}
	rev := itemRevisionFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var req client.ConfSettings
		req.Description = syntax.IfChanged(cmd.Flags(), "description", &description)
		req.ReadOnly = syntax.IfChanged(cmd.Flags(), "read-only", &readOnly)
		if cmd.Flags().Changed("schema") {
			text := ""
			if schema != "" {
				b, err := a.ReadTextFile("--schema", schema)
				if err != nil {
					return err
				}
				text = string(b)
			}
			req.Schema = &text
		}

		return a.updateItem(cmd, args[0], rev(), func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address = addr
			return c.Settings(ctx, req)
		})
	}

	cmd.Flags().StringVar(&description, "description", "", "description of the item")
	cmd.Flags().StringVar(&schema, "schema", "", "file with a JSON Schema that content must match; \"\" removes the schema")
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "reject all content changes; --read-only=false allows them")
	return cmd
}
