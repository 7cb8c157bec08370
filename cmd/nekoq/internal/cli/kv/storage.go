package kv

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/operation"
	keys "nekoq/warehouse/api"
)

func (a *app) kvQuota() *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota", Short: "Manage quotas on key prefixes", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: "  nekoq kv quota set tenant-a/ --bytes 104857600 --keys 10000\n  nekoq kv quota set tenant-a/ --write-rate 500\n  nekoq kv quota list",
	}

	list := &cobra.Command{Use: "list", Short: "List quotas and their usage", Args: cobra.NoArgs}
	list.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		quotas, err := c.KV().Quotas(ctx)
		return a.PrintResponse(err, map[string]any{"quotas": quotas}, func(t *output.Table) {
			t.Row("PREFIX", "KEYS", "BYTES", "HISTORY", "WATCHES", "WRITES/S")
			usage := func(used, limit uint64) string {
				return fmt.Sprintf("%d/%s", used, output.OrDash(output.NonZero(limit)))
			}
			for _, q := range quotas {
				t.Row(output.Printable([]byte(q.Prefix), output.MaxValueWidth), usage(q.Keys, q.MaxKeys),
					usage(q.Bytes, q.MaxBytes), q.HistoryBytes, usage(q.Watches, q.MaxWatches), output.NonZero(q.WriteRate))
			}
		})
	})

	cmd.AddCommand(list, a.quotaSet())
	return cmd
}

func (a *app) quotaSet() *cobra.Command {
	var given client.KeyQuota
	cmd := &cobra.Command{
		Use: "set PREFIX", Short: "Set the given limits of a prefix, or remove its quota if no limit is given", Args: cobra.ExactArgs(1),
		Long: "Set the given limits of a prefix, and keep its others. 0 removes a limit. Without any limit, remove the quota.",
	}
	f := cmd.Flags()
	f.Uint64Var(&given.MaxBytes, "bytes", 0, "maximum bytes of keys and values")
	f.Uint64Var(&given.MaxKeys, "keys", 0, "maximum number of keys")
	f.Uint64Var(&given.MaxWatches, "watches", 0, "maximum open watches per node")
	f.Uint64Var(&given.WriteRate, "write-rate", 0, "maximum puts per second")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		q := given
		q.Prefix = args[0]
		err := a.setQuota(ctx, c, f, &q)
		return a.PrintResponse(err, q, func(t *output.Table) {
			if q.MaxBytes+q.MaxKeys+q.MaxWatches+q.WriteRate == 0 {
				t.Row("prefix " + output.Printable([]byte(q.Prefix), 0) + " has no quota")
				return
			}
			t.Row("quota set for prefix " + output.Printable([]byte(q.Prefix), 0))
		})
	})
	return cmd
}

// setQuota adds to q the stored limits whose flags were not given, and writes it. Without any flag it removes the quota.
func (a *app) setQuota(ctx context.Context, c *client.Client, f *pflag.FlagSet, q *client.KeyQuota) error {
	if !syntax.AnyChanged(f, "bytes", "keys", "watches", "write-rate") {
		return c.KV().SetQuota(ctx, *q)
	}

	stored, err := invocation.FindStored(ctx, a.State, c, &keys.ListQuotas, &operation.Empty{},
		func(l *keys.QuotaList) []keys.QuotaUse { return l.Quotas },
		func(use keys.QuotaUse) bool { return use.Prefix == q.Prefix })
	if err != nil {
		return err
	}
	old := stored.Value
	syntax.Keep(f, "bytes", &q.MaxBytes, old.MaxBytes)
	syntax.Keep(f, "keys", &q.MaxKeys, old.MaxKeys)
	syntax.Keep(f, "watches", &q.MaxWatches, old.MaxWatches)
	syntax.Keep(f, "write-rate", &q.WriteRate, old.WriteRate)

	req := *q
	req.New = !stored.Found
	if stored.Found {
		req.IfLimits = &[]uint64{old.MaxBytes, old.MaxKeys, old.MaxWatches, old.WriteRate}
	}
	return stored.WriteError(c.KV().SetQuota(ctx, req), "the quota of", q.Prefix)
}

func (a *app) kvSpace() *cobra.Command {
	var limit uint64
	cmd := &cobra.Command{
		Use: "space", Aliases: []string{"alarms"}, Short: "Show storage usage and alarms, or set the storage limit", Args: cobra.NoArgs,
		Long: `Show the storage limit, its usage, the state file of the connected node, and the alarms: space_80
and space_95 at 80% and 95% of the limit, and no_space while puts are rejected. Alarms clear
automatically when space is freed.`,
		Example: "  nekoq kv space\n  nekoq kv space --set-limit 17179869184",
	}
	cmd.Flags().Uint64Var(&limit, "set-limit", 0, "set the storage limit of the store in bytes (0 restores the default of 8 GiB)")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		if cmd.Flags().Changed("set-limit") {
			if err := c.KV().SetStoreLimit(ctx, limit); err != nil {
				return err
			}
		}
		return a.printSpace(c.KV().Space(ctx))
	})
	return cmd
}

func (a *app) printSpace(sp client.KeySpace, err error) error {
	return a.PrintResponse(err, sp, func(t *output.Table) {
		t.Row("used", fmt.Sprintf("%d of %d bytes", sp.Used, sp.Limit))
		t.Row("file", fmt.Sprintf("%d bytes, %d in use", sp.File, sp.InUse))
		t.Row("alarms", strings.Join(sp.Alarms, " "))
	})
}

func (a *app) kvDefrag() *cobra.Command {
	cmd := &cobra.Command{
		Use: "defrag", Short: "Defragment a node's state file", Args: cobra.NoArgs,
		Long: `Defragment the state file of the connected node, returning free space to the file system. The node
keeps serving. Select the node with --endpoints.`,
		Example: "  nekoq kv defrag --endpoints 127.0.0.1:9313",
	}
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		return a.printSpace(c.KV().Defragment(ctx))
	})
	return cmd
}

func (a *app) kvStatus() *cobra.Command {
	var options func() []client.KVOption
	cmd := &cobra.Command{
		Use: "status", Short: "Show the size and revisions of the store", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.KV().Status(ctx, options()...)
			out := map[string]any{
				"revision": s.Revision, "store_revision": s.StoreRevision, "compact_revision": s.CompactRevision,
				"keys": s.Keys, "bytes": s.Bytes,
			}

			return a.PrintResponse(err, out, func(t *output.Table) {
				t.Row("keys", s.Keys)
				t.Row("bytes", s.Bytes)
				t.Row("revision", s.Revision)
				t.Row("compact revision", s.CompactRevision)
				t.Row("store revision", s.StoreRevision)
				if s.Stale != nil {
					t.Row("stale", describeLag(s.Stale))
				}
			})
		}),
	}

	options = addReadFlags(cmd, false /* withRevision */)
	return cmd
}
