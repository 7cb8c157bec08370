package kv

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	"nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

func (a *app) kvTree() *cobra.Command {
	cmd := &cobra.Command{
		Use: "tree [PREFIX]", Short: "List one level of the key hierarchy", Args: cobra.MaximumNArgs(1),
		Long: `List the direct children of a prefix: keys, and folders with their key counts (counted up to 1,000).
The time it takes does not depend on the number of keys.`,
		Example: "  nekoq kv tree\n  nekoq kv tree app/",
	}
	limit := cmd.Flags().IntP("limit", "n", 0, "maximum number of entries (0 is unlimited)")
	options := addReadFlags(cmd, false /* withRevision */)
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		prefix := strings.Join(args, "")
		level := api.TreeLevel{}
		for child, err := range c.KV().Tree(ctx, prefix, options()...) {
			if err != nil {
				return err
			}
			if level.More = *limit > 0 && len(level.Children) == *limit; level.More {
				a.NoteLimit(*limit)
				break
			}
			level.Children = append(level.Children, child)
		}

		levelJSON := form.LevelOf(prefix, &level)
		return a.Print(map[string]any{"prefix": prefix, "children": levelJSON.Children, "more": levelJSON.More}, func(t *output.Table) {
			t.Row("NAME", "KEYS", "BYTES", "MOD REVISION")
			for _, c := range level.Children {
				name := output.Printable(c.Name, 0)
				switch {
				case c.More:
					t.Row(name, fmt.Sprintf("%d+", c.Keys))
				case c.Folder:
					t.Row(name, c.Keys)
				default:
					t.Row(name, "", c.Size, c.ModRevision)
				}
			}
			if level.More {
				t.Row("...")
			}
		})
	})
	return cmd
}

// kvCopy returns "nekoq kv copy", or "nekoq kv move" if move is set.
func (a *app) kvCopy(move bool) *cobra.Command {
	verb, pastTense := "copy", "copied"
	if move {
		verb, pastTense = "move", "moved"
	}
	cmd := &cobra.Command{
		Use: verb + " FROM TO", Short: strings.ToUpper(verb[:1]) + verb[1:] + " a key or a folder of keys", Args: cobra.ExactArgs(2),
		Long: "If both names end with a slash, a whole folder is " + pastTense + "; otherwise neither may.\n" +
			"The operation is atomic and limited to 100,000 keys and 64 MiB. The new keys keep their leases\nand start a new history.",
		Example: fmt.Sprintf("  nekoq kv %s app/ old/app/ --dry-run\n  nekoq kv %s app/db app/db-2 --if-exists replace", verb, verb),
	}
	if move {
		cmd.Aliases = []string{"rename"}
	}

	req := client.KeyCopy{Move: move}
	cmd.Flags().StringVar((*string)(&req.IfExists), "if-exists", "refuse", "how to handle existing destination keys: refuse, skip or replace")
	cmd.Flags().Uint64Var(&req.IfUnchangedSince, "if-unchanged-since", 0,
		"fail if any of the keys changed after this revision, such as that of a dry run")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the number of affected keys and the first few, without changing them")

	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		req.From, req.To = []byte(args[0]), []byte(args[1])
		res, err := c.KV().Copy(ctx, req)
		if err != nil {
			return err
		}
		if req.DryRun && len(res.ExistingKeys) > 0 && (req.IfExists == "" || req.IfExists == "refuse") {
			return errs.New(errs.AlreadyExists,
				"to: %d keys already exist, starting with %q; choose another name, or skip or replace them with --if-exists",
				res.Existing, res.ExistingKeys[0])
		}
		if req.DryRun {
			return a.printDryRun(res, fmt.Sprintf("%s would be %s, %d already exist",
				output.Count(res.Copied, "key"), pastTense, res.Existing), res.Keys, res.Copied)
		}
		return a.Print(res, func(t *output.Table) {
			t.Row(fmt.Sprintf("%s %s at revision %d, %d already existed", output.Count(res.Copied, "key"), pastTense, res.Revision, res.Existing))
		})
	})
	return cmd
}

// printDryRun prints a summary and a sample of the keys that an operation would affect. total is the
// number of all such keys. With -o json, it prints resp instead.
func (a *app) printDryRun(resp any, summary string, sample []string, total uint64) error {
	return a.Print(resp, func(t *output.Table) {
		t.Row(summary)
		for _, name := range sample {
			t.Row("  " + output.Printable([]byte(name), 0))
		}
		if uint64(len(sample)) < total {
			t.Row("  ...")
		}
	})
}
