// Package search implements "nekoq search".
package search

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/console"
	"nekoq/services/console/api"
)

// Command returns "nekoq search".
func Command(state *invocation.State) *cobra.Command {
	var req console.SearchRequest
	cmd := &cobra.Command{
		Use: "search WORD...", Short: "Search keys, values, configuration and more", Args: cobra.MinimumNArgs(1),
		Long: `Search the names and contents of keys, configuration, areas, generators, nodes, settings and
documents for all of the words. The best matches come first.`,
		Example: `  nekoq search 8080
  nekoq search mail password --kind keys,config`,
		RunE: state.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.Words = strings.Join(args, " ")
			resp, err := client.Call(ctx, c, &api.Search, &req)
			return state.PrintResponse(err, resp, func(t *output.Table) { showResults(t, resp) })
		}),
	}

	cmd.Flags().StringVar(&req.Kinds, "kind", "", "comma-separated result kinds to include, such as keys,config")
	syntax.Alias(cmd.Flags(), "kind", "kinds")
	cmd.Flags().BoolVar(&req.Names, "names", false, "search names only, not contents")
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 0, "maximum number of results (default 20)")
	return cmd
}

func showResults(t *output.Table, resp *console.SearchResults) {
	if len(resp.Results) > 0 {
		t.Row("KIND", "NAME", "WHERE", "CONTENTS")
	}
	for _, result := range resp.Results {
		t.Row(result.Kind, result.Name, result.Where, result.Snippet)
	}
	switch {
	case resp.Partial:
		t.Row("there may be more results; searched " + cmp.Or(resp.LookedAt, "everything, showing the best matches"))
	case len(resp.Results) == 0:
		t.Row("no results")
	}
}
