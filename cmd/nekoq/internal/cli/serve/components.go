package serve

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/peer/api"
)

// ComponentsCommand returns "nekoq components".
func ComponentsCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	return &cobra.Command{
		Use: "components [ID]", Short: "Show a node's components with their states and dependencies", Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: a.Complete(invocation.NodeNames),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := client.Call(ctx, c, &api.GetServices, &api.NodeRequest{OnNode: syntax.OptionalNode(args)})
			return a.PrintResponse(err, resp, func(t *output.Table) {
				t.Row("NAME", "STATE", "SINCE", "NEEDS", "NOTE")
				for _, c := range resp.Services {
					note := cmp.Or(c.OffReason, c.Error)
					t.Row(c.Name, c.State, output.UTC(c.Since), strings.Join(c.Needs, ","), note)
				}

				if !resp.Ready {
					t.Row("not ready: " + resp.Reason)
				}
			})
		}),
	}
}
