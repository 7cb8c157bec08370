// Package config implements "nekoq config": the configuration centre.
package config

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// app builds the commands of this package for one invocation.
type app struct {
	*invocation.State
	reveal bool // --reveal: show secrets among effective values
}

// Command returns "nekoq config".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "config", Aliases: []string{"conf"}, Short: "Read, publish and watch configuration", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Read, publish and watch items in the configuration centre. ITEM is AREA/GROUP/KEY, and areas inherit
from their ancestors.

--which, --from and --to select a version of an item: release, draft, scheduled, schema, gray:NAME,
or a release number.`,
		Example: `  nekoq config publish default/shop/app.yaml --file app.yaml --comment 'first one'
  nekoq config draft eu/shop/app.yaml - < app.yaml
  nekoq config diff eu/shop/app.yaml --from release --to draft
  nekoq config publish eu/shop/app.yaml --at 2026-12-01T03:00:00Z
  nekoq config gray eu/shop/app.yaml canary --percent 5 --file new.yaml
  nekoq config effective shop --area eu --explain
  nekoq config export shop-config/ --area eu`,
	}
	cmd.AddCommand(a.confOverview(), a.confList(), a.confGet(), a.confValidate(), a.confDraft(), a.confDrafts(),
		a.confPublish(), a.confPublishDrafts(), a.confDiscard(), a.confUnschedule(), a.confHistory(), a.confDiff(),
		a.confRollback(), a.confDelete(), a.confSet(), a.confGray(), a.confGrayEnd("gray-promote"), a.confGrayEnd("gray-drop"),
		a.confEffective(), a.confWatch(), a.confListeners(), a.confClone(),
		a.confCompare(), a.confImport(), a.confExport(), a.confGroup(), a.confScope())
	a.CompleteSubcommands(cmd, itemNames, "effective", "watch", "import", "export", "list", "listeners", "drafts")
	return cmd
}

func itemNames(ctx context.Context, c *client.Client, prefix string) []string {
	all, _ := c.Conf().Items(ctx, "", "", "", false /* deleted */)
	return invocation.Candidates(all, prefix, (*client.ConfItem).Path)
}

// parseItemAddress parses and validates AREA/GROUP/KEY.
func parseItemAddress(s string) (client.ConfAddress, error) {
	p := strings.Split(s, "/")
	if len(p) != 3 {
		return client.ConfAddress{}, errs.Invalid("ITEM", s, "AREA/GROUP/KEY")
	}
	addr := client.ConfAddress{Area: p[0], Group: p[1], Key: p[2]}
	return addr, addr.Check()
}

// parseGroupAddress parses AREA/GROUP.
func parseGroupAddress(s string) (area, group string, err error) {
	area, group, ok := strings.Cut(s, "/")
	if !ok || group == "" || strings.Contains(group, "/") {
		return "", "", errs.Invalid("GROUP", s, "AREA/GROUP")
	}
	return area, group, nil
}

// contentFlags adds --file and --type to cmd. The returned function reads the content from the argument, from
// standard input for "-", or from the file. It returns nil if no content was given.
func (a *app) contentFlags(cmd *cobra.Command, contentType *string) func(args []string) ([]byte, error) {
	file := cmd.Flags().StringP("file", "f", "", "read the content from this file; - is standard input")
	cmd.Flags().StringVar(contentType, "type", "", "content type: text, json, yaml, toml or properties (default: the item's, or by extension)")

	return func(args []string) ([]byte, error) {
		switch {
		case len(args) > 0 && *file != "":
			return nil, errs.Invalid("--file", *file, "either CONTENT or --file")
		case len(args) > 0 && args[0] == "-":
			return a.ReadFile("", "-")
		case len(args) > 0 && looksLikeFileName(args[0]):
			return nil, errs.New(errs.InvalidArgument,
				"CONTENT: %q looks like a file name, and clients would receive that name; use --file %s, or pass the literal text on standard input with -",
				args[0], args[0]).
				With(errs.Detail{Field: "CONTENT", Value: args[0], Help: "--file " + args[0]})
		case len(args) > 0:
			return []byte(args[0]), nil
		case *file != "":
			return a.ReadFile("--file", *file)
		}
		return nil, nil
	}
}

// looksLikeFileName reports whether the user probably forgot --file: content names an existing file, or
// is a single word with the extension of a configuration format.
func looksLikeFileName(content string) bool {
	return invocation.IsFile(content) || (format.TypeOf(content) != api.Text && !strings.ContainsAny(content, " \t\n=:{}[]\"'"))
}

// secretFlag adds --secret to cmd. The returned function returns the flag's value, or nil if it was not given.
func secretFlag(cmd *cobra.Command) func() *bool {
	secret := cmd.Flags().Bool("secret", false,
		"encrypt the content, so that reading it needs permission on secret/ITEM (default: if it replaces or overrides a secret)")
	return func() *bool { return syntax.IfChanged(cmd.Flags(), "secret", secret) }
}

func itemRevisionFlag(cmd *cobra.Command) func() *uint64 {
	return syntax.IfRevisionFlag(cmd, "fail unless the item is at this revision (0: must not exist)")
}

// withItem parses an item's address, connects, and calls fn.
func (a *app) withItem(cmd *cobra.Command, name string, fn func(context.Context, client.Conf, client.ConfAddress) error) error {
	addr, err := parseItemAddress(name)
	if err != nil {
		return err
	}
	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c.Conf(), addr) })
}

// updateItem parses an item's address, changes the item with call, and prints the result.
func (a *app) updateItem(
	cmd *cobra.Command, name string, ifRevision *uint64, call func(ctx context.Context, c client.Conf, addr client.ConfAddress) (client.ConfItem, error),
) error {
	return a.withItem(cmd, name, func(ctx context.Context, conf client.Conf, addr client.ConfAddress) error {
		if ifRevision != nil {
			conf = conf.IfRevision(*ifRevision)
		}
		item, err := call(ctx, conf, addr)
		a.warnOfStale(item.Warnings)
		a.Warn(item.Problems)
		return a.PrintResponse(err, item, func(t *output.Table) { printItem(t, &item) })
	})
}

// warnOfStale prints each warning to standard error, with the changes that the stale content undoes.
func (a *app) warnOfStale(warnings []api.StaleWarning) {
	for _, w := range warnings {
		a.Warn([]string{w.Message})
		fmt.Fprint(a.Stderr, output.Neutralize(w.Diff))
	}
}

// staleMark returns what follows a cell of "config list" if one of its contents is stale. The names of these
// contents begin with one of the prefixes.
func staleMark(item *client.ConfItem, prefixes ...string) string {
	for _, w := range item.Warnings {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(w.Which, prefix) }) {
			return " (stale)"
		}
	}
	return ""
}

// forceFlag adds --force to cmd. effect says what it allows.
func forceFlag(cmd *cobra.Command, force *bool, effect string) {
	cmd.Flags().BoolVar(force, "force", false, effect+"; this is audited")
}

// warnIfStale warns if the version that which selects is stale.
func (a *app) warnIfStale(ctx context.Context, conf client.Conf, addr client.ConfAddress, which string) {
	item, err := conf.Item(ctx, addr, "")
	if err != nil {
		return // the command itself has succeeded
	}
	a.warnOfStale(slices.DeleteFunc(item.Warnings, func(w api.StaleWarning) bool { return w.Which != which }))
}

func printItem(t *output.Table, item *client.ConfItem) {
	t.Row("item", item.Path())
	t.Row("revision", item.Revision)
	t.OptionalRow("description", item.Description)
	if item.ReadOnly {
		t.Row("read-only", "yes")
	}
	if item.Deleted {
		t.Row("deleted", "yes")
	}
	if item.Review != "" {
		t.Row("review", "required by group "+item.Review)
	}

	if s := item.Schema; s != nil {
		t.Row("schema", output.Count(s.Size, "byte"))
	}
	if r := item.Release; r != nil {
		t.Row("release", fmt.Sprintf("%d: %s, %s, %s by %s at %s", r.Number, r.Type,
			output.Count(plaintextSize(r.Content), "byte"), r.By, r.Actor, output.UTC(r.Time)))
	}
	if hasSecret(item) {
		t.Row("secret", "yes")
	}
	if d := item.Draft; d != nil {
		t.Row("draft", fmt.Sprintf("%s, %s, based on release %d, by %s at %s",
			d.Type, output.Count(plaintextSize(d.Content), "byte"), d.Base, d.Actor, output.UTC(d.Time)))
	}
	if d := item.Deletion; d != nil {
		t.Row("draft", fmt.Sprintf("deletion, by %s at %s", d.Actor, output.UTC(d.Time)))
	}
	if s := item.Scheduled; s != nil {
		t.Row("scheduled",
			fmt.Sprintf("for %s: %s, %s, by %s", output.UTC(s.At), s.Type, output.Count(plaintextSize(s.Content), "byte"), s.Actor))
	}

	for i := range item.Gray {
		g := &item.Gray[i]
		t.Row("gray "+g.Name,
			fmt.Sprintf("%s: %s, %s, priority %d", formatRule(&g.Rule), g.Type, output.Count(plaintextSize(g.Content), "byte"), g.Priority))
	}
}

func hasSecret(item *client.ConfItem) bool {
	switch {
	case item.Release != nil && item.Release.Secret, item.Draft != nil && item.Draft.Secret, item.Scheduled != nil && item.Scheduled.Secret:
		return true
	}
	return slices.ContainsFunc(item.Gray, func(g api.Gray) bool { return g.Secret })
}

func formatRule(r *client.ConfRule) string {
	var out []string
	if len(r.IPs) > 0 {
		out = append(out, "ip in "+strings.Join(r.IPs, ","))
	}
	for _, k := range slices.Sorted(maps.Keys(r.Labels)) {
		out = append(out, k+" in "+strings.Join(r.Labels[k], ","))
	}
	if r.Percent != 0 {
		out = append(out, fmt.Sprintf("%g %%", r.Percent))
	}
	return strings.Join(out, " and ")
}

func (a *app) confList() *cobra.Command {
	var r client.ConfItems
	cmd := &cobra.Command{
		Use: "list [AREA[/GROUP[/PREFIX]]]", Short: "List items", Args: cobra.MaximumNArgs(1),
		Long: `List all items, or those of an area, a group or a key prefix. /GROUP selects the group in every
area.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			p := []string{"", "", ""}
			if len(args) > 0 {
				copy(p, strings.SplitN(args[0], "/", 3))
			}
			r.Area, r.Group, r.Prefix = p[0], p[1], p[2]

			all, err := c.Conf().ItemsOf(ctx, r)
			return a.PrintResponse(err, map[string]any{"items": all}, func(t *output.Table) {
				t.Row("ITEM", "TYPE", "BYTES", "RELEASE", "DRAFT", "GRAY", "REVISION", "DESCRIPTION")
				for i := range all {
					item := &all[i]
					typ, size, number, draft := "", "", "", ""
					if r := item.Release; r != nil {
						typ, size, number = r.Type, fmt.Sprint(plaintextSize(r.Content)), fmt.Sprint(r.Number)
					}
					if item.Deleted {
						number = "deleted"
					}
					if item.Draft != nil {
						draft = "yes"
					}
					if item.Deletion != nil {
						draft = "deletion"
					}
					if item.Scheduled != nil {
						draft = output.UTC(item.Scheduled.At)
					}
					draft += staleMark(item, "draft", "scheduled")
					canaries := fmt.Sprint(len(item.Gray)) + staleMark(item, "gray:")
					t.Row(item.Path(), typ, size, number, draft, canaries, item.Revision, item.Description)
				}
			})
		}),
	}

	cmd.Flags().StringSliceVar(&r.Has, "has", nil, "only items with one of these states: draft, scheduled, gray, deleted")
	cmd.Flags().BoolVar(&r.Deleted, "deleted", false, "include deleted items whose history is still retained")
	return cmd
}

// contentJSON is the JSON output of "config get". Content can be a string because all content is UTF-8.
type contentJSON struct {
	client.ConfItem
	Which   string `json:"which"`
	Type    string `json:"content_type,omitempty"`
	Content string `json:"content"`
}

func (a *app) confGet() *cobra.Command {
	var which string
	var info, reveal bool
	cmd := &cobra.Command{
		Use: "get ITEM", Short: "Print the content or metadata of an item", Args: cobra.ExactArgs(1),
		Long: `Print the stored content of an item, without inheritance or resolved references. "nekoq config
effective" shows what clients receive.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withItem(cmd, args[0], func(ctx context.Context, conf client.Conf, addr client.ConfAddress) error {
				get := conf.Item
				if reveal {
					get = conf.Reveal
				}
				resp, err := get(ctx, addr, which)
				if err != nil {
					return err
				}
				switch {
				case a.Output == "json":
					return a.Print(contentJSON{resp.Item, resp.Which, resp.Type, string(resp.Bytes)}, nil)
				case info:
					a.warnOfStale(resp.Warnings)
					return a.Print(nil, func(t *output.Table) { printItem(t, &resp.Item) })
				case resp.Type == "":
					return errs.New(errs.NotFound, "item %s has no release yet; use --info or --which draft", addr.Path())
				case resp.Secret && !reveal:
					return errs.New(errs.FailedPrecond, "%s is secret; --reveal shows it", addr.Path())
				}
				return a.WriteUntrusted(a.Stdout, string(resp.Bytes))
			})
		},
	}

	cmd.Flags().StringVar(&which, "which", "", "version to print: release (default), draft, scheduled, schema, gray:NAME or a release number")
	cmd.Flags().BoolVar(&info, "info", false, "print the metadata instead of the content")
	cmd.Flags().BoolVar(&reveal, "reveal", false, "print secret content; requires read permission on secret/ITEM")
	return cmd
}

func (a *app) confDelete() *cobra.Command {
	var comment string
	var draft, force bool
	cmd := a.itemCommand("delete", "Delete an item, retaining its history for a time",
		func(c client.Conf, ctx context.Context, addr client.ConfAddress) (client.ConfItem, error) {
			if force {
				c = c.Force()
			}
			if draft {
				return c.DraftDeletion(ctx, addr, comment)
			}
			return c.Delete(ctx, addr, comment)
		})
	forceFlag(cmd, &force, "delete even if that ends another user's draft or a scheduled release, or breaks a reference")
	cmd.Flags().BoolVar(&draft, "draft", false, "only draft the deletion, in place of the item's draft, for another user to carry out")
	cmd.Flags().StringVar(&comment, "comment", "", "comment for the history")
	return cmd
}

// plaintextSize returns the size of the content as the user wrote it. For a secret, the server reports
// the encrypted size.
func plaintextSize(c api.Content) int {
	if c.Secret {
		return c.Size - seal.Overhead
	}
	return c.Size
}
