package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	confapi "nekoq/warehouse/config/api"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

// valueWidth bounds a value in a table, in runes.
const valueWidth = 60

func (a *app) kv() *cobra.Command {
	cmd := &cobra.Command{
		Use: "kv", Short: "Read, write and watch keys", Args: cobra.NoArgs, RunE: help,
		Example: `  nekoq kv put app/db 'host=db1'
  nekoq kv put app/cert - < cert.pem
  nekoq kv get app/cert > cert.pem
  nekoq kv list app/
  nekoq kv watch --prefix app/`,
	}
	cmd.AddCommand(a.kvPut(), a.kvGet(), a.kvDel(), a.kvList(), a.kvTree(), a.kvCopy(false), a.kvCopy(true), a.kvWatch(), a.kvHistory(), a.kvCompact(), a.kvStatus())
	a.completeArguments(cmd, keyNames, "compact")
	cmd.AddCommand(a.kvMore()...)
	return cmd
}

// conditions add --if-revision, whose 0 means "must not exist", and --holding in the words
// of nekoq kv txn.
func conditions(cmd *cobra.Command) func() ([]client.KVOption, error) {
	var rev uint64
	var holding []string
	cmd.Flags().Uint64Var(&rev, "if-revision", 0, "only if the key is at this mod revision; 0: only if it does not exist")
	cmd.Flags().StringArrayVar(&holding, "holding", nil, "only while lock:NAME=TOKEN (or election:, key:) is still held; may be repeated")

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

// writeJSON is a write's answer in the words of the REST door.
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
		Long: "Write a key. The value is the argument, the standard input for -, or a file with --file; it may be any bytes.",
	}
	options := conditions(cmd)
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "delete the key after this time, unless it is put again")
	cmd.Flags().Uint64Var(&lease, "lease", 0, "hang the key on this lease: it is deleted with it")
	cmd.Flags().StringVar(&file, "file", "", "read the value from a file, or for - from the standard input")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		o, err := options()
		switch {
		case err != nil:
			return err
		case lease != 0 && ttl != 0:
			return errs.New(errs.InvalidArgument, "--ttl and --lease: a key has one or the other")
		case lease != 0:
			o = append(o, client.WithLease(lease))
		case ttl > 0:
			o = append(o, client.WithTTL(ttl))
		case cmd.Flags().Changed("ttl"):
			return errs.Invalid("--ttl", ttl, "a duration above 0, such as 30s")
		}
		value, err := a.value(args[1:], file)
		if err != nil {
			return err
		}

		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			w, err := c.KV().Put(ctx, args[0], value, o...)
			if err != nil {
				return err
			}
			out := writeJSON{
				Key: args[0], ModRevision: w.Revision, CreateRevision: w.CreateRevision, Version: w.Version,
				Lease: form.LeaseText(w.Lease), PrevRevision: w.PrevRevision, StoreRevision: w.StoreRevision,
			}
			return a.emit(out, func(t *table) {
				t.row(fmt.Sprintf("revision %d, version %d", w.Revision, w.Version))
			})
		})
	}
	return cmd
}

// value is the bytes to put, from one of three places.
func (a *app) value(args []string, file string) ([]byte, error) {
	switch {
	case file != "" && len(args) > 0:
		return nil, errs.New(errs.InvalidArgument, "the value is given twice: as an argument and with --file")
	case file != "":
		return a.read("--file", file)
	case len(args) == 0:
		return nil, errs.New(errs.InvalidArgument, "no value: give it as an argument, - for the standard input, or --file")
	case args[0] == "-":
		return a.read("", "-")
	case isFile(args[0]):
		// It may be meant so: keys do hold names of files.
		a.note("the value is the text %q, not what the file of that name holds; --file %s would take that", args[0], args[0])
	}
	return []byte(args[0]), nil
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// note tells a person something that is no error.
func (a *app) note(text string, args ...any) { fmt.Fprintf(a.Stderr, "nekoq: "+text+"\n", args...) }

// read gives the bytes of a file, or for - of the standard input. what is the flag or
// argument that names it.
func (a *app) read(what, name string) ([]byte, error) {
	if name == "-" {
		b, err := io.ReadAll(a.Stdin)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "the standard input cannot be read: %v", err).Wrap(err)
		}
		return b, nil
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", what, err).Wrap(err)
	}
	return b, nil
}

// readText is read for what is text, however an editor has saved it.
func (a *app) readText(what, name string) ([]byte, error) {
	b, err := a.read(what, name)
	if err != nil {
		return nil, err
	}
	if b, err = confapi.PlainText(b); err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", what, err)
	}
	return b, nil
}

func (a *app) kvGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get KEY", Short: "Read a key", Args: cobra.ExactArgs(1),
		Long: `Read a key. On a terminal it is shown with its revisions; into a pipe or file, or with --raw, go the bytes of the value and
nothing else. With -o json the value is base64.`,
	}
	raw := cmd.Flags().Bool("raw", false, "print the bytes of the value and nothing else")
	options := readFlags(cmd, true)
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		res, err := c.KV().Read(ctx, args[0], options()...)
		if err != nil {
			return err
		}
		if !res.Found {
			return errs.New(errs.NotFound, "%s does not exist at revision %d", printable([]byte(args[0]), 0), res.Revision).
				With(errs.Detail{Field: "key", Value: args[0]})
		}

		chosen := cmd.Flags().Changed("output") || a.getenv("NEKOQ_OUTPUT", "") != ""
		if *raw || !a.Terminal && !chosen {
			_, err := a.Stdout.Write(res.KV.Value)
			return err
		}
		return a.emit(form.VersionOf(&res.KV, true), func(t *table) {
			showKey(t, res.KV)
			if res.Stale != nil {
				t.row("stale", staleText(res.Stale))
			}
		})
	})
	return cmd
}

// readFlags add --stale and, where the past can be read, --revision.
func readFlags(cmd *cobra.Command, past bool) func() []client.KVOption {
	stale, revision := cmd.Flags().Bool("stale", false, "let the server at hand answer without asking the leader"), new(uint64)
	if past {
		revision = cmd.Flags().Uint64("revision", 0, "as it was at this key revision")
	}
	return func() (o []client.KVOption) {
		if *stale {
			o = append(o, client.Stale())
		}
		if *revision != 0 {
			o = append(o, client.AtRevision(*revision))
		}
		return o
	}
}

func staleText(lag *keys.Lag) string {
	if !lag.LeaderKnown {
		return "no leader has been heard of since the server started"
	}
	return fmt.Sprintf("%s behind, leader heard of %s ago", many(lag.Entries, "entry"), lag.Age)
}

func showKey(t *table, kv keys.KV) {
	t.row("key", printable(kv.Key, 0))
	t.row("value", printable(kv.Value, 0))
	t.row("mod revision", kv.ModRevision)
	t.row("create revision", kv.CreateRevision)
	t.row("version", kv.Version)
	if kv.Lease != 0 {
		t.row("lease", kv.Lease)
	}
	t.row("modified", when(kv.Modified))
	t.row("by", kv.Actor)
	t.row("store revision", kv.StoreRevision)
}

func (a *app) kvDel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete KEY", Short: "Delete a key", Args: cobra.ExactArgs(1),
		Long:    "Delete a key, or with --prefix all keys that begin so, as one revision. One that does not exist is no error, unless --if-revision demands it.",
		Example: "  nekoq kv delete app/db --if-revision 17\n  nekoq kv delete --prefix app/old/ --dry-run\n  nekoq kv delete --prefix app/old/\n  nekoq kv delete app/leader --holding election:app=42",
	}

	options := conditions(cmd)
	prefix := cmd.Flags().Bool("prefix", false, "all keys that begin with KEY")
	dry := cmd.Flags().Bool("dry-run", false, "with --prefix: delete nothing, and show how many keys there are and the first of them")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o, err := options()
		if err != nil {
			return err
		}
		if *prefix {
			if cmd.Flags().Changed("if-revision") {
				return errs.New(errs.InvalidArgument, "--if-revision is of one key, and does not go with --prefix")
			}
			if *dry {
				o = append(o, client.DryRun())
			}
			return a.deletePrefix(cmd, args[0], *dry, o)
		}
		if *dry {
			return errs.New(errs.InvalidArgument, "--dry-run goes with --prefix")
		}

		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			w, err := c.KV().Delete(ctx, args[0], o...)
			if err != nil {
				return err
			}
			deleted := w.Deleted > 0
			out := writeJSON{Key: args[0], ModRevision: w.Revision, PrevRevision: w.PrevRevision, StoreRevision: w.StoreRevision, Deleted: &deleted}
			return a.emit(out, func(t *table) {
				if deleted {
					t.row(fmt.Sprintf("deleted at revision %d", w.Revision))
				} else {
					t.row("nothing to delete")
				}
			})
		})
	}
	return cmd
}

func (a *app) deletePrefix(cmd *cobra.Command, prefix string, dry bool, o []client.KVOption) error {
	return a.long(cmd, func(ctx context.Context, c *client.Client) error {
		d, err := c.KV().DeletePrefix(ctx, prefix, o...)
		if err != nil {
			return err
		}

		if dry {
			names := make([]string, len(d.Prev))
			for i := range d.Prev {
				names[i] = string(d.Prev[i].Key)
			}
			return a.emitPlan(map[string]any{"deleted": d.Deleted, "keys": names, "revision": d.Revision}, fmt.Sprintf("%s would be deleted", many(d.Deleted, "key")), names, d.Deleted)
		}

		return a.emit(map[string]uint64{"deleted": d.Deleted, "revision": d.Revision}, func(t *table) {
			if d.Deleted == 0 {
				t.row("nothing to delete")
				return
			}
			t.row(fmt.Sprintf("%d deleted at revision %d", d.Deleted, d.Revision))
		})
	})
}

func (a *app) kvList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List keys in order", Args: cobra.MaximumNArgs(1),
		Long: "List the keys with a prefix, or with --end those from the argument up to but not including it. All pages show one revision.",
	}
	prefixFlag(cmd)
	limit := cmd.Flags().Int("limit", 0, "most keys; 0 for all")
	end := cmd.Flags().String("end", "", "list the range [PREFIX, END) instead of a prefix")
	keysOnly := cmd.Flags().Bool("keys-only", false, "leave the values out")
	options := readFlags(cmd, true)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 (all) or more")
		}
		start, o := strings.Join(args, ""), options()
		span := client.SpanPrefix(start)
		if *end != "" {
			span = client.SpanRange(start, *end)
		}
		if *keysOnly {
			o = append(o, client.KeysOnly())
		}

		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			all, revision, err := listAll(ctx, c, span, o, *limit)
			if err != nil {
				return err
			}
			return a.emit(map[string]any{"revision": revision, "items": form.VersionsOf(all, !*keysOnly)}, func(t *table) { listed(t, all, *keysOnly) })
		})
	}
	return cmd
}

// listAll reads page after page; limit 0 is all.
func listAll(ctx context.Context, c *client.Client, span client.KeySpan, o []client.KVOption, limit int) (all []keys.KV, revision uint64, err error) {
	for page, err := range c.KV().Pages(ctx, span, append(slices.Clip(o), client.WithLimit(pageOf(limit, 0)))...) {
		if err != nil {
			return nil, 0, err
		}
		all, revision = append(all, page.Items...), page.Revision
		if limit > 0 && len(all) >= limit {
			all = all[:limit]
			break
		}
	}
	return all, revision, nil
}

// pageOf is how many rows the next request asks for.
func pageOf(limit, have int) int {
	if limit > 0 {
		return min(listPage, limit-have)
	}
	return listPage
}

func listed(t *table, all []keys.KV, keysOnly bool) {
	if keysOnly {
		t.row("KEY", "MOD REVISION", "VERSION", "MODIFIED")
	} else {
		t.row("KEY", "VALUE", "MOD REVISION", "VERSION", "MODIFIED")
	}
	for _, kv := range all {
		cells := []any{printable(kv.Key, 0)}
		if !keysOnly {
			cells = append(cells, printable(kv.Value, valueWidth))
		}
		t.row(append(cells, kv.ModRevision, kv.Version, when(kv.Modified))...)
	}
}

// eventJSON is one change, one line each.
type eventJSON struct {
	Type         string          `json:"type"`
	KV           form.KeyVersion `json:"kv"`
	PrevRevision uint64          `json:"prev_revision,omitempty"`
	Prev         *form.Key       `json:"prev,omitempty"`
}

func (a *app) kvWatch() *cobra.Command {
	cmd := &cobra.Command{
		Use: "watch KEY", Short: "Print the changes of a key or prefix as they come", Args: cobra.MaximumNArgs(1),
		Long: `Print the changes of a key, or with --prefix of all keys that begin so, one per line until interrupted. With --after it
begins with the changes after that key revision, so a watch that was interrupted goes on without a gap.`,
	}
	prefix := cmd.Flags().Bool("prefix", false, "watch all keys that begin with KEY")
	after := cmd.Flags().Uint64("after", 0, "begin with the changes after this key revision")
	prev := cmd.Flags().Bool("prev", false, "with each change, the version before it")
	count := cmd.Flags().IntP("count", "n", 0, "end after this many changes; 0 for never")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !*prefix {
			return errs.New(errs.InvalidArgument, "name a key, or --prefix for all keys")
		}
		var o []client.KVOption
		if cmd.Flags().Changed("after") {
			o = append(o, client.AfterRevision(*after))
		}
		if *prev {
			o = append(o, client.WithPrev())
		}

		return a.connected(func(c *client.Client) error {
			begin := c.KV().WatchKey
			if *prefix {
				begin = c.KV().Watch
			}
			w, err := begin(cmd.Context(), strings.Join(args, ""), o...)
			switch {
			case cmd.Context().Err() != nil:
				return nil // interrupted
			case err != nil:
				return err
			}
			defer w.Close()
			return a.events(cmd.Context(), w, *count)
		})
	}
	return cmd
}

// events prints the changes of a watch until it is interrupted, or count of them.
func (a *app) events(ctx context.Context, w *client.KeyWatch, count int) error {
	for seen := 0; ; {
		events, err := w.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range events {
			if err := a.event(e); err != nil {
				return err
			}
			if seen++; seen == count {
				return nil
			}
		}
	}
}

func (a *app) event(e keys.Event) error {
	kind := "put"
	if e.Kind == keys.EventDelete {
		kind = "delete"
	}
	if a.output == "json" {
		return a.line(eventJSON{Type: kind, KV: form.VersionOf(&e.KV, true), PrevRevision: e.PrevRevision, Prev: form.KeyOf(e.Prev)})
	}
	text := fmt.Sprintf("%d %s %s", e.KV.ModRevision, kind, printable(e.KV.Key, 0))
	if kind == "put" {
		text += " " + printable(e.KV.Value, 0)
	}
	if e.Prev != nil {
		text += " (was " + printable(e.Prev.Value, 0) + ")"
	}
	_, err := fmt.Fprintln(a.Stdout, text)
	return err
}

func (a *app) kvHistory() *cobra.Command {
	cmd := &cobra.Command{Use: "history KEY", Short: "Show the versions of a key, newest first", Args: cobra.ExactArgs(1)}
	limit := cmd.Flags().Int("limit", 0, "most versions; 0 for all")
	options := readFlags(cmd, false)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 (all) or more")
		}

		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			all, compacted, err := historyOf(ctx, c, args[0], options(), *limit)
			if err != nil {
				return err
			}

			return a.emit(map[string]any{"key": args[0], "compact_revision": compacted, "items": form.VersionsOf(all, true)}, func(t *table) {
				t.row("REVISION", "CHANGE", "VALUE", "TIME", "BY")
				for _, kv := range all {
					if kv.Deleted {
						t.row(kv.ModRevision, "delete", "", when(kv.Modified), kv.Actor)
					} else {
						t.row(kv.ModRevision, "put", printable(kv.Value, valueWidth), when(kv.Modified), kv.Actor)
					}
				}
			})
		})
	}
	return cmd
}

// historyOf reads page after page, the newest version first; limit 0 is all.
func historyOf(ctx context.Context, c *client.Client, key string, o []client.KVOption, limit int) (all []keys.KV, compacted uint64, err error) {
	all = []keys.KV{}
	for before := uint64(0); ; before = all[len(all)-1].ModRevision {
		page, err := c.KV().History(ctx, key, append(slices.Clip(o), client.WithLimit(pageOf(limit, len(all))), client.BeforeRevision(before))...)
		if err != nil {
			return nil, 0, err
		}
		all = append(all, page.Items...)
		if !page.More || len(page.Items) == 0 || limit > 0 && len(all) >= limit {
			return all, page.CompactRevision, nil
		}
	}
}

func (a *app) kvCompact() *cobra.Command {
	return &cobra.Command{
		Use: "compact REVISION", Short: "Give up the history before a key revision", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rev, err := parseRevision("REVISION", args[0])
			if err != nil {
				return err
			}
			return a.online(cmd, func(ctx context.Context, c *client.Client) error {
				at, err := c.KV().Compact(ctx, rev)
				return a.answer(err, map[string]any{"compact_revision": at}, func(t *table) {
					t.row(fmt.Sprintf("history begins at revision %d", at))
				})
			})
		},
	}
}

func parseRevision(field, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 {
		return 0, errs.Invalid(field, text, "a key revision, 1 or more")
	}
	return n, nil
}

func (a *app) kvStatus() *cobra.Command {
	var options func() []client.KVOption
	cmd := &cobra.Command{
		Use: "status", Short: "Show how large the store is", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.KV().Status(ctx, options()...)
			if err != nil {
				return err
			}
			out := map[string]any{
				"revision": s.Revision, "store_revision": s.StoreRevision, "compact_revision": s.CompactRevision,
				"keys": s.Keys, "bytes": s.Bytes,
			}

			return a.emit(out, func(t *table) {
				t.row("keys", s.Keys)
				t.row("bytes", s.Bytes)
				t.row("revision", s.Revision)
				t.row("compact revision", s.CompactRevision)
				t.row("store revision", s.StoreRevision)
				if s.Stale != nil {
					t.row("stale", staleText(s.Stale))
				}
			})
		}),
	}

	options = readFlags(cmd, false)
	return cmd
}
