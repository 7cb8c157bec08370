package backup

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/extract"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

func (a *app) backupExtract() *cobra.Command {
	var source sourceFlags
	var at momentFlags
	var prefix, queue, scratch string
	var overwrite, dryRun bool
	cmd := &cobra.Command{
		Use: "extract URL", Short: "Bring keys or a queue back from a backup into the running cluster", Args: cobra.ExactArgs(1),
		Long: `Bring back the keys with a prefix, or a queue with its consumer groups, bindings, webhooks and
messages, as they were at a moment, by default the newest. The command lists what it will write, and
then writes it with your permissions. It names what it skips, and then exits with 4. You can run it
again for the same moment, which repeats no message.

With -o json, each item and each summary is one line.`,
		Example: `  nekoq backup extract file:///mnt/backups --key cluster.key --at 2026-03-02T09:14:00Z --keys app/ --dry-run
  nekoq backup extract file:///mnt/backups --key cluster.key --before-revision 81234 --queue orders`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.SuppressPartialListWarning = true
			return a.WithLongTimeoutAndRetries(cmd, func(ctx context.Context, c *client.Client) error {
				return a.withStateAt(ctx, args[0], &source, &at, scratch, func(past *state.View, keys *seal.Keyring, moment time.Time) error {
					run := &extract.Run{Client: c, Past: past, Keyring: keys, Overwrite: overwrite}
					pass := func() error { return run.Keys(ctx, []byte(prefix)) }
					if cmd.Flags().Changed("queue") {
						pass = func() error { return run.Queue(ctx, queue) }
					}

					totals, err := a.printPass("plan", run, moment, pass)
					if err == nil && !dryRun && totals[extract.Create]+totals[extract.Overwrite] > 0 {
						run.Write = true
						a.Notef("writing; to continue after an interruption or a full queue, select the same state with --before-revision %d", past.Revision()+1)
						totals, err = a.printPass("result", run, moment, pass)
					}
					if err == nil && totals[extract.Skip] > 0 {
						return errs.New(errs.Conflict, "%s cannot be brought back; see the lines marked skip", output.Count(totals[extract.Skip], "item"))
					}
					return err
				})
			})
		},
	}

	source.register(cmd)
	at.register(cmd)
	cmd.Flags().StringVar(&prefix, "keys", "", "bring back the keys with this `PREFIX`; Consul's keys of another area start with .consul/dc/AREA/")
	cmd.Flags().StringVar(&queue, "queue", "", "bring back the queue with this `NAME`, or amq.vhost/HOST/NAME")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace newer keys, settings and webhooks, and refill consumer groups that have lost no message")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list what would be written")
	cmd.Flags().StringVar(&scratch, "scratch", "", "directory for temporary files, with room for the state")
	cmd.MarkFlagsOneRequired("keys", "queue")
	cmd.MarkFlagsMutuallyExclusive("keys", "queue")
	return cmd
}

// printPass prints the items of a pass as they come, and then their totals by action. The result lists only skips.
func (a *app) printPass(phase string, run *extract.Run, moment time.Time, pass func() error) (totals map[string]int, err error) {
	printLine := func(text string, fields map[string]any) {
		if a.Output == "json" {
			err = cmp.Or(err, a.PrintJSONLine(fields))
		} else {
			err = cmp.Or(err, a.WriteUntrusted(a.Stdout, text+"\n"))
		}
	}

	totals = map[string]int{extract.Create: 0, extract.Overwrite: 0, extract.Unchanged: 0, extract.Consumed: 0, extract.Skip: 0}
	run.Report = func(item extract.Item) {
		totals[item.Action] += item.Count
		if item.Action == extract.Skip || (!run.Write && item.Action != extract.Unchanged) {
			item.Name = output.Printable([]byte(item.Name), 0)
			text := fmt.Sprintf("%-9s  %-18s  %s  %s", item.Action, output.Count(item.Count, item.Kind), item.Name, item.Reason)
			printLine(strings.TrimSpace(text), map[string]any{"phase": phase, "item": item})
		}
	}
	done := 0
	shown := time.Now()
	run.Progress = func(n int) {
		done += n
		if time.Since(shown) >= 5*time.Second {
			a.Notef("%s: %d items so far", phase, done)
			shown = time.Now()
		}
	}

	if err := pass(); err != nil {
		if run.Write {
			a.Notef("stopped after writing at least %d items", totals[extract.Create]+totals[extract.Overwrite])
		} else {
			a.Notef("nothing was written")
		}
		return nil, err
	}
	printLine(fmt.Sprintf("%s for %s (store revision %d): create %d, overwrite %d, unchanged %d, consumed %d, skip %d", phase, output.UTC(moment),
		run.Past.Revision(), totals[extract.Create], totals[extract.Overwrite], totals[extract.Unchanged], totals[extract.Consumed], totals[extract.Skip]),
		map[string]any{"phase": phase, "moment": moment, "store_revision": run.Past.Revision(), "totals": totals})
	return totals, err
}
