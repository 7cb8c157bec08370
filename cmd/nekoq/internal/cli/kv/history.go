package kv

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

// addPrefixFlag adds --prefix, and returns a function that converts the KEY argument to a single key or a
// prefix accordingly.
func addPrefixFlag(cmd *cobra.Command) func(arg string) client.KeySpan {
	prefix := cmd.Flags().Bool("prefix", false, "treat KEY as a prefix")
	return func(arg string) client.KeySpan {
		if *prefix {
			return client.SpanPrefix(arg)
		}
		return client.SpanOf(arg)
	}
}

func (a *app) kvDiff() *cobra.Command {
	var from, to uint64
	var limit int
	cmd := &cobra.Command{
		Use: "diff KEY", Short: "Compare keys between two revisions", Args: cobra.ExactArgs(1),
		Example: "  nekoq kv diff --prefix app/ --from 120\n  nekoq kv diff app/db --from 120 --to 130",
	}

	span := addPrefixFlag(cmd)
	cmd.Flags().Uint64Var(&from, "from", 0, "old revision")
	cmd.Flags().Uint64Var(&to, "to", 0, "new revision (default: the latest)")
	cmd.Flags().IntVarP(&limit, "limit", "n", 0, "maximum number of keys (0 is unlimited)")
	_ = cmd.MarkFlagRequired("from") // the flag exists

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		res, err := a.readDiff(ctx, c.KV(), span(args[0]), from, to, limit)
		return a.PrintResponse(err, form.DifferencesOf(&res), func(t *output.Table) {
			t.Row("KEY", "FROM", "TO")
			for _, d := range res.Differences {
				t.Row(output.Printable(d.Key, output.MaxValueWidth), valueOrDash(d.From), valueOrDash(d.To))
			}
			if res.More {
				t.Row("...", "", "")
			}
		})
	})
	return cmd
}

// readDiff returns up to limit differences. A limit of 0 is unlimited.
func (a *app) readDiff(ctx context.Context, kv *client.KV, span client.KeySpan, from, to uint64, limit int) (all keys.Differences, err error) {
	if limit < 0 {
		return all, errs.Invalid("--limit", limit, "0 (all) or more")
	}

	for {
		page, err := kv.Diff(ctx, span, from, to, invocation.NextPageSize(limit, len(all.Differences)))
		if err != nil {
			return all, err
		}
		page.Differences = append(all.Differences, page.Differences...)
		all = page

		if !all.More {
			return all, nil
		}
		if limit > 0 && len(all.Differences) >= limit {
			a.NoteLimit(limit)
			return all, nil
		}

		// The next page begins just after the last key, and compares the same two revisions.
		last := all.Differences[len(all.Differences)-1].Key
		span.Key = append(slices.Clip(last), 0)
		to = cmp.Or(to, all.Revision)
	}
}

func valueOrDash(kv *client.KeyValue) string {
	if kv == nil {
		return "-"
	}
	return output.Printable(kv.Value, output.MaxValueWidth)
}

func (a *app) kvRollback() *cobra.Command {
	var req keys.RollbackRequest
	cmd := &cobra.Command{
		Use: "rollback KEY", Short: "Restore keys to an earlier revision, atomically", Args: keyOrAll,
		Example: "  nekoq kv rollback --prefix app/ --key-revision 120 --dry-run\n  nekoq kv rollback app/db --store-revision 4711",
	}

	span := addPrefixFlag(cmd)
	all := addAllFlag(cmd, "restore all keys, in place of KEY")
	cmd.Flags().Uint64Var(&req.Revision, "key-revision", 0, `key revision to restore, as in "nekoq kv history"`)
	cmd.Flags().Uint64Var(&req.StoreRevision, "store-revision", 0, "store revision to restore, which counts the changes of all services")
	cmd.Flags().Uint64Var(&req.Revision, "revision", 0, "like --key-revision, but fails if the number has an effect only as a store revision")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the number of affected keys and the first few, without changing them")
	cmd.MarkFlagsOneRequired("key-revision", "store-revision", "revision")
	cmd.MarkFlagsMutuallyExclusive("key-revision", "store-revision", "revision")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		key := strings.Join(args, "")
		req.Span = span(key)
		if *all {
			req.Span = client.SpanAll()
		}

		res, err := client.Call(ctx, c, &keys.RollBack, &req)
		if errs.Has(err, errs.FutureRevision) && req.Revision != 0 {
			a.Notef("if %d is a store revision, pass it as --store-revision", req.Revision)
		}
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("revision") && res.Put+res.Deleted == 0 && mayBeStoreRevision(ctx, c, req.Span, req.Revision) {
			return errs.New(errs.InvalidArgument, "--revision: %q has not changed since key revision %d, but it has since store revision %[2]d; "+
				"pass the number as --store-revision or --key-revision", key, req.Revision)
		}

		if req.DryRun {
			return a.printDryRun(res, fmt.Sprintf("%d would be written, %d deleted", res.Put, res.Deleted),
				append(res.Keys, res.DeletedKeys...), res.Put+res.Deleted)
		}
		return a.Print(map[string]uint64{"revision": res.Revision, "put": res.Put, "deleted": res.Deleted}, func(t *output.Table) {
			t.Row(fmt.Sprintf("revision %d: %d written, %d deleted", res.Revision, res.Put, res.Deleted))
		})
	})
	return cmd
}

// mayBeStoreRevision reports whether the keys were last changed before the key revision rev, but after the store revision rev.
func mayBeStoreRevision(ctx context.Context, c *client.Client, span client.KeySpan, rev uint64) bool {
	plan, err := client.Call(ctx, c, &keys.RollBack, &keys.RollbackRequest{Span: span, StoreRevision: rev, IfUnchangedSince: rev, DryRun: true})
	return err == nil && plan.Put+plan.Deleted > 0
}

func (a *app) kvHistory() *cobra.Command {
	cmd := &cobra.Command{Use: "history KEY", Short: "List the versions of a key, newest first", Args: cobra.ExactArgs(1)}
	limit := cmd.Flags().IntP("limit", "n", 0, "maximum number of versions (0 is unlimited)")
	options := addReadFlags(cmd, false /* withRevision */)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 (all) or more")
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			versions, compacted, err := a.readHistory(ctx, c, args[0], options(), *limit)
			return a.PrintResponse(err, map[string]any{
				"key":              args[0],
				"compact_revision": compacted,
				"items":            form.VersionsOf(versions, true /* withValue */),
			}, func(t *output.Table) {
				t.Row("REVISION", "CHANGE", "VALUE", "TIME", "BY")
				for _, kv := range versions {
					if kv.Deleted {
						t.Row(kv.ModRevision, "delete", "", output.UnixNano(kv.Modified), kv.Actor)
					} else {
						t.Row(kv.ModRevision, "put", output.Printable(kv.Value, output.MaxValueWidth), output.UnixNano(kv.Modified), kv.Actor)
					}
				}
			})
		})
	}
	return cmd
}

// readHistory returns up to limit versions of key, newest first, and the compaction revision. A limit of
// 0 is unlimited.
func (a *app) readHistory(
	ctx context.Context, c *client.Client, key string, opts []client.KVOption, limit int,
) (versions []keys.KV, compacted uint64, err error) {
	versions = []keys.KV{}
	for before := uint64(0); ; before = versions[len(versions)-1].ModRevision {
		page, err := c.KV().History(ctx, key,
			append(slices.Clip(opts), client.WithLimit(invocation.NextPageSize(limit, len(versions))), client.BeforeRevision(before))...)
		if err != nil {
			return nil, 0, err
		}
		versions = append(versions, page.Items...)
		if !page.More || len(page.Items) == 0 {
			return versions, page.CompactRevision, nil
		}
		if limit > 0 && len(versions) >= limit {
			a.NoteLimit(limit)
			return versions, page.CompactRevision, nil
		}
	}
}

func (a *app) kvCompact() *cobra.Command {
	return &cobra.Command{
		Use: "compact REVISION", Short: "Discard the history before a key revision", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rev, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || rev == 0 {
				return errs.Invalid("REVISION", args[0], "a key revision, 1 or more")
			}
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				compacted, err := c.KV().Compact(ctx, rev)
				return a.PrintResponse(err, map[string]any{"compact_revision": compacted}, func(t *output.Table) {
					t.Row(fmt.Sprintf("history begins at revision %d", compacted))
				})
			})
		},
	}
}
