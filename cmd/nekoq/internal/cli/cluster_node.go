package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// of gives the optional argument that names a node; without it the server that answers is
// meant.
func of(args []string) operation.OnNode {
	if len(args) == 0 {
		return operation.OnNode{}
	}
	return operation.OnNode{Node: args[0]}
}

func (a *app) clusterAttention() *cobra.Command {
	return &cobra.Command{
		Use: "attention", Short: "Tell what needs attention, and what to do about it", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			found, err := client.Call(ctx, c, &api.GetAttention, &api.NodeRequest{})
			return a.answer(err, found, func(t *table) {
				if len(found.Notices) == 0 {
					t.row("nothing needs attention")
				}
				for _, n := range found.Notices {
					t.row(fmt.Sprintf("%s  %s: %s (since %s)", n.Severity, n.Subject, n.Text, n.Since.UTC().Format(time.RFC3339)))
					t.row("      " + n.Remedy)
				}
			})
		}),
	}
}

func (a *app) clusterSettings() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "settings [ID]", Short: "Show the settings in force on a server, and where each came from", Args: cobra.MaximumNArgs(1),
		Long: `Show the settings in force on the server that answers, or on the member named. Without --all those that are defaults are left
out. Secrets are hidden. "nekoq settings print" shows what a server would start with here.`,
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := client.Call(ctx, c, &api.GetSettings, &api.NodeRequest{OnNode: of(args)})
			if err != nil {
				return err
			}

			if !all {
				s.Settings = slices.DeleteFunc(s.Settings, func(one api.Setting) bool { return one.Origin == "default" })
			}
			return a.emit(s, func(t *table) {
				t.row("KEY", "VALUE", "FROM")
				for _, one := range s.Settings {
					from := one.Origin
					if one.Source != "" {
						from += " " + one.Source
					}
					t.row(one.Key, one.Value, from)
				}
			})
		}),
	}

	cmd.Flags().BoolVar(&all, "all", false, "also those that are defaults")
	return cmd
}

func (a *app) clusterLog() *cobra.Command {
	var (
		q      api.LogRequest
		follow bool
	)
	cmd := &cobra.Command{
		Use: "log [ID]", Short: "Show the last lines of a server's log", Args: cobra.MaximumNArgs(1),
		Long: `Show the last lines of the log of the server that answers, or of the member named. A server keeps half a megabyte of them in
memory, whatever its standard error goes to.`,
		Example: `  nekoq cluster log n2 --level warn
  nekoq cluster log --match "raft -heartbeat" --follow`,
		RunE: func(cmd *cobra.Command, args []string) error {
			q.OnNode = of(args)
			if follow {
				return a.patiently(func(c *client.Client) error { return a.followLog(cmd.Context(), c, q) })
			}
			return a.online(cmd, func(ctx context.Context, c *client.Client) error {
				log, err := client.Call(ctx, c, &api.GetLog, &q)
				if err != nil {
					return err
				}
				return a.emit(log, func(*table) {
					for i := range log.Lines {
						a.printLine(&log.Lines[i])
					}
				})
			})
		},
	}

	cmd.Flags().StringVar(&q.Level, "level", "", "least level: debug, info, warn or error")
	cmd.Flags().StringVar(&q.Query, "match", "", "words that a line must have; with a minus in front, must not have")
	cmd.Flags().IntVar(&q.Limit, "limit", 0, "most lines to begin with; 0 is 200")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on with new lines until interrupted")
	return cmd
}

// followLog prints lines as they come, over the loss of servers too.
func (a *app) followLog(ctx context.Context, c *client.Client, q api.LogRequest) error {
	if q.Node == "" { // after a lost connection another server may answer, which has another log
		n, err := c.Node(ctx)
		if err != nil {
			return err
		}
		q.Node = n.ID
	}

	lines, err := client.Watch(ctx, c, &api.FollowLog, func() *api.LogRequest { r := q; return &r })
	if err != nil {
		return err
	}
	defer lines.Close()

	for {
		line, err := lines.Next(ctx)
		if err != nil {
			return err
		}
		q.After = line.Number
		if a.output == "json" {
			err = a.line(line)
		} else {
			a.printLine(line)
		}
		if err != nil {
			return err
		}
	}
}

func (a *app) printLine(l *api.LogLine) {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %-5s %s", l.Time.UTC().Format("2006-01-02T15:04:05.000Z"), strings.ToUpper(l.Level), printable([]byte(l.Text), 0))
	for _, at := range l.Attributes {
		fmt.Fprintf(&b, " %s=%s", at.Name, printable([]byte(at.Value), 0))
	}
	fmt.Fprintln(a.Stdout, b.String())
}

func (a *app) clusterHistory() *cobra.Command {
	var (
		q           api.HistoryRequest
		since, step time.Duration
	)

	cmd := &cobra.Command{
		Use: "history [ID]", Short: "Show rates and latencies of the last hour", Args: cobra.MaximumNArgs(1),
		Long:    "Show rates and latencies of the last hour of the server that answers, or of the member named.",
		Example: "  nekoq cluster history n1 --since 10m --step 1m --series writes,commit_p99",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			q.OnNode, q.Since, q.Step = of(args), operation.Duration(since), operation.Duration(step)
			h, err := client.Call(ctx, c, &api.GetHistory, &q)
			return a.answer(err, h, func(t *table) { historyTable(t, h) })
		}),
	}

	cmd.Flags().BoolVar(&q.Cluster, "cluster", false, "of all members put together")
	cmd.Flags().StringVar(&q.Series, "series", "writes,requests,errors,request_p99,commit_p99,sync_p99,cpu,memory", "names with commas between them; \"\" is all")
	cmd.Flags().DurationVar(&since, "since", 10*time.Minute, "how far to look back, 1h at most")
	cmd.Flags().DurationVar(&step, "step", time.Minute, "time between two lines, a multiple of 10s")
	return cmd
}

func historyTable(t *table, h *api.History) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(h.Series)), func(name string) bool { return name == "time" })
	head := []any{"TIME"}
	for _, name := range names {
		head = append(head, strings.ToUpper(name))
	}
	t.row(head...)
	for i, at := range h.Series["time"] {
		row := []any{time.Unix(int64(*at), 0).UTC().Format(time.RFC3339)}
		for _, name := range names {
			if v := h.Series[name][i]; v != nil {
				row = append(row, fmt.Sprintf("%.4g", *v))
			} else {
				row = append(row, "")
			}
		}
		t.row(row...)
	}
}
