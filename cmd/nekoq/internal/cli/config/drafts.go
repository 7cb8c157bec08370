package config

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/warehouse/config/api"
)

func (a *app) confDrafts() *cobra.Command {
	return &cobra.Command{
		Use: "drafts [[AREA/]GROUP]", Short: "Show the drafts that wait, with their differences", Args: cobra.MaximumNArgs(1),
		Long: `Show the drafts and drafted deletions that you may read, each with its author, its differences from
the release, and the command that publishes exactly that. Without an area, a group that requires
review also selects the items that it uses. Secrets and contents over 2 MiB are not shown.

If a draft that needs review changes after you have seen it, you cannot publish it until you have
looked again.`,
		RunE: a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			area, group := "", strings.Join(args, "")
			if strings.Contains(group, "/") {
				area, group, _ = strings.Cut(group, "/")
			}

			if a.Output == "json" {
				drafts, err := c.Conf().Drafts(ctx, area, group)
				return a.PrintResponse(err, map[string]any{"drafts": drafts}, nil)
			}
			return a.printDrafts(ctx, c, &api.DraftsRequest{Area: area, Group: group})
		}),
	}
}

// printDrafts prints each page as it arrives, because the differences can be large, and then count as seen.
func (a *app) printDrafts(ctx context.Context, c *client.Client, req *api.DraftsRequest) error {
	separator := ""
	for {
		page, err := client.Call(ctx, c, &api.ListDrafts, req)
		if err != nil {
			return err
		}

		for i := range page.Drafts {
			text := output.Neutralize(describeDraft(&page.Drafts[i])) // an author must not hide a line from its reviewer
			if _, err := io.WriteString(a.Stdout, separator+text); err != nil {
				return err
			}
			separator = "\n"
		}

		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			if separator == "" {
				a.Notef("no drafts are waiting")
			}
			return nil
		}
	}
}

func describeDraft(d *client.ConfWaitingDraft) string {
	what, verb := "draft", "publish"
	if d.Secret {
		what = "secret draft"
	}
	if d.Deletion {
		what, verb = "deletion", "delete"
	}

	var b strings.Builder
	age := max(time.Since(d.Changed.Time), 0).Round(time.Second)
	fmt.Fprintf(&b, "%s: %s by %s, %s ago", d.Path(), what, d.Author, age)
	if d.Changed.Comment != "" {
		fmt.Fprintf(&b, ": %q", d.Changed.Comment)
	}
	b.WriteString("\n")

	if d.Warning != "" {
		fmt.Fprintf(&b, "warning: %s\n", d.Warning)
	}
	b.WriteString(d.Diff)
	if d.Diff == "" && !d.Deletion {
		b.WriteString("The content does not differ from the release.\n")
	}

	who := "To " + verb + " exactly this"
	if d.Review != "" {
		who = fmt.Sprintf("Group %s requires review. To %s exactly this, a user other than %s runs", d.Review, verb, d.Author)
	}
	fmt.Fprintf(&b, "%s:\n  nekoq config %s %s --if-revision %d\n", who, verb, d.Path(), d.Revision)
	if d.Warning != "" {
		b.WriteString("That fails with a conflict, unless you add --force.\n")
	}
	return b.String()
}
