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
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/backup/extract"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

func (a *app) backupExtract() *cobra.Command {
	var source sourceFlags
	var at momentFlags
	var prefix, queue, scratch string
	var allKeys, overwrite, dryRun bool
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
			if err := syntax.RejectEmpty(cmd.Flags(), "--all-keys brings back all keys", "keys"); err != nil {
				return err
			}
			if prefix == "" && !allKeys && !cmd.Flags().Changed("queue") {
				return errs.New(errs.InvalidArgument, "specify --keys, --all-keys or --queue")
			}

			a.SuppressPartialListWarning = true
			return a.WithLongTimeoutAndRetries(cmd, func(ctx context.Context, c *client.Client) error {
				return a.withStateAt(ctx, args[0], &source, &at, scratch, func(past *state.View, keys *seal.Keyring, moment time.Time) error {
					run := &extract.Run{Client: c, Past: past, Keyring: keys, Overwrite: overwrite}
					pass := func() error { return run.Keys(ctx, []byte(prefix)) }
					if cmd.Flags().Changed("queue") {
						pass = func() error { return run.Queue(ctx, queue) }
					}

					return a.planAndWrite(run, moment, pass, dryRun)
				})
			})
		},
	}

	source.register(cmd)
	at.register(cmd)
	cmd.Flags().StringVar(&prefix, "keys", "", "bring back the keys with this `PREFIX`; Consul's keys of another area start with .consul/dc/AREA/")
	cmd.Flags().BoolVar(&allKeys, "all-keys", false, "bring back all keys")
	cmd.Flags().StringVar(&queue, "queue", "", "bring back the queue with this `NAME`, or amq.vhost/HOST/NAME")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace newer keys, settings and webhooks, and refill consumer groups that have lost no message")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list what would be written")
	cmd.Flags().StringVar(&scratch, "scratch", "", "directory for temporary files, with room for the state")
	cmd.MarkFlagsOneRequired("keys", "all-keys", "queue")
	cmd.MarkFlagsMutuallyExclusive("keys", "all-keys", "queue")
	return cmd
}

// planAndWrite runs pass once to list what it would write, and then again to write it.
func (a *app) planAndWrite(run *extract.Run, moment time.Time, pass func() error, dryRun bool) error {
	totals, err := a.printPass("plan", run, moment, pass)
	if err != nil {
		return err
	}

	if !dryRun && totals.writes() > 0 {
		run.Write = true
		a.Notef("writing; to continue after an interruption or a full queue, select the same state with --before-revision %d", run.Past.Revision()+1)
		totals, err = a.printPass("result", run, moment, pass)
		if err != nil {
			return err
		}
	}

	if skipped := totals[extract.Skip]; skipped > 0 {
		return errs.New(errs.Conflict, "%s cannot be brought back; see the lines marked skip", output.Count(skipped, "item"))
	}
	return nil
}

// actionTotals counts the items of a pass by their action.
type actionTotals map[string]int

func (t actionTotals) writes() int { return t[extract.Create] + t[extract.Overwrite] }

// printPass prints the items of a pass as they come, and then their totals.
func (a *app) printPass(phase string, run *extract.Run, moment time.Time, pass func() error) (actionTotals, error) {
	printer := &passPrinter{
		app:          a,
		phase:        phase,
		isPlan:       !run.Write,
		totals:       actionTotals{extract.Create: 0, extract.Overwrite: 0, extract.Unchanged: 0, extract.Consumed: 0, extract.Skip: 0},
		lastProgress: time.Now(),
	}
	run.Report = printer.printItem
	run.Progress = printer.printProgress

	if err := pass(); err != nil {
		if run.Write {
			a.Notef("stopped after writing at least %d items", printer.totals.writes())
		} else {
			a.Notef("nothing was written")
		}
		return nil, err
	}

	printer.printTotals(moment, run.Past.Revision())
	return printer.totals, printer.err
}

const extractProgressInterval = 5 * time.Second

// passPrinter prints one pass of an extraction.
type passPrinter struct {
	app    *app
	phase  string
	isPlan bool

	totals       actionTotals
	done         int
	lastProgress time.Time
	err          error // the first failure to print, which does not interrupt the pass
}

// printItem counts an item. The plan lists all but the unchanged ones, and the result only those that were skipped.
func (p *passPrinter) printItem(item extract.Item) {
	p.totals[item.Action] += item.Count

	isInPlan := p.isPlan && item.Action != extract.Unchanged
	if !isInPlan && item.Action != extract.Skip {
		return
	}

	item.Name = output.Printable([]byte(item.Name), 0)
	text := fmt.Sprintf("%-9s  %-18s  %s  %s", item.Action, output.Count(item.Count, item.Kind), item.Name, item.Reason)
	p.printLine(strings.TrimSpace(text), map[string]any{"phase": p.phase, "item": item})
}

func (p *passPrinter) printProgress(items int) {
	p.done += items
	if time.Since(p.lastProgress) >= extractProgressInterval {
		p.app.Notef("%s: %d items so far", p.phase, p.done)
		p.lastProgress = time.Now()
	}
}

func (p *passPrinter) printTotals(moment time.Time, revision uint64) {
	t := p.totals
	counts := fmt.Sprintf("create %d, overwrite %d, unchanged %d, consumed %d, skip %d",
		t[extract.Create], t[extract.Overwrite], t[extract.Unchanged], t[extract.Consumed], t[extract.Skip])
	text := fmt.Sprintf("%s for %s (store revision %d): %s", p.phase, output.UTC(moment), revision, counts)
	p.printLine(text, map[string]any{"phase": p.phase, "moment": moment, "store_revision": revision, "totals": t})
}

// printLine prints fields with -o json, and otherwise text.
func (p *passPrinter) printLine(text string, fields map[string]any) {
	var err error
	if p.app.Output == "json" {
		err = p.app.PrintJSONLine(fields)
	} else {
		err = p.app.WriteUntrusted(p.app.Stdout, text+"\n")
	}
	p.err = cmp.Or(p.err, err)
}
