package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// ruleFlags add the flags of a rule, nil when none is given.
func ruleFlags(cmd *cobra.Command) func() (*client.ConfRule, error) {
	var r client.ConfRule
	var labels []string
	cmd.Flags().StringSliceVar(&r.IPs, "ip", nil, "client addresses or ranges, such as 10.0.0.0/8")
	cmd.Flags().StringSliceVar(&labels, "label", nil, "labels, NAME=VALUE; one NAME with several values fits any of them")
	cmd.Flags().Float64Var(&r.Percent, "percent", 0, "share of the clients, 0.01 to 100")

	return func() (*client.ConfRule, error) {
		for _, l := range labels {
			name, value, ok := strings.Cut(l, "=")
			if !ok {
				return nil, errs.Invalid("--label", l, "NAME=VALUE")
			}
			if r.Labels == nil {
				r.Labels = map[string][]string{}
			}
			r.Labels[name] = append(r.Labels[name], value)
		}

		if len(r.IPs) == 0 && len(r.Labels) == 0 && !cmd.Flags().Changed("percent") {
			return nil, nil
		}
		return &r, r.Check("rule")
	}
}

func (a *app) confGray() *cobra.Command {
	var r client.ConfGray
	var priority int
	cmd := &cobra.Command{
		Use: "gray ITEM NAME [CONTENT|-]", Short: "Make or change a gray release: a content for some clients first", Args: cobra.RangeArgs(2, 3),
		Long: "Make or change a gray release. A new one needs a content and a rule; of one that is there, what is not given stays.",
	}
	content, rev, rule := a.contentFlags(cmd), ifItemRevision(cmd), ruleFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if r.Bytes, err = content(args[2:]); err != nil {
			return err
		}
		if r.Rule, err = rule(); err != nil {
			return err
		}
		if cmd.Flags().Changed("priority") {
			r.Priority = &priority
		}

		return a.onItem(cmd, args[0], func(ctx context.Context, c client.Conf, at client.ConfAddress) (client.ConfItem, error) {
			r.Address, r.Name, r.IfRevision = at, args[1], rev.get()
			return c.Gray(ctx, r)
		})
	}

	cmd.Flags().IntVar(&priority, "priority", 0, "the greater is asked first")
	cmd.Flags().StringVar(&r.Type, "type", "", typeHelp)
	cmd.Flags().StringVar(&r.Comment, "comment", "", "why")
	return cmd
}

func (a *app) confGrayEnd(name string) *cobra.Command {
	short := "Give a gray release to everybody"
	if name == "gray-drop" {
		short = "Take a gray release back"
	}

	var comment string
	cmd := &cobra.Command{Use: name + " ITEM NAME", Short: short, Args: cobra.ExactArgs(2)}
	rev := ifItemRevision(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.onItem(cmd, args[0], func(ctx context.Context, c client.Conf, at client.ConfAddress) (client.ConfItem, error) {
			if name == "gray-drop" {
				return rev.on(c).GrayDrop(ctx, at, args[1])
			}
			return rev.on(c).GrayPromote(ctx, at, args[1], comment)
		})
	}

	if name != "gray-drop" {
		cmd.Flags().StringVar(&comment, "comment", "", "why; that of the gray release without")
	}
	return cmd
}

// clientFlags say which client is asked for.
func (a *app) clientFlags(cmd *cobra.Command, q *client.ConfQuery) {
	cmd.Flags().BoolVar(&a.reveal, "reveal", false, "show secrets too")
	cmd.Flags().StringVar(&q.Area, "area", "", "area; that of the client's scope without")
	cmd.Flags().StringVar(&q.Key, "key", "", "only this key")
	cmd.Flags().StringVar(&q.Client, "client", "", "name of the client, which gray releases by percentage go by")
	cmd.Flags().StringVar(&q.IP, "ip", "", "address of the client; that of this connection without")
	cmd.Flags().StringToStringVar(&q.Labels, "label", nil, "labels of the client, NAME=VALUE")
}

type effectiveJSON struct {
	Area   string      `json:"area"`
	Group  string      `json:"group"`
	Hash   string      `json:"hash"`
	Values []valueJSON `json:"values"`
}

type valueJSON struct {
	Key      string   `json:"key"`
	Type     string   `json:"content_type"`
	Content  string   `json:"content"`
	Origin   string   `json:"origin"`
	Problems []string `json:"problems,omitempty"`
}

func (a *app) showEffective(e *client.ConfEffective) error {
	out := effectiveJSON{Area: e.Area, Group: e.Group, Hash: e.Hash, Values: []valueJSON{}}
	for i := range e.Values {
		v := &e.Values[i]
		from := fmt.Sprintf("%s release %d", v.Origin.Path(), v.Origin.Release)
		if v.Origin.Gray != "" {
			from = fmt.Sprintf("%s gray %s", v.Origin.Path(), v.Origin.Gray)
		}
		out.Values = append(out.Values, valueJSON{v.Key, v.Type, a.hideSecret(*v), from, v.Problems})
	}

	return a.emit(out, func(t *table) {
		t.row(fmt.Sprintf("group %s in area %s, version %s", e.Group, e.Area, e.Hash))
		if len(e.Withheld) > 0 {
			t.row("Secrets that you may not read are left out: " + strings.Join(e.Withheld, ", "))
		}

		if len(out.Values) == 0 && len(e.Withheld) > 0 {
			return
		}
		if len(out.Values) == 0 {
			t.row(fmt.Sprintf("Clients get nothing of it. To give them something: nekoq config publish %s/%s/KEY CONTENT", e.Area, e.Group))
			return
		}

		t.row("KEY", "TYPE", "CONTENT", "ORIGIN", "PROBLEMS")
		for _, v := range out.Values {
			t.row(v.Key, v.Type, printable([]byte(v.Content), valueWidth), v.Origin, strings.Join(v.Problems, "; "))
		}
	})
}

func (a *app) confEffective() *cobra.Command {
	var q client.ConfQuery
	cmd := &cobra.Command{
		Use: "effective GROUP", Short: "Show what a client gets of a group, and where it comes from", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q.Group = args[0]
			return a.online(cmd, func(ctx context.Context, c *client.Client) error {
				e, err := c.Conf().GetAll(ctx, q)
				if err != nil {
					return err
				}

				if q.Explain {
					return a.showExplained(&e)
				}
				return a.showEffective(&e)
			})
		},
	}

	a.clientFlags(cmd, &q)
	cmd.Flags().BoolVar(&q.Explain, "explain", false, "every item that has a say in it, which of them counts, and the keys that the client does not get")
	return cmd
}

func (a *app) confWatch() *cobra.Command {
	var q client.ConfQuery
	var count int
	cmd := &cobra.Command{
		Use: "watch GROUP", Short: "Print what a client gets of a group whenever it changes", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if q.IP != "" {
				return errs.Invalid("--ip", q.IP, "none: who listens is seen at the address of this connection")
			}
			return a.connected(func(c *client.Client) error {
				changes := make(chan *client.ConfSet)
				ctx, cancel := context.WithCancel(cmd.Context())
				defer cancel()
				l, err := c.Conf().Subscribe(ctx, client.ConfSubscription{
					Group: args[0], Key: q.Key, Area: q.Area, Client: q.Client, Labels: q.Labels, Wait: a.timeout,
					OnChange: func(_, now *client.ConfSet) {
						select {
						case changes <- now:
						case <-ctx.Done():
						}
					},
				})
				if err != nil {
					return err
				}
				defer func() { cancel(); l.Close() }()

				now := l.Current()
				for seen := 1; ; seen++ {
					if err := a.printVersion(now); err != nil || seen == count {
						return err
					}
					select {
					case now = <-changes:
					case <-cmd.Context().Done():
						return nil
					}
				}
			})
		},
	}
	a.clientFlags(cmd, &q)
	cmd.Flags().IntVarP(&count, "count", "n", 0, "end after this many versions, the present one included; 0 for never")
	return cmd
}

// printVersion prints one version of a watch.
func (a *app) printVersion(s *client.ConfSet) error {
	e := client.ConfEffective{Area: s.Area, Group: s.Group, Hash: s.Hash}
	out := effectiveJSON{Area: s.Area, Group: s.Group, Hash: s.Hash, Values: []valueJSON{}}
	if a.output == "json" {
		for _, k := range s.Keys() {
			v, _ := s.Get(k)
			out.Values = append(out.Values, valueJSON{Key: k, Type: v.Type, Content: a.hideSecret(valueOf(v)), Origin: v.Origin.Path(), Problems: v.Problems})
		}
		return a.line(out)
	}
	for _, k := range s.Keys() {
		v, _ := s.Get(k)
		e.Values = append(e.Values, valueOf(v))
	}
	return a.showEffective(&e)
}

func (a *app) confListeners() *cobra.Command {
	var r client.ConfListeners
	cmd := &cobra.Command{
		Use: "listeners", Short: "List who listens, and which version each has", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Conf().ListenersOf(ctx, r)
			return a.answer(err, map[string]any{"listeners": all}, func(t *table) { listenerRows(t, all, r.Explain) })
		}),
	}
	cmd.Flags().StringVar(&r.Area, "area", "", "only this area")
	cmd.Flags().StringVar(&r.Group, "group", "", "only this group")
	cmd.Flags().StringVar(&r.Key, "key", "", "only this key")
	cmd.Flags().BoolVar(&r.Explain, "explain", false, "with whether each has the newest version for it, and which gray releases it gets")
	return cmd
}

func listenerRows(t *table, all []client.ConfListenerOf, explained bool) {
	head := []any{"CLIENT", "ADDRESS", "NODE", "DOOR", "AREA", "GROUP", "KEY", "VERSION", "SINCE"}
	if explained {
		head = append(head, "NEWEST", "GRAY")
	}
	t.row(head...)

	for i := range all {
		l := &all[i]
		row := []any{l.Client, l.Addr, l.Node, l.Door, l.Area, l.Group, l.Key, l.Hash, stampText(l.Since)}
		if explained {
			newest := "yes"
			if l.Behind {
				newest = "no"
			}
			row = append(row, newest, strings.Join(l.Gray, ","))
		}
		t.row(row...)
	}
}

// takeFlags are those of clone and import.
func takeFlags(cmd *cobra.Command, ifExists *string, draft, dryRun *bool, comment *string) {
	cmd.Flags().StringVar(ifExists, "if-exists", "fail", "what to do with items that are there: fail, skip or overwrite")
	cmd.Flags().BoolVar(draft, "draft", false, "make drafts instead of publishing")
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "only tell what would be done")
	cmd.Flags().StringVar(comment, "comment", "", "why")
}

func (a *app) outcome(o *client.ConfOutcome) error {
	return a.emit(o, func(t *table) {
		t.row("ITEM", "DID")
		for _, s := range o.Steps {
			t.row(s.Path(), s.Did)
		}
	})
}

func (a *app) confClone() *cobra.Command {
	var r client.ConfClone
	cmd := &cobra.Command{
		Use: "clone FROM-AREA/GROUP TO-AREA/GROUP", Short: "Copy what is published in a group to another group or area", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.FromArea, r.FromGroup, err = groupAddress(args[0]); err != nil {
				return err
			}
			if r.ToArea, r.ToGroup, err = groupAddress(args[1]); err != nil {
				return err
			}

			return a.long(cmd, func(ctx context.Context, c *client.Client) error {
				o, err := c.Conf().Clone(ctx, r)
				if err != nil {
					return err
				}
				return a.outcome(&o)
			})
		},
	}

	cmd.Flags().StringSliceVar(&r.Keys, "key", nil, "only these keys")
	takeFlags(cmd, &r.IfExists, &r.Draft, &r.DryRun, &r.Comment)
	return cmd
}

func (a *app) confCompare() *cobra.Command {
	var r client.ConfCompare
	cmd := &cobra.Command{
		Use: "compare AREA/GROUP AREA/GROUP", Short: "Compare two groups key by key", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.LeftArea, r.LeftGroup, err = groupAddress(args[0]); err != nil {
				return err
			}
			if r.RightArea, r.RightGroup, err = groupAddress(args[1]); err != nil {
				return err
			}

			return a.long(cmd, func(ctx context.Context, c *client.Client) error {
				found, err := c.Conf().Compare(ctx, r)
				return a.answer(err, found, func(t *table) {
					t.row("KEY", "STATUS")
					for _, k := range found.Keys {
						t.row(k.Key, k.Status)
						if k.Unified != "" {
							t.text(strings.TrimSuffix(k.Unified, "\n") + "\n")
						}
					}
				})
			})
		},
	}

	cmd.Flags().BoolVar(&r.Effective, "effective", false, "compare what clients get, with what is inherited")
	cmd.Flags().BoolVar(&r.Diff, "diff", false, "with the differences")
	return cmd
}

func (a *app) confExport() *cobra.Command {
	var r client.ConfExport
	cmd := &cobra.Command{
		Use: "export FOLDER|FILE.zip", Short: "Export what is published into a folder or a zip file", Args: cobra.ExactArgs(1),
		Long: `Export what is published, hidden keys too, as AREA/GROUP/KEY and the manifest nekoq.json: into a zip file when the name ends so, else into a folder.
All of it is as of one revision. --with adds drafts (and what is scheduled), gray releases and history, which an import takes in again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.connected(func(c *client.Client) error {
				var files []client.ConfFile
				about := client.ConfManifest{Items: []client.ConfArchived{}}
				if err := c.Conf().Export(cmd.Context(), r, func(x client.ConfArchived) error {
					if err := x.Check(); err != nil { // names become paths
						return err
					}
					files = append(files, x.Files()...)
					about.Add(x)
					return nil
				}); err != nil {
					return err
				}

				text, err := json.MarshalIndent(about, "", "  ")
				if err != nil {
					return err
				}
				if err := writeArchive(args[0], append(files, client.ConfFile{Name: api.ManifestName, Bytes: text})); err != nil {
					return err
				}

				return a.emit(map[string]any{"items": len(about.Items), "to": args[0], "revision": about.Revision, "secrets": about.Secrets}, func(t *table) {
					n := many(len(about.Items), "item")
					if about.Revision != 0 { // there is none when there is no item
						n = fmt.Sprintf("%s as of revision %d", n, about.Revision)
					}
					t.row(n + " to " + args[0])
					if left := len(about.Secrets); left > 0 {
						t.row(many(left, "secret") + " left out; nekoq.json names them")
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&r.Area, "area", "", "only this area")
	cmd.Flags().StringVar(&r.Group, "group", "", "only this group; needs --area")
	cmd.Flags().StringSliceVar(&r.With, "with", nil, "what to add: drafts, gray, history")
	return cmd
}

// writeArchive writes a zip file or a folder.
func writeArchive(path string, files []client.ConfFile) error {
	if strings.HasSuffix(path, ".zip") {
		archive, err := zipped(files)
		if err != nil {
			return err
		}
		return os.WriteFile(path, archive, 0o600)
	}
	for _, x := range files {
		file := filepath.Join(path, filepath.FromSlash(x.Name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, x.Bytes, 0o600); err != nil {
			return err
		}
	}
	return nil
}
