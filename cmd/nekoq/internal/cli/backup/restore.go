package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
)

// RestoreCommand returns "nekoq restore".
func RestoreCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var dir string
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore a backup into an empty data directory", Args: cobra.ExactArgs(1),
		Long: `Restore a backup into an empty data directory, without a server. "nekoq serve --data-dir DIR" then
runs it as LocalSwitch or as the first node of a new cluster. The cluster ID is new, so nodes of the
old cluster cannot connect.

Revisions, fencing tokens and IDs resume far above those in the backup, because later ones may have
been issued. Leases restart with their full TTL, unacknowledged messages are redelivered, and job
runs missed since the backup are skipped.`,
		Example: `  nekoq restore monday.nqb --data-dir nekoq-data
  ssh store 'cat monday.nqb' | nekoq restore - --data-dir nekoq-data`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			in := a.Stdin
			if args[0] != "-" {
				file, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer func() { _ = file.Close() }()
				in = file
			}
			restored, err := a.Restore(cmd.Context(), in, dir, a.Stderr, a.progressPrinter("restored"))
			return a.PrintResponse(err, restored, func(t *output.Table) {
				t.Row(fmt.Sprintf("restored into %s: the backup taken at %s, with %s; revisions resume at %d",
					dir, restored.Manifest.Taken.UTC().Format(time.RFC3339), output.Count(len(restored.Streams), "stream"), restored.Revision))
				printOmissions(t, &restored.Manifest)
				if len(restored.Manifest.ClusterKeys) > 0 {
					t.Row("the secrets need cluster key " + strings.Join(restored.Manifest.ClusterKeys, ", ") + " in " + filepath.Join(dir,
						"secrets", "cluster.key") + "; copy it there now, before another command generates a new key")
				}
				t.Row("start the server with: nekoq serve --data-dir " + dir)
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "empty data directory to restore into")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagRequired("data-dir")
	return cmd
}
