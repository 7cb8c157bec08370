package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/console"
	"nekoq/services/console/api"
)

func (a *app) search() *cobra.Command {
	var r console.SearchRequest
	cmd := &cobra.Command{
		Use: "search WORD...", Short: "Find keys, values, configuration and more by words", Args: cobra.MinimumNArgs(1),
		Long: "Find what has all the words, in its name or in its contents, the best first: keys, values, configuration, areas, generators, members, settings and documents.",
		Example: `  nekoq search 8080
  nekoq search mail password --kinds keys,config`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Words = strings.Join(args, " ")
			return a.online(cmd, func(ctx context.Context, c *client.Client) error {
				found, err := client.Call(ctx, c, &api.Search, &r)
				if err != nil {
					return err
				}
				return a.emit(found, func(t *table) { searchTable(t, found) })
			})
		},
	}

	cmd.Flags().StringVar(&r.Kinds, "kinds", "", "only these kinds, parted by commas")
	cmd.Flags().BoolVar(&r.Names, "names", false, "look at names alone, not into contents")
	cmd.Flags().IntVar(&r.Limit, "limit", 0, "most results; 20 for 0")
	return cmd
}

func searchTable(t *table, found *console.SearchResults) {
	if len(found.Results) > 0 {
		t.row("KIND", "NAME", "WHERE", "CONTENTS")
	}
	for _, f := range found.Results {
		t.row(f.Kind, f.Name, f.Where, f.Snippet)
	}
	switch {
	case found.Partial:
		t.row("there may be more; looked at " + cmp.Or(found.LookedAt, "all, and shown are the best"))
	case len(found.Results) == 0:
		t.row("nothing was found")
	}
}
