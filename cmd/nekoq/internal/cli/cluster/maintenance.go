package cluster

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	"nekoq/services/maintenance/api"
)

func (a *app) clusterMaintenance() *cobra.Command {
	req := api.SetRequest{}
	cmd := &cobra.Command{
		Use: "maintenance on|off ID", Short: "Turn maintenance mode on or off for a node", Args: cobra.ExactArgs(2),
		Long: `Turn maintenance mode on or off for a node. In maintenance, a node redirects new work to another
node, finishes running work, transfers leadership and leaves discovery. It still replicates and
votes, so it counts towards the quorum. The mode persists across restarts.`,
		Example: `  nekoq cluster maintenance on n2 --reason "new disk"
  nekoq cluster maintenance off n2`,
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return []string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp
			}
			return a.Complete(invocation.NodeNames)(cmd, nil, prefix)
		},
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if !slices.Contains([]string{"on", "off"}, args[0]) {
				return errs.Invalid("maintenance", args[0], "on or off, followed by the node ID")
			}

			req.On, req.ID = args[0] == "on", args[1]
			_, err := client.Call(ctx, c, &api.Set, &req)
			return a.PrintResponse(err, req, func(t *output.Table) {
				if req.On {
					t.Row(req.ID + " is in maintenance and accepts no new work")
				} else {
					t.Row(req.ID + " accepts work again")
				}
			})
		}),
	}

	cmd.Flags().StringVar(&req.Reason, "reason", "", "reason for the maintenance, shown to other operators")
	cmd.Flags().BoolVar(&req.Force, "force", false, "proceed even if no serving node would remain, or a stream needs this node")
	return cmd
}
