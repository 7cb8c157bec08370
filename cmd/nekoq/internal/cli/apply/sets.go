package apply

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/manifest/api"
	"nekoq/services/errs"
)

// SetsCommand returns "nekoq sets".
func SetsCommand(s *invocation.State) *cobra.Command {
	cmd := &cobra.Command{
		Use: "sets", Short: "List and forget the sets of manifests", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `A set is the name under which the cluster remembers what "nekoq apply" has applied. Pruning a set deletes
the items that it no longer lists, unless another set lists them.`,
		Example: "  nekoq sets list\n  nekoq sets list shop\n  nekoq sets forget old-export",
	}
	cmd.AddCommand(listSetsCommand(s), forgetSetCommand(s))
	s.CompleteSubcommands(cmd, setNames)
	return cmd
}

func setNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	list, err := client.Call(ctx, c, &api.ListSets, &api.ListManifestSetsRequest{})
	if err != nil {
		return nil
	}
	for _, set := range list.Sets {
		if strings.HasPrefix(set.Name, prefix) {
			names = append(names, set.Name)
		}
	}
	return names
}

func listSetsCommand(s *invocation.State) *cobra.Command {
	return &cobra.Command{
		Use: "list [SET]", Short: "List the sets with their items, last user and time", Args: cobra.MaximumNArgs(1),
		Long: `List the sets with the items that you may read. An item is "dropped" if the set has pruned it but it stayed
for another set, and "missing" if it was deleted in another way.`,
		RunE: s.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			req := &api.ListManifestSetsRequest{}
			if len(args) > 0 {
				req.Set = args[0]
			}
			list, err := client.Call(ctx, c, &api.ListSets, req)
			if err != nil {
				return err
			}
			if req.Set != "" && len(list.Sets) == 0 {
				return errs.New(errs.NotFound, `set %q not found, or you may read none of its items; "nekoq sets list" shows the sets`, req.Set)
			}
			return s.Print(list, func(t *output.Table) { printSets(t, list.Sets) })
		}),
	}
}

func printSets(t *output.Table, sets []api.ManifestSet) {
	t.Row("SET", "USER", "APPLIED", "ITEM")
	for _, set := range sets {
		for _, item := range set.Items {
			name := item.ID()
			if item.State != api.Listed {
				name += " (" + item.State + ")"
			}
			t.Row(set.Name, output.OrDash(set.User), output.OrDash(output.Time(set.Applied)), name)
		}
	}
}

func forgetSetCommand(s *invocation.State) *cobra.Command {
	return &cobra.Command{
		Use: "forget SET", Short: "Forget a set, and keep its items", Args: cobra.ExactArgs(1),
		Long: `Forget a set. Its items stay, but the set no longer prunes them, nor keeps them when another set does.
Applying its files again brings it back. You need the permission to delete each of its items.`,
		RunE: s.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			set, err := client.Call(ctx, c, &api.ForgetSet, &api.ForgetManifestSetRequest{Set: args[0]})
			return s.PrintResponse(err, set, func(t *output.Table) {
				t.Row(fmt.Sprintf("forgot set %q, which had %s; nothing was deleted", set.Name, output.Count(len(set.Items), "item")))
			})
		}),
	}
}
