package config

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
)

// printExplanation prints every candidate item for each key, and marks those that apply to the client.
func (a *app) printExplanation(e *client.ConfEffective) error {
	return a.Print(e, func(t *output.Table) {
		t.Row(fmt.Sprintf("group %s in area %s, version %s", e.Group, e.Area, e.Hash))
		t.Row("KEY", "ITEM", "APPLIES", "SERVES", "TYPE", "CONTENT", "PENDING")
		for i := range e.Values {
			explainKey(t, e.Values[i].Key, e.Values[i].Levels)
		}
		for i := range e.Unseen {
			explainKey(t, e.Unseen[i].Key, e.Unseen[i].Levels)
		}
	})
}

func explainKey(t *output.Table, key string, levels []client.ConfLevel) {
	for i := range levels {
		l := &levels[i]
		version, applies := l.Which, ""
		if l.Which == "release" {
			version = fmt.Sprintf("release %d", l.Release.Number)
		}
		if l.Counts {
			applies = "yes"
		}
		t.Row(key, l.Path(), applies, version, l.Type, output.Printable(l.Bytes, output.MaxValueWidth), describePending(&l.Item))
	}
}

// describePending lists an item's draft, scheduled release and canary releases.
func describePending(item *client.ConfItem) string {
	var out []string
	if item.Draft != nil {
		out = append(out, "draft")
	}
	if item.Scheduled != nil {
		out = append(out, "scheduled for "+output.UTC(item.Scheduled.At))
	}
	for _, g := range item.Gray {
		out = append(out, "gray "+g.Name)
	}
	return strings.Join(out, ", ")
}

func (a *app) confValidate() *cobra.Command {
	var req client.ConfValidate
	cmd := &cobra.Command{
		Use: "validate ITEM [CONTENT|-]", Short: "Validate content without publishing it", Args: cobra.RangeArgs(1, 2),
		Long: `Check the type, schema, references and dependants of content as publishing would, and fail if it is invalid.
Without CONTENT, checks the draft or the version selected by --which, such as a release that you
want to roll back to.`,
	}

	content := a.contentFlags(cmd, &req.Type)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		addr, err := parseItemAddress(args[0])
		if err != nil {
			return err
		}
		if req.Bytes, err = content(args[1:]); err != nil {
			return err
		}

		req.Area, req.Group, req.Key = addr.Area, addr.Group, addr.Key
		if req.Bytes == nil && req.Which == "" {
			req.Which = "draft"
		}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			v, err := c.Conf().Validate(ctx, req)
			if err != nil {
				return err
			}
			if !v.Valid {
				return errs.New(errs.InvalidArgument, "%s", v.Error)
			}
			if req.Which != "" {
				a.warnIfStale(ctx, c.Conf(), addr, req.Which)
			}
			return a.Print(v, func(t *output.Table) {
				t.Row("valid " + v.Type)
				for _, p := range v.Problems {
					t.Row("unresolved: " + p)
				}
			})
		})
	}

	cmd.Flags().StringVar(&req.Which, "which", "", "stored version to validate: draft, scheduled, gray:NAME or a release number")
	return cmd
}

func (a *app) confOverview() *cobra.Command {
	return &cobra.Command{
		Use: "overview", Short: "Count items, drafts and pending releases by group", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			o, err := c.Conf().Overview(ctx)
			return a.PrintResponse(err, o, func(t *output.Table) {
				t.Row("GROUP", "ITEMS", "DRAFTS", "SCHEDULED", "GRAY", "AREAS", "DESCRIPTION")
				for i := range o.Groups {
					g := &o.Groups[i]
					t.Row(g.Name, g.Items, g.Drafts, g.Scheduled, g.Gray, strings.Join(g.Areas, ","), g.Description)
				}
			})
		}),
	}
}
