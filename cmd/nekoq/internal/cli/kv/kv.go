// Package kv implements "nekoq kv": the key-value store.
package kv

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq kv".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "kv", Short: "Read, write and watch keys", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq kv put app/db 'host=db1'
  nekoq kv put app/cert - < cert.pem
  nekoq kv get app/cert > cert.pem
  nekoq kv list app/
  nekoq kv watch --prefix app/`,
	}
	cmd.AddCommand(a.kvPut(), a.kvGet(), a.kvDel(), a.kvList(), a.kvTree(), a.kvCopy(false /* move */),
		a.kvCopy(true /* move */), a.kvWatch(), a.kvHistory(), a.kvCompact(), a.kvStatus(), a.kvExport())
	a.CompleteSubcommands(cmd, keyNames, "compact")
	cmd.AddCommand(
		a.kvImport(), a.kvTxn(), a.kvDiff(), a.kvRollback(), a.kvFolder(), a.kvQuota(), a.kvSpace(), a.kvDefrag(), a.kvLease(),
		a.kvClaims("lock", "locks", "Acquire a lock with \"nekoq lock\".", func(c *client.Client) claimReader { return c.Locks() }),
		a.kvClaims("election", "elections", "Campaign with \"nekoq elect\".", func(c *client.Client) claimReader {
			return elections{c.Elections()}
		}),
	)
	return cmd
}

// addConditionFlags adds --if-revision (0 means that the key must not exist) and --holding, with the
// syntax of "nekoq kv txn". The returned function converts them to options.
func addConditionFlags(cmd *cobra.Command) func() ([]client.KVOption, error) {
	var rev uint64
	var holding []string
	cmd.Flags().Uint64Var(&rev, "if-revision", 0, "fail unless the key is at this mod revision (0: must not exist)")
	cmd.Flags().StringArrayVar(&holding, "holding", nil,
		"fail unless lock:NAME=TOKEN, election:NAME=TOKEN or key:KEY=TOKEN is still held (repeatable)")

	return func() (out []client.KVOption, err error) {
		if cmd.Flags().Changed("if-revision") {
			out = append(out, client.IfRevision(rev))
		}

		for _, line := range holding {
			h, err := parseHolding(line)
			if err != nil {
				return nil, err
			}
			token, err := h.Token("--holding")
			if err != nil {
				return nil, err
			}
			out = append(out, client.WhileHeld(token))
		}
		return out, nil
	}
}

// writeJSON is the JSON output of a put or delete, with the field names of the REST API.
type writeJSON struct {
	Key            string `json:"key"`
	ModRevision    uint64 `json:"mod_revision"`
	CreateRevision uint64 `json:"create_revision,omitempty"`
	Version        uint64 `json:"version,omitempty"`
	Lease          string `json:"lease,omitempty"`
	PrevRevision   uint64 `json:"prev_revision,omitempty"`
	StoreRevision  uint64 `json:"store_revision"`
	Deleted        *bool  `json:"deleted,omitempty"`
}

func (a *app) kvPut() *cobra.Command {
	var (
		ttl   time.Duration
		lease uint64
		file  string
	)
	cmd := &cobra.Command{
		Use: "put KEY [VALUE|-]", Short: "Write a key", Args: cobra.RangeArgs(1, 2),
		Example: `  nekoq kv put app/db 'host=db1'
  nekoq kv put app/cert - < cert.pem
  nekoq kv put app/lease-me here --ttl 30s
  nekoq kv put app/db 'host=db2' --if-revision 17
  nekoq kv put app/version 7 --holding lock:deploy=42`,
		Long: `Write a key. The value, which may be binary, comes from the argument, from standard input (-) or
from --file.`,
	}
	options := addConditionFlags(cmd)
	syntax.DurationFlag(cmd.Flags(), &ttl, "ttl", "delete the key after this time unless it is written again")
	cmd.Flags().Uint64Var(&lease, "lease", 0, "attach the key to the lease with this ID")
	cmd.Flags().StringVarP(&file, "file", "f", "", "read the value from this file; - is standard input")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		opts, err := options()
		switch {
		case err != nil:
			return err
		case lease != 0 && ttl != 0:
			return errs.New(errs.InvalidArgument, "--ttl cannot be combined with --lease")
		case lease != 0:
			opts = append(opts, client.WithLease(lease))
		case ttl > 0:
			opts = append(opts, client.WithTTL(ttl))
		case cmd.Flags().Changed("ttl"):
			return errs.Invalid("--ttl", ttl, "a duration above 0, such as 30s")
		}
		value, err := a.ReadValue(args[1:], file)
		if err != nil {
			return err
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			w, err := c.KV().Put(ctx, args[0], value, opts...)
			out := writeJSON{
				Key: args[0], ModRevision: w.Revision, CreateRevision: w.CreateRevision, Version: w.Version,
				Lease: form.LeaseText(w.Lease), PrevRevision: w.PrevRevision, StoreRevision: w.StoreRevision,
			}
			return a.PrintResponse(err, out, func(t *output.Table) {
				t.Row(fmt.Sprintf("revision %d, version %d", w.Revision, w.Version))
			})
		})
	}
	return cmd
}

func (a *app) kvGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get KEY", Short: "Read a key", Args: cobra.ExactArgs(1),
		Long: `Read a key. On a terminal, the value is shown with its metadata. In a pipe or file, or with --raw,
only the value is written. With -o json, the value is base64.`,
	}
	raw := cmd.Flags().Bool("raw", false, "print only the bytes of the value")
	options := addReadFlags(cmd, true /* withRevision */)
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		res, err := c.KV().Read(ctx, args[0], options()...)
		if err != nil {
			return err
		}
		if !res.Found {
			return errs.New(errs.NotFound, "%s does not exist at revision %d", output.Printable([]byte(args[0]), 0), res.Revision).
				With(errs.Detail{Field: "key", Value: args[0]})
		}

		explicitFormat := cmd.Flags().Changed("output") || a.Getenv("NEKOQ_OUTPUT", "") != ""
		if *raw || (!a.Terminal && !explicitFormat) {
			_, err := a.Stdout.Write(res.KV.Value)
			return err
		}
		return a.Print(form.VersionOf(&res.KV, true /* withValue */), func(t *output.Table) {
			showKey(t, res.KV)
			if res.Stale != nil {
				t.Row("stale", describeLag(res.Stale))
			}
		})
	})
	return cmd
}

// addReadFlags adds --stale and, if withRevision is set, --revision. The returned function converts them to options.
func addReadFlags(cmd *cobra.Command, withRevision bool) func() []client.KVOption {
	stale, revision := cmd.Flags().Bool("stale", false,
		"allow a stale read from the connected node, without contacting the leader"), new(uint64)
	if withRevision {
		revision = cmd.Flags().Uint64("revision", 0, "read at this key revision")
	}
	return func() (opts []client.KVOption) {
		if *stale {
			opts = append(opts, client.Stale())
		}
		if *revision != 0 {
			opts = append(opts, client.AtRevision(*revision))
		}
		return opts
	}
}

func describeLag(lag *keys.Lag) string {
	if !lag.LeaderKnown {
		return fmt.Sprintf("the server follows no leader, and has not been current for %s", lag.Age)
	}
	return fmt.Sprintf("%s behind, current as of %s ago", output.Count(lag.Entries, "entry"), lag.Age)
}

func showKey(t *output.Table, kv keys.KV) {
	t.Row("key", output.Printable(kv.Key, 0))
	t.Row("value", output.Printable(kv.Value, 0))
	t.Row("mod revision", kv.ModRevision)
	t.Row("create revision", kv.CreateRevision)
	t.Row("version", kv.Version)
	if kv.Lease != 0 {
		t.Row("lease", kv.Lease)
	}
	t.Row("modified", output.UnixNano(kv.Modified))
	t.Row("by", kv.Actor)
	t.Row("store revision", kv.StoreRevision)
}

func (a *app) kvDel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete KEY", Short: "Delete a key, a prefix or all keys", Args: keyOrAll,
		Long: `Delete a key, or atomically all keys with a prefix. A missing key is not an error unless
--if-revision requires it to exist.`,
		Example: "  nekoq kv delete app/db --if-revision 17\n  nekoq kv delete --prefix app/old/ --dry-run\n  nekoq kv delete --prefix app/old/\n  nekoq kv delete app/leader --holding election:app=42",
	}

	options := addConditionFlags(cmd)
	prefix := cmd.Flags().Bool("prefix", false, "treat KEY as a prefix")
	all := addAllFlag(cmd, "delete all keys, in place of KEY")
	dryRun := cmd.Flags().Bool("dry-run", false, "with --prefix or --all, show the number of keys and the first few, without deleting them")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts, err := options()
		if err != nil {
			return err
		}
		if *prefix || *all {
			if cmd.Flags().Changed("if-revision") {
				return errs.New(errs.InvalidArgument, "--if-revision applies to a single key and cannot be combined with --prefix or --all")
			}
			if *dryRun {
				opts = append(opts, client.DryRun())
			}
			return a.deleteMany(cmd, args, *dryRun, opts)
		}
		if *dryRun {
			return errs.New(errs.InvalidArgument, "--dry-run requires --prefix or --all")
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			w, err := c.KV().Delete(ctx, args[0], opts...)
			deleted := w.Deleted > 0
			out := writeJSON{Key: args[0], ModRevision: w.Revision, PrevRevision: w.PrevRevision, StoreRevision: w.StoreRevision, Deleted: &deleted}
			return a.PrintResponse(err, out, func(t *output.Table) {
				if deleted {
					t.Row(fmt.Sprintf("deleted at revision %d", w.Revision))
				} else {
					t.Row("nothing to delete")
				}
			})
		})
	}
	return cmd
}

// addAllFlag adds --all to a command that changes keys, has --prefix, and checks its arguments with keyOrAll.
func addAllFlag(cmd *cobra.Command, usage string) *bool {
	all := cmd.Flags().Bool("all", false, usage)
	cmd.MarkFlagsMutuallyExclusive("prefix", "all")
	return all
}

// keyOrAll accepts either KEY or --all. An empty KEY is usually an unset shell variable, and as a prefix it would
// select all keys.
func keyOrAll(cmd *cobra.Command, args []string) error {
	all, _ := cmd.Flags().GetBool("all")
	switch {
	case all && len(args) > 0:
		return errs.Invalid("KEY", args[0], "either KEY or --all")
	case all:
		return nil
	case len(args) == 1 && args[0] == "":
		return errs.Invalid("KEY", "", "a key or prefix that is not empty, or --all for all keys")
	}
	return cobra.ExactArgs(1)(cmd, args)
}

// deleteMany deletes the keys with the prefix in args, or all keys if there is no argument.
func (a *app) deleteMany(cmd *cobra.Command, args []string, dryRun bool, opts []client.KVOption) error {
	return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
		var d client.KeyDelete
		var err error
		if len(args) == 0 {
			d, err = c.KV().DeleteAll(ctx, opts...)
		} else {
			d, err = c.KV().DeletePrefix(ctx, args[0], opts...)
		}
		if err != nil {
			return err
		}

		if dryRun {
			names := make([]string, len(d.Prev))
			for i := range d.Prev {
				names[i] = string(d.Prev[i].Key)
			}
			return a.printDryRun(map[string]any{"deleted": d.Deleted, "keys": names, "revision": d.Revision},
				fmt.Sprintf("%s would be deleted", output.Count(d.Deleted, "key")), names, d.Deleted)
		}

		return a.Print(map[string]uint64{"deleted": d.Deleted, "revision": d.Revision}, func(t *output.Table) {
			if d.Deleted == 0 {
				t.Row("nothing to delete")
				return
			}
			t.Row(fmt.Sprintf("%d deleted at revision %d", d.Deleted, d.Revision))
		})
	})
}

func (a *app) kvList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List keys in order", Args: cobra.MaximumNArgs(1),
		Long: "List the keys with a prefix, or in a range, at one consistent revision.",
	}
	syntax.PrefixFlag(cmd)
	limit := cmd.Flags().IntP("limit", "n", 0, "maximum number of keys (0 is unlimited)")
	end := cmd.Flags().String("end", "", "list the range [PREFIX, END) instead of a prefix")
	keysOnly := cmd.Flags().Bool("keys-only", false, "omit the values")
	options := addReadFlags(cmd, true /* withRevision */)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 (all) or more")
		}
		start, opts := strings.Join(args, ""), options()
		span := client.SpanPrefix(start)
		if *end != "" {
			span = client.SpanRange(start, *end)
		}
		if *keysOnly {
			opts = append(opts, client.KeysOnly())
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			all, revision, err := a.listAll(ctx, c, span, opts, *limit)
			return a.PrintResponse(err, map[string]any{"revision": revision, "items": form.VersionsOf(all, !*keysOnly)}, func(t *output.Table) {
				showKeys(t, all, *keysOnly)
			})
		})
	}
	return cmd
}

// listAll returns up to limit keys in span, and the revision at which they were read. A limit of 0 is unlimited.
func (a *app) listAll(
	ctx context.Context, c *client.Client, span client.KeySpan, opts []client.KVOption, limit int,
) (all []keys.KV, revision uint64, err error) {
	for page, err := range c.KV().Pages(ctx, span, append(slices.Clip(opts), client.WithLimit(invocation.NextPageSize(limit, 0)))...) {
		if err != nil {
			return nil, 0, err
		}
		all, revision = append(all, page.Items...), page.Revision
		if limit > 0 && len(all) >= limit {
			if len(all) > limit || page.More {
				a.NoteLimit(limit)
			}
			all = all[:limit]
			break
		}
	}
	return all, revision, nil
}

func showKeys(t *output.Table, all []keys.KV, keysOnly bool) {
	if keysOnly {
		t.Row("KEY", "MOD REVISION", "VERSION", "MODIFIED")
	} else {
		t.Row("KEY", "VALUE", "MOD REVISION", "VERSION", "MODIFIED")
	}
	for _, kv := range all {
		cells := []any{output.Printable(kv.Key, 0)}
		if !keysOnly {
			cells = append(cells, output.Printable(kv.Value, output.MaxValueWidth))
		}
		t.Row(append(cells, kv.ModRevision, kv.Version, output.UnixNano(kv.Modified))...)
	}
}

// keyNames returns shell completions for a key argument. It omits keys that are not printable.
func keyNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	page, _ := c.KV().List(ctx, prefix, client.KeysOnly(), client.Stale(), client.WithLimit(invocation.MaxCompletions))
	for _, kv := range page.Items {
		if text := output.Printable(kv.Key, 0); text == string(kv.Key) {
			names = append(names, text)
		}
	}
	return names
}
