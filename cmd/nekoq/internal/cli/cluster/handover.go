package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/backup/api"
)

func (a *app) clusterHandover() *cobra.Command {
	var req api.HandoverRequest
	cmd := &cobra.Command{
		Use: "handover", Short: "Stop serving and upload everything, so that a standby can take over", Args: cobra.NoArgs,
		Long: `Prepare a planned move to another site. The cluster stops serving, also after a restart, and uploads
its last writes and its streams to backup.url. Then run "nekoq standby promote" at the new site.
Until then, --undo makes this cluster serve again. If the command is interrupted, run it again.`,
		RunE: a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, _ []string) error {
			status, err := client.Call(ctx, c, &api.Handover, &req)
			if ctx.Err() != nil {
				a.Notef("the cluster may have stopped serving; repeat or undo the handover")
			}
			return a.PrintResponse(err, status, func(t *output.Table) {
				if req.Undo {
					t.Row("cluster " + status.ClusterID + " serves again")
					return
				}
				t.Row("cluster " + status.ClusterID + " is handed over: it serves no clients, and the backup has all its writes")
				t.Row("ephemeral instances, such as the services of Consul's agent API, must register at the new site")
				t.Row("run `nekoq standby promote` at the new site, or `nekoq cluster handover --undo` here")
			})
		}),
	}
	cmd.Flags().BoolVar(&req.Undo, "undo", false, "serve again, unless the standby was promoted")
	cmd.Flags().BoolVar(&req.Force, "force", false, "with --undo: serve again although the store cannot be reached")
	return cmd
}
