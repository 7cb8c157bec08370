package config

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/config/api"
)

func (a *app) confHistory() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use: "history ITEM", Short: "List the releases of an item, newest first", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			addr, err := parseItemAddress(args[0])
			if err != nil {
				return err
			}
			if limit < 0 {
				return errs.Invalid("--limit", limit, "0 (all) or more")
			}

			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				req := api.HistoryRequest{Page: operation.Page{Limit: limit}, Address: addr}
				all, _, err := invocation.ListUpTo(ctx, a.State, c, &api.ListReleases, &req, &req.Page,
					func(l *api.HistoryList) ([]client.ConfRelease, string) { return l.Releases, l.NextPageToken })
				return a.PrintResponse(err, map[string]any{"releases": all}, func(t *output.Table) {
					t.Row("NUMBER", "ACTION", "TYPE", "BYTES", "TIME", "BY", "COMMENT")
					for i := range all {
						r := &all[i]
						action := r.By
						if r.From != 0 {
							action += fmt.Sprintf(" to %d", r.From)
						}
						if r.Gray != "" {
							action += " of " + r.Gray
						}
						t.Row(r.Number, action, r.Type, plaintextSize(r.Content), output.UTC(r.Time), r.Actor, r.Comment)
					}
				})
			})
		},
	}

	cmd.Flags().IntVarP(&limit, "limit", "n", 0, "maximum number of releases (0 is unlimited)")
	return cmd
}

func (a *app) confDiff() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use: "diff ITEM", Short: "Compare two versions of an item", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withItem(cmd, args[0], func(ctx context.Context, conf client.Conf, addr client.ConfAddress) error {
				d, err := conf.Diff(ctx, addr, from, to)
				if err != nil || a.Output == "json" {
					return a.PrintResponse(err, d, nil)
				}
				a.warnIfStale(ctx, conf, addr, to)
				return a.WriteUntrusted(a.Stdout, d.Unified) // an author must not hide a line from its reviewer
			})
		},
	}

	cmd.Flags().StringVar(&from, "from", "release", "old version: release, draft, scheduled, schema, gray:NAME or a release number")
	cmd.Flags().StringVar(&to, "to", "draft", "new version: release, draft, scheduled, schema, gray:NAME or a release number")
	return cmd
}

func (a *app) confRollback() *cobra.Command {
	var req client.ConfRollback
	cmd := a.itemCommand("rollback", "Republish an earlier release, also of a deleted item",
		func(c client.Conf, ctx context.Context, addr client.ConfAddress) (client.ConfItem, error) {
			req.Address = addr
			return c.Rollback(ctx, req)
		})
	cmd.Flags().Uint64Var(&req.Number, "to", 0, "number of the release to republish")
	cmd.Flags().StringVar(&req.Comment, "comment", "", "comment for the history")
	forceFlag(cmd, &req.Force, "roll back even if that breaks a reference, or an item that refers to this one")
	_ = cmd.MarkFlagRequired("to")
	return cmd
}
