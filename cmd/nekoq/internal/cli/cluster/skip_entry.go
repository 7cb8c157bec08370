package cluster

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
)

func (a *app) clusterSkipEntry() *cobra.Command {
	var f serve.Flags
	var yes bool
	cmd := &cobra.Command{
		Use: "skip-entry INDEX", Short: "Skip a log entry that no node can apply", Args: cobra.ExactArgs(1),
		Long: `Skip a Raft log entry that stops every node at every start. The log of a node names the index.

Stop all nodes, run this command on each with that node's settings, and start them again. The entry is saved to a file
in the data directory, none of its commands takes effect, and the audit log records the skip.

Do not skip an entry that any node has applied: the states of the nodes would differ.`,
		Example: `  nekoq cluster skip-entry 1042 --config n1.toml
  nekoq cluster skip-entry 1042 --config n1.toml --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			index, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || index == 0 {
				return errs.Invalid("INDEX", args[0], "the index of a log entry, from 1")
			}
			loaded, err := f.EnterNode(a.State, cmd)
			if err != nil {
				return err
			}

			e, err := a.SkipEntry(loaded.Config, a.Stderr, index, func(e *recovery.LogEntry) bool { return yes || a.confirmSkip(e) })
			if err == nil && !e.Skipped {
				err = errs.New(errs.FailedPrecond, "nothing was changed; --yes skips the entry without asking")
			}
			return a.PrintResponse(err, e, func(t *output.Table) {
				t.Row(fmt.Sprintf("%s skips log entry %d (SHA-256 %s)", e.NodeID, e.Index, e.SHA256))
				t.Row("the entry is saved in " + e.File)
				t.Row("run the same command on every other node, then start them all")
			})
		},
	}
	f.Add(a.State, cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the entry without asking for confirmation")
	return cmd
}

func (a *app) confirmSkip(e *recovery.LogEntry) bool {
	fmt.Fprintf(a.Stderr, "Log entry %d (term %d, %d bytes) of node %s has these commands, which will not take effect:\n",
		e.Index, e.Term, e.Bytes, e.NodeID)
	for _, line := range e.Commands {
		fmt.Fprintln(a.Stderr, "  "+line)
	}
	return a.Confirm("Type the index to skip it: ", strconv.FormatUint(e.Index, 10))
}
