// Package trace implements "nekoq trace" and "nekoq logs": span metrics, traces and logs.
package trace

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
	"nekoq/services/operation"
	"nekoq/traces/api"
)

// app builds the commands of this package for one invocation.
type app struct {
	*invocation.State
	logDetails bool // --details
}

// Command returns "nekoq trace".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "trace", Aliases: []string{"traces"},
		Short: "Find slow and failing services, and read their traces", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Find slow and failing services, and read their traces. Services send spans with an OpenTelemetry SDK.
Results cover all nodes; a warning on standard error names the nodes that did not respond.`,
		Example: `  nekoq trace services
  nekoq trace top shop --since 6h
  nekoq trace list shop --failed
  nekoq trace show 4bf92f3577b34da6a3ce929d0e0e4736`,
	}
	cmd.AddCommand(a.services(), a.top(), a.list(), a.show(), a.callMap(), a.sampling())
	a.CompleteSubcommands(cmd, a.serviceNames, "show")
	return cmd
}

func (a *app) serviceNames(ctx context.Context, c *client.Client, prefix string) []string {
	a.SuppressPartialListWarning = true
	list, _ := c.Traces().Services(ctx, api.Period{Since: operation.Duration(24 * time.Hour)}) // completion has no way to report an error
	services := slices.DeleteFunc(list.Services, func(s api.NamedFigures) bool { return printable(s.Name) != s.Name })
	return invocation.Candidates(services, prefix, func(s *api.NamedFigures) string { return s.Name })
}

func (a *app) services() *cobra.Command {
	cmd := &cobra.Command{
		Use: "services", Short: "List services with their requests, errors and latency", Args: cobra.NoArgs,
		Long: `List the services that sent spans or logs. Requests are server, consumer and root spans, weighted by sampling.
A span that only waits for work, such as a long poll, is not a request.`,
		Example: "  nekoq trace services --since 24h",
	}
	cmd.RunE = a.runWithPeriod(cmd, func(ctx context.Context, traces client.Traces, p api.Period, _ []string) error {
		list, err := traces.Services(ctx, p)
		a.warnIfIncomplete(list.Coverage, false /* incomplete */)
		if err == nil && len(list.Services) == 0 {
			a.Notef("no service sent spans or logs in this period; set OTEL_EXPORTER_OTLP_ENDPOINT to the HTTP address of a node")
		}
		return a.PrintResponse(err, list, func(t *output.Table) { showMetrics(t, "SERVICE", "REQUESTS", list.Services) })
	})
	return cmd
}

func (a *app) top() *cobra.Command {
	cmd := &cobra.Command{
		Use: "top SERVICE", Short: "Show the count, errors and latency of each operation of a service", Args: cobra.ExactArgs(1),
		Long:    "Show the figures of each operation of a service, the most frequent first. With -o json, the result also has them by time.",
		Example: "  nekoq trace top shop --since 1h",
	}
	cmd.RunE = a.runWithPeriod(cmd, func(ctx context.Context, traces client.Traces, p api.Period, args []string) error {
		m, err := traces.Metrics(ctx, api.MetricsRequest{Service: args[0], Period: p})
		a.warnIfIncomplete(m.Coverage, false /* incomplete */)
		if err == nil && len(m.Operations) == 0 {
			a.Notef(`service %q sent no spans in this period; see "nekoq trace services"`, args[0])
		}
		return a.PrintResponse(err, m, func(t *output.Table) { showMetrics(t, "OPERATION", "SPANS", m.Operations) })
	})
	return cmd
}

func showMetrics(t *output.Table, nameHeader, countHeader string, rows []api.NamedFigures) {
	t.Row(nameHeader, countHeader, "ERRORS", "ERROR RATE", "P50", "P95", "P99")
	for _, r := range rows {
		if r.Count == 0 {
			t.Row(r.Name, 0, 0, "", "", "", "")
			continue
		}
		t.Row(r.Name, fmt.Sprintf("%.0f", r.Count), fmt.Sprintf("%.0f", r.Errors),
			formatPercent(r.Errors/r.Count, 3), formatDuration(r.P50), formatDuration(r.P95), formatDuration(r.P99))
	}
}

func (a *app) list() *cobra.Command {
	var req api.FindRequest
	cmd := &cobra.Command{
		Use: "list [SERVICE]", Short: "Find traces by service, status, duration or attribute", Args: cobra.MaximumNArgs(1),
		Long: `List the traces that have a span which matches all the flags. Each row shows the longest such span.
Without a service, it searches all that you may read.`,
		Example: `  nekoq trace list shop --failed
  nekoq trace list shop --slow --operation 'GET /cart' --since 24h
  nekoq trace list --attr order.id=4711`,
	}
	f := cmd.Flags()
	f.BoolVar(&req.Failed, "failed", false, "only traces in which a span of the service failed")
	f.BoolVar(&req.Succeeded, "succeeded", false, "only traces in which no span failed")
	slow := f.Bool("slow", false, "list the slowest traces instead of the newest")
	f.StringVar(&req.Operation, "operation", "", "only spans with this name")
	syntax.DurationFlag(f, &req.MinDuration, "min-duration", "only spans that took at least this long")
	syntax.DurationFlag(f, &req.MaxDuration, "max-duration", "only spans that took at most this long")
	attributes := f.StringArray("attr", nil, "only spans with this attribute or resource attribute, as KEY=VALUE; repeatable")
	f.IntVarP(&req.Limit, "limit", "n", 20, "maximum number of traces, up to 1000")

	cmd.RunE = a.runWithPeriod(cmd, func(ctx context.Context, traces client.Traces, p api.Period, args []string) (err error) {
		if err := checkLimit(req.Limit); err != nil {
			return err
		}
		if req.Service, err = optionalService(args); err != nil {
			return err
		}
		if req.Attributes, err = attributeFilter(*attributes); err != nil {
			return err
		}
		req.Period = p
		if *slow {
			req.Order = api.Slowest
		}

		list, err := traces.Find(ctx, req)
		a.warnIfIncomplete(list.Coverage, list.Incomplete)
		if len(list.Traces) == req.Limit {
			a.Notef("the list ends at --limit %d, and there may be more; raise it, or go on with --until", req.Limit)
		}
		return a.PrintResponse(err, list, func(t *output.Table) { showMatches(t, list.Traces, req.Service == "") })
	})
	return cmd
}

func showMatches(t *output.Table, matches []api.TraceMatch, withService bool) {
	row := func(service string, cells ...any) {
		if withService {
			cells = append(cells, service)
		}
		t.Row(cells...)
	}

	row("SERVICE", "TRACE", "STARTED", "DURATION", "STATUS", "OPERATION")
	for _, m := range matches {
		status := "ok"
		if m.Error {
			status = "error"
		}
		row(m.Service, m.TraceID, output.UTC(m.Start), formatDuration(m.Duration), status, m.Operation)
	}
}

func (a *app) callMap() *cobra.Command {
	cmd := &cobra.Command{
		Use: "map", Short: "List the calls between services", Args: cobra.NoArgs,
		Long: "List which service calls which. The counts are those of a sample of traces, not totals.",
	}
	cmd.RunE = a.runWithPeriod(cmd, func(ctx context.Context, traces client.Traces, p api.Period, _ []string) error {
		m, err := traces.Map(ctx, p)
		a.warnIfIncomplete(m.Coverage, false /* incomplete */)
		return a.PrintResponse(err, m, func(t *output.Table) {
			t.Row("FROM", "TO", "CALLS", "ERRORS")
			for _, call := range m.Calls {
				t.Row(call.From, call.To, call.Count, call.Errors)
			}
			t.Text("\nin a sample of " + output.Count(m.Traces, "trace") + "\n")
		})
	})
	return cmd
}

// warnIfIncomplete warns on standard error if nodes did not respond or the search stopped early.
func (a *app) warnIfIncomplete(c api.Coverage, incomplete bool) {
	if len(c.MissingNodes) > 0 {
		a.Notef("the result is incomplete: no response from %s", printable(strings.Join(c.MissingNodes, ", ")))
	}
	if incomplete {
		a.Notef("the search stopped before the start of the period; narrow it with --since, --until or a filter")
	}
}
