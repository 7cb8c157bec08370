package kv

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

// eventJSON is one line of the JSON output of "nekoq kv watch" and "nekoq kv folder".
type eventJSON struct {
	Type         string          `json:"type"`
	KV           form.KeyVersion `json:"kv"`
	PrevRevision uint64          `json:"prev_revision,omitempty"`
	Prev         *form.Key       `json:"prev,omitempty"`
}

func (a *app) kvWatch() *cobra.Command {
	cmd := &cobra.Command{
		Use: "watch KEY", Short: "Watch a key or a prefix for changes", Args: cobra.MaximumNArgs(1),
		Long: `Print the changes to a key or a prefix, one per line, until interrupted. To resume without a gap,
pass the last printed revision minus 1 to --after: the changes of a transaction share a revision,
and a watch may stop between them.`,
	}
	prefix := cmd.Flags().Bool("prefix", false, "treat KEY as a prefix")
	after := cmd.Flags().Uint64("after", 0, "start with the changes after this key revision")
	prev := cmd.Flags().Bool("prev", false, "include the previous version with each change")
	count := cmd.Flags().IntP("count", "n", 0, "exit after this many changes (0 is unlimited)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !*prefix {
			return errs.New(errs.InvalidArgument, "specify a KEY, or --prefix to watch all keys")
		}
		var opts []client.KVOption
		if cmd.Flags().Changed("after") {
			opts = append(opts, client.AfterRevision(*after))
		}
		if *prev {
			opts = append(opts, client.WithPrev())
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			watch := c.KV().WatchKey
			if *prefix {
				watch = c.KV().Watch
			}
			w, err := watch(ctx, strings.Join(args, ""), opts...)
			switch {
			case ctx.Err() != nil:
				return nil // interrupted
			case err != nil:
				return err
			}
			defer w.Close()
			return invocation.PrintEvents(ctx, w.Next, *count, a.printEvent)
		})
	}
	return cmd
}

func (a *app) printEvent(e keys.Event) error {
	kind := "put"
	if e.Kind == keys.EventDelete {
		kind = "delete"
	}
	if a.Output == "json" {
		return a.PrintJSONLine(eventJSON{
			Type:         kind,
			KV:           form.VersionOf(&e.KV, true /* withValue */),
			PrevRevision: e.PrevRevision,
			Prev:         form.KeyOf(e.Prev),
		})
	}
	text := fmt.Sprintf("%d %s %s", e.KV.ModRevision, kind, output.Printable(e.KV.Key, 0))
	if kind == "put" {
		text += " " + output.Printable(e.KV.Value, 0)
	}
	if e.Prev != nil {
		text += " (was " + output.Printable(e.Prev.Value, 0) + ")"
	}
	_, err := fmt.Fprintln(a.Stdout, text)
	return err
}

func (a *app) kvFolder() *cobra.Command {
	var count int
	cmd := &cobra.Command{
		Use: "folder PATH/", Short: "List the keys in a folder, then watch it for changes", Args: cobra.ExactArgs(1),
		Long: `Print the keys below PATH/ as "existing", then each creation, modification and deletion, until
interrupted. No event is lost or repeated, even on failover.`,
		Example: "  nekoq kv folder app/",
	}
	cmd.Flags().IntVarP(&count, "count", "n", 0, "exit after this many lines (0 is unlimited)")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		w, err := c.KV().WatchFolder(ctx, args[0])
		if err != nil {
			return err
		}
		defer w.Close()

		return invocation.PrintEvents(ctx, w.Next, count, a.printFolderEvent)
	})
	return cmd
}

func (a *app) printFolderEvent(e client.FolderEvent) error {
	deleted := e.Kind == client.FolderDeleted
	if a.Output == "json" {
		return a.PrintJSONLine(eventJSON{Type: string(e.Kind), KV: form.VersionOf(&e.KV, !deleted)})
	}
	text := fmt.Sprintf("%d %s %s", e.KV.ModRevision, e.Kind, output.Printable(e.KV.Key, 0))
	if !deleted {
		text += " " + output.Printable(e.KV.Value, 0)
	}
	_, err := fmt.Fprintln(a.Stdout, text)
	return err
}
