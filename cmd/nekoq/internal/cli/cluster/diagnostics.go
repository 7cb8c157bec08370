package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/bytesize"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

func (a *app) clusterAttention() *cobra.Command {
	return &cobra.Command{
		Use: "attention", Short: "List current problems and how to fix them", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			resp, err := client.Call(ctx, c, &api.GetAttention, &api.NodeRequest{})
			a.WarnIfFiltered(err == nil && resp.Filtered)
			return a.PrintResponse(err, resp, func(t *output.Table) {
				if len(resp.Notices) == 0 {
					t.Row("nothing needs attention")
				}
				for _, n := range resp.Notices {
					text := strings.TrimSuffix(n.Text, ".")
					t.Row(fmt.Sprintf("%s  %s (since %s)", n.Severity, text, output.UTC(n.Since)))
					t.Row("      " + n.Remedy)
					if n.Runbook != "" {
						t.Row("      Runbook: " + n.Runbook)
					}
				}
			})
		}),
	}
}

func (a *app) clusterDisk() *cobra.Command {
	return &cobra.Command{
		Use: "disk [ID]", Short: "Show what uses a node's disk", Args: cobra.MaximumNArgs(1),
		Long: `Show what uses the disk of a node (default: the connected node), largest first. Queues, topics,
event logs and streams that you may not see are added up without their names.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			usage, err := client.Call(ctx, c, &api.GetDiskUsage, &api.NodeRequest{OnNode: syntax.OptionalNode(args)})
			return a.PrintResponse(err, usage, func(t *output.Table) {
				t.Row("SIZE", "USED BY")
				for _, item := range usage.Items {
					t.Row(bytesize.Format(item.Bytes), item.Label())
				}
				t.Text(fmt.Sprintf("\nnode %s has %s free of %s\n", usage.Node, bytesize.Format(usage.FreeBytes), bytesize.Format(usage.TotalBytes)))
			})
		}),
	}
}

func (a *app) clusterSettings() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "settings [ID]", Short: "Show a node's effective settings and their sources", Args: cobra.MaximumNArgs(1),
		Long: `Show the effective settings of a node (default: the connected node) and their sources. Secrets are
hidden. "nekoq settings print" shows what a server on this machine would start with.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := client.Call(ctx, c, &api.GetSettings, &api.NodeRequest{OnNode: syntax.OptionalNode(args)})
			if err != nil {
				return err
			}

			if !all {
				s.Settings = slices.DeleteFunc(s.Settings, func(setting api.Setting) bool { return setting.Origin == "default" })
			}
			return a.Print(s, func(t *output.Table) {
				t.Row("KEY", "VALUE", "FROM")
				for _, setting := range s.Settings {
					from := setting.Origin
					if setting.Source != "" {
						from += " " + setting.Source
					}
					t.Row(setting.Key, setting.Value, from)
				}
			})
		}),
	}

	cmd.Flags().BoolVar(&all, "all", false, "include settings that have their default value")
	return cmd
}

func (a *app) clusterLog() *cobra.Command {
	var (
		req    api.LogRequest
		follow bool
	)
	cmd := &cobra.Command{
		Use: "log [ID]", Short: "Show a node's recent log lines", Args: cobra.MaximumNArgs(1),
		Long: `Show the recent log lines of a node (default: the connected node). Each node keeps half a megabyte
of them in memory, wherever its standard error goes.`,
		Example: `  nekoq cluster log n2 --level warn
  nekoq cluster log --search "raft -heartbeat" --follow`,
		RunE: func(cmd *cobra.Command, args []string) error {
			req.OnNode = syntax.OptionalNode(args)
			if follow {
				return a.WithRetryingClient(func(c *client.Client) error { return a.followLog(cmd.Context(), c, req) })
			}
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				log, err := client.Call(ctx, c, &api.GetLog, &req)
				if err == nil && len(log.Lines) == cmp.Or(req.Limit, defaultLogLines) {
					a.Notef("showing the newest %s; raise --limit for older ones", output.Count(len(log.Lines), "line"))
				}
				return a.PrintResponse(err, log, func(*output.Table) {
					for i := range log.Lines {
						a.printLogLine(&log.Lines[i])
					}
				})
			})
		},
	}

	cmd.Flags().StringVar(&req.Level, "level", "", "minimum log level: debug, info, warn or error")
	cmd.Flags().StringVar(&req.Query, "search", "", "words that a line must contain; a leading - excludes a word")
	syntax.Alias(cmd.Flags(), "search", "match")
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 0, "maximum number of past lines (default 200)")
	syntax.Alias(cmd.Flags(), "limit", "tail")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new lines until interrupted")
	return cmd
}

// defaultLogLines is the number of lines that a node returns without a limit.
const defaultLogLines = 200

// followLog prints a node's log lines as they arrive, and resumes after a reconnect.
func (a *app) followLog(ctx context.Context, c *client.Client, req api.LogRequest) error {
	if req.Node == "" { // pin the node, because a reconnect may reach one with a different log
		n, err := c.Node(ctx)
		if err != nil {
			return err
		}
		req.Node = n.ID
	}

	lines, err := client.Watch(ctx, c, &api.FollowLog, func() *api.LogRequest { r := req; return &r })
	if err != nil {
		return err
	}
	defer lines.Close()

	for {
		line, err := lines.Next(ctx)
		if err != nil {
			return err
		}
		req.After = line.Number
		if a.Output == "json" {
			err = a.PrintJSONLine(line)
		} else {
			a.printLogLine(line)
		}
		if err != nil {
			return err
		}
	}
}

func (a *app) printLogLine(l *api.LogLine) {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %-5s %s", l.Time.UTC().Format("2006-01-02T15:04:05.000Z"),
		strings.ToUpper(l.Level), output.Printable([]byte(l.Text), 0))
	for _, attr := range l.Attributes {
		fmt.Fprintf(&b, " %s=%s", attr.Name, output.Printable([]byte(attr.Value), 0))
	}
	fmt.Fprintln(a.Stdout, b.String())
}

func (a *app) clusterHistory() *cobra.Command {
	req := api.HistoryRequest{Since: operation.Duration(10 * time.Minute), Step: operation.Duration(time.Minute)}

	cmd := &cobra.Command{
		Use: "history [ID]", Short: "Show a node's rates and latencies for the last hour", Args: cobra.MaximumNArgs(1),
		Long:    "Show the rates and latencies of a node (default: the connected node) for the last hour.",
		Example: "  nekoq cluster history n1 --since 10m --step 1m --series writes,commit_p99",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.OnNode = syntax.OptionalNode(args)
			h, err := client.Call(ctx, c, &api.GetHistory, &req)
			return a.PrintResponse(err, h, func(t *output.Table) { printHistory(t, h) })
		}),
	}

	cmd.Flags().BoolVar(&req.Cluster, "cluster", false, "aggregate all nodes")
	cmd.Flags().StringVar(&req.Series, "series", "writes,requests,errors,request_p99,commit_p99,sync_p99,cpu,memory",
		"comma-separated series to show; \"\" shows all")
	syntax.DurationFlag(cmd.Flags(), &req.Since, "since", "time range to show, at most 1h")
	syntax.DurationFlag(cmd.Flags(), &req.Step, "step", "interval between rows, a multiple of 10s")
	return cmd
}

func printHistory(t *output.Table, h *api.History) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(h.Series)), func(name string) bool { return name == "time" })
	header := []any{"TIME"}
	for _, name := range names {
		header = append(header, strings.ToUpper(name))
	}
	t.Row(header...)
	for i, unixTime := range h.Series["time"] {
		row := []any{output.UTC(time.Unix(int64(*unixTime), 0))}
		for _, name := range names {
			if v := h.Series[name][i]; v != nil {
				row = append(row, fmt.Sprintf("%.4g", *v))
			} else {
				row = append(row, "")
			}
		}
		t.Row(row...)
	}
}
