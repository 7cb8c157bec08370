package kv

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/extract"
	"nekoq/internal/backup/keyfile"
	"nekoq/services/errs"
)

func (a *app) kvImport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "import FILE|-", Short: "Write the keys of an exported file", Args: cobra.ExactArgs(1),
		Long: `Write the keys of a file of up to 64 MiB from "nekoq kv export", the portal or "consul kv export".
Nothing is written if a key is invalid, is not permitted, or exists with another value.
The keys are written in batches; after an interruption or a full quota, run the command again.`,
		Example: "  nekoq kv import app.json --dry-run\n  consul kv export app/ | nekoq kv import - --overwrite",
	}
	run := &extract.Run{Validate: true, Progress: func(int) {}}
	cmd.Flags().BoolVar(&run.Overwrite, "overwrite", false, "replace keys that have another value or a lease")
	cmd.Flags().BoolVar(&run.Keep, "skip-existing", false, "leave existing keys unchanged")
	cmd.MarkFlagsMutuallyExclusive("overwrite", "skip-existing")
	withLeased := cmd.Flags().Bool("include-leased", false, "also write keys that had a lease or TTL, as permanent keys")
	dryRun := cmd.Flags().Bool("dry-run", false, "check and count the keys without writing them")

	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		file, err := a.ReadFileUpTo("", args[0], keyfile.MaxBytes)
		if err != nil {
			return err
		}
		all, err := keyfile.Parse(file)
		if err != nil {
			return invocation.FileError("", args[0], err)
		}
		wanted := slices.DeleteFunc(all, func(k keyfile.Key) bool { return k.Leased && !*withLeased })
		if n := len(all) - len(wanted); n > 0 {
			a.Notef("omitting %s that had a lease; --include-leased writes such keys as permanent ones", output.Count(n, "key"))
		}

		a.SuppressPartialListWarning = true
		run.Client = c
		summary := "would create %s, overwrite %d and leave %d unchanged"
		totals, err := a.importPass(ctx, run, wanted)
		if err == nil && !*dryRun {
			run.Write = true
			summary = "created %s, overwrote %d and left %d unchanged"
			totals, err = a.importPass(ctx, run, wanted)
		}
		return a.PrintResponse(err, totals, func(t *output.Table) {
			t.Row(fmt.Sprintf(summary, output.Count(totals[extract.Create], "key"), totals[extract.Overwrite], totals[extract.Unchanged]))
		})
	})
	return cmd
}

// importPass plans or writes the keys, and counts them by action. It names the first keys that are rejected.
func (a *app) importPass(ctx context.Context, run *extract.Run, all []keyfile.Key) (map[string]int, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	totals := map[string]int{extract.Create: 0, extract.Overwrite: 0, extract.Unchanged: 0}
	run.Report = func(item extract.Item) {
		totals[item.Action]++
		if totals[extract.Skip] > errs.MaxFindings {
			stop()
		} else if item.Action == extract.Skip {
			a.Notef("key %.200q: %s", item.Name, item.Reason)
		}
	}

	err := run.Import(ctx, all)
	if n := totals[extract.Skip]; n > 0 {
		err = errs.New(errs.Conflict, "at least %s cannot be imported", output.Count(n, "key"))
	}
	if err != nil && run.Write {
		a.Notef("stopped after writing at least %s; run the command again for the rest", output.Count(totals[extract.Create]+totals[extract.Overwrite], "key"))
	} else if err != nil {
		a.Notef("nothing was written")
	}
	return totals, err
}
