package config

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
)

// addQueryFlags adds --reveal, and the flags that describe the client whose configuration is shown.
func (a *app) addQueryFlags(cmd *cobra.Command, query *client.ConfQuery) {
	cmd.Flags().BoolVar(&a.reveal, "reveal", false, "print secret content")
	cmd.Flags().StringVar(&query.Area, "area", "", "area of the client (default: assigned by its scope)")
	cmd.Flags().StringVar(&query.Key, "key", "", "show only this key")
	cmd.Flags().StringVar(&query.Client, "client", "", "client name, which percentage rules of canary releases use")
	cmd.Flags().StringVar(&query.IP, "address", "", "client address (default: that of this connection)")
	syntax.Alias(cmd.Flags(), "address", "ip")
	cmd.Flags().StringToStringVar(&query.Labels, "label", nil, "client labels, as NAME=VALUE")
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

func (a *app) printEffective(e *client.ConfEffective) error {
	out := effectiveJSON{Area: e.Area, Group: e.Group, Hash: e.Hash, Values: []valueJSON{}}
	for i := range e.Values {
		v := &e.Values[i]
		origin := fmt.Sprintf("%s release %d", v.Origin.Path(), v.Origin.Release)
		if v.Origin.Gray != "" {
			origin = fmt.Sprintf("%s gray %s", v.Origin.Path(), v.Origin.Gray)
		}
		out.Values = append(out.Values, valueJSON{v.Key, v.Type, a.displayContent(*v), origin, v.Problems})
	}

	return a.Print(out, func(t *output.Table) {
		t.Row(fmt.Sprintf("group %s in area %s, version %s", e.Group, e.Area, e.Hash))
		if len(e.Withheld) > 0 {
			t.Row("Secrets omitted for lack of permission: " + strings.Join(e.Withheld, ", "))
		}

		if len(out.Values) == 0 && len(e.Withheld) > 0 {
			return
		}
		if len(out.Values) == 0 {
			t.Row(fmt.Sprintf("Clients receive no keys. To publish one: nekoq config publish %s/%s/KEY CONTENT", e.Area, e.Group))
			return
		}

		t.Row("KEY", "TYPE", "CONTENT", "ORIGIN", "PROBLEMS")
		for _, v := range out.Values {
			t.Row(v.Key, v.Type, output.Printable([]byte(v.Content), output.MaxValueWidth), v.Origin, strings.Join(v.Problems, "; "))
		}
	})
}

func (a *app) confEffective() *cobra.Command {
	var query client.ConfQuery
	cmd := &cobra.Command{
		Use: "effective GROUP", Short: "Show the configuration that a client receives, and its origin", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			query.Group = args[0]
			e, err := c.Conf().GetAll(ctx, query)
			if err != nil {
				return err
			}

			if query.Explain {
				return a.printExplanation(&e)
			}
			return a.printEffective(&e)
		}),
	}

	a.addQueryFlags(cmd, &query)
	cmd.Flags().BoolVar(&query.Explain, "explain", false,
		"show every candidate item, which one applies, and keys that the client does not receive")
	return cmd
}

func (a *app) confWatch() *cobra.Command {
	var query client.ConfQuery
	var count int
	cmd := &cobra.Command{
		Use: "watch GROUP", Short: "Watch the configuration that a client receives", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if query.IP != "" {
				return errs.Invalid("--address", query.IP, "no value: a watch uses the address of this connection")
			}
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				changes := make(chan *client.ConfSet)
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				l, err := c.Conf().Subscribe(ctx, client.ConfSubscription{
					Group: args[0], Key: query.Key, Area: query.Area, Client: query.Client, Labels: query.Labels, Wait: a.Timeout,
					OnChange: func(_, current *client.ConfSet) {
						select {
						case changes <- current:
						case <-ctx.Done():
						}
					},
				})
				if err != nil {
					return err
				}
				defer func() { cancel(); l.Close() }()

				current := l.Current()
				for seen := 1; ; seen++ {
					if err := a.printVersion(current); err != nil || seen == count {
						return err
					}
					select {
					case current = <-changes:
					case <-ctx.Done():
						return nil
					}
				}
			})
		},
	}
	a.addQueryFlags(cmd, &query)
	cmd.Flags().IntVarP(&count, "count", "n", 0, "exit after this many versions, counting the current one (0 is unlimited)")
	return cmd
}

// printVersion prints one version of a watched group.
func (a *app) printVersion(s *client.ConfSet) error {
	e := client.ConfEffective{Area: s.Area, Group: s.Group, Hash: s.Hash}
	for _, k := range s.Keys() {
		v, _ := s.Get(k)
		e.Values = append(e.Values, confapi.Value(v))
	}
	if a.Output != "json" {
		return a.printEffective(&e)
	}

	out := effectiveJSON{Area: s.Area, Group: s.Group, Hash: s.Hash, Values: []valueJSON{}}
	for _, v := range e.Values {
		out.Values = append(out.Values, valueJSON{v.Key, v.Type, a.displayContent(v), v.Origin.Path(), v.Problems})
	}
	return a.PrintJSONLine(out)
}

func (a *app) confListeners() *cobra.Command {
	var req client.ConfListeners
	cmd := &cobra.Command{
		Use: "listeners", Short: "List watching clients and the version each has", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Conf().ListenersOf(ctx, req)
			return a.PrintResponse(err, map[string]any{"listeners": all}, func(t *output.Table) { printListeners(t, all, req.Explain) })
		}),
	}
	cmd.Flags().StringVar(&req.Area, "area", "", "filter by area")
	cmd.Flags().StringVar(&req.Group, "group", "", "filter by group")
	cmd.Flags().StringVar(&req.Key, "key", "", "filter by key")
	cmd.Flags().BoolVar(&req.Explain, "explain", false, "show whether each client is up to date, and its canary releases")
	return cmd
}

func printListeners(t *output.Table, all []client.ConfListenerOf, explained bool) {
	header := []any{"CLIENT", "ADDRESS", "NODE", "LISTENER", "AREA", "GROUP", "KEY", "VERSION", "SINCE"}
	if explained {
		header = append(header, "CURRENT", "GRAY")
	}
	t.Row(header...)

	for i := range all {
		l := &all[i]
		row := []any{l.Client, l.Addr, l.Node, l.Door, l.Area, l.Group, l.Key, l.Hash, output.UTC(l.Since)}
		if explained {
			upToDate := "yes"
			if l.Behind {
				upToDate = "no"
			}
			row = append(row, upToDate, strings.Join(l.Gray, ","))
		}
		t.Row(row...)
	}
}
