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
	"nekoq/services/errs"
)

const defaultLimit = 20

// Command returns "nekoq search".
func Command(state *invocation.State) *cobra.Command {
	var req console.SearchRequest
	var limit int
	cmd := &cobra.Command{
		Use: "search WORD...", Short: "Search keys, values, configuration and more", Args: cobra.MinimumNArgs(1),
		Long: `Search the names and contents of keys, configuration, areas, generators, nodes, settings and
documents for all of the words. The best matches of a one-second search come first. With --limit 0 or
above 100, the search is complete, and sorted by kind and name.`,
		Example: `  nekoq search 8080
  nekoq search mail password --kind keys,config`,
		RunE: state.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.Words = strings.Join(args, " ")
			resp, err := find(ctx, c, req, limit)
			return state.PrintResponse(err, resp, func(t *output.Table) { showResults(t, resp) })
		}),
	}

	cmd.Flags().StringVar(&req.Kinds, "kind", "", "comma-separated result kinds to include, such as keys,config")
	syntax.Alias(cmd.Flags(), "kind", "kinds")
	cmd.Flags().BoolVar(&req.Names, "names", false, "search names only, not contents")
	cmd.Flags().IntVarP(&limit, "limit", "n", defaultLimit, "maximum number of results (0 is unlimited)")
	return cmd
}

// find returns up to limit results. A limit of 0 is unlimited.
func find(ctx context.Context, c *client.Client, req console.SearchRequest, limit int) (*console.SearchResults, error) {
	if limit < 0 {
		return nil, errs.Invalid("--limit", limit, "0 (all) or more")
	}
	if limit > 0 && limit <= console.MaxRankedResults {
		req.Limit = limit
		return client.Call(ctx, c, &api.Search, &req)
	}

	req.All = true
	all := &console.SearchResults{Results: []console.Found{}}
	for {
		page, err := client.Call(ctx, c, &api.Search, &req)
		if err != nil {
			return nil, err
		}

		all.Results = append(all.Results, page.Results...)
		if limit > 0 && len(all.Results) > limit {
			all.Results, all.Partial = all.Results[:limit], true
			return all, nil
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return all, nil
		}
	}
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
		t.Row("there may be more results; searched " + cmp.Or(resp.LookedAt, "everything"))
		t.Row("--limit 0 lists all")
	case len(resp.Results) == 0:
		t.Row("no results")
	}
}
