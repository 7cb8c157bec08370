package cluster

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
)

func (a *app) clusterRecover() *cobra.Command {
	var f serve.Flags
	var yes bool
	cmd := &cobra.Command{
		Use: "recover", Short: "Rebuild a cluster from one stopped node after losing the quorum", Args: cobra.NoArgs,
		Long: `Make a stopped node the first node of a new cluster, after the data of a majority of nodes is
permanently lost. Pass the node's own settings.

The command first shows the node's state and what may be lost: acknowledged writes that this node
never received. If several nodes survive, compare them, and confirm only on the one with the highest
log index. The others join with empty data directories. Never restart a former node with its old
data directory.

The command refuses a cluster that was handed over or replaced by its standby, and warns if the store
at backup.url cannot tell. A held cluster stays held.`,
		Example: `  nekoq cluster recover --config n1.toml
  nekoq cluster recover --config n1.toml --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.Offline = true
			loaded, err := f.EnterNode(a.State, cmd)
			if err != nil {
				return err
			}
			s, err := a.Inspect(loaded.Config, a.Stderr)
			if err != nil {
				return err
			}
			if s.Refusal != "" {
				return errs.New(errs.FailedPrecond, "%s", s.Refusal)
			}
			for _, warning := range s.Warnings {
				a.Notef("warning: %s", warning)
			}
			if !yes {
				a.warnOfDataLoss(s)
				if !a.Confirm("Type the node ID to continue: ", s.NodeID) {
					return errs.New(errs.FailedPrecond, "nothing was changed; --yes skips the confirmation")
				}
			}

			oldClusterID := trust.ClusterOf(loaded.Node.DataDir)
			revision, err := a.Recover(cmd.Context(), loaded.Config, a.Stderr)
			s.Revision = revision
			a.MoveLogin(oldClusterID, trust.ClusterOf(loaded.Node.DataDir))
			return a.PrintResponse(err, s, func(t *output.Table) {
				t.Row(fmt.Sprintf("%s is the first node of a new cluster; revisions resume at %d", s.NodeID, revision))
				t.Row("start it as usual, and join the other nodes with empty data directories")
				if oldClusterID != "" {
					t.Row("the cluster has a new CA: clients need its secrets/ca.pem")
				}
			})
		},
	}
	f.Add(a.State, cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "recover without asking for confirmation")
	return cmd
}

func (a *app) warnOfDataLoss(s *recovery.Survivor) {
	fmt.Fprintf(a.Stderr, `Node %s of cluster %s (nodes: %s) has the log up to index %d. Its last write was at %s.

Later writes that the other nodes acknowledged are permanently lost. Unacknowledged writes in this
node's log take effect. Revisions, fencing tokens and IDs resume far above the old ones.
Never restart the other nodes with their old data directories.

`, s.NodeID, s.ClusterID, strings.Join(s.Members, ", "), s.Index, output.UTC(s.Written))
}
