package cluster

import (
	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// siteNotes explains the modes of a cluster that is not active.
var siteNotes = map[string]string{
	"held":         "site held: a restored copy, which runs no jobs, webhooks, pipelines, rollouts, alerts or uploads until `nekoq cluster resume`",
	"handing_over": "site handing over: clients are rejected; finish with `nekoq cluster handover`, or add --undo",
	"handed_over":  "site handed over: clients are rejected; promote the standby, or run `nekoq cluster handover --undo`",
	"replaced":     "site replaced: clients are rejected, because the standby was promoted",
}

func (a *app) clusterResume() *cobra.Command {
	return &cobra.Command{
		Use: "resume", Short: "Let a restored cluster act on other systems", Args: cobra.NoArgs,
		Long: `Start the jobs, webhooks, pipelines, rollouts, alerts and uploads of a restored cluster that is held.
Stop the original cluster first, or both do this work. Jobs skip the times that were due meanwhile.`,
		RunE: invocation.RunCall(a.State, &api.Resume, &operation.Empty{}, func(t *output.Table, resp *api.Resumed) {
			if resp.WasHeld {
				t.Row("resumed: jobs, webhooks, pipelines, rollouts, alerts and uploads now run")
			} else {
				t.Row("the cluster is not held; nothing was changed")
			}
		}),
	}
}
