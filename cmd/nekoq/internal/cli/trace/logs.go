package trace

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/traces/api"
)

var levels = []string{"trace", "debug", "info", "warn", "error", "fatal"}

// LogsCommand returns "nekoq logs".
func LogsCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var req api.LogsRequest
	cmd := &cobra.Command{
		Use: "logs [SERVICE]", Short: "Search and follow the logs of services",
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: a.Complete(a.serviceNames),
		Long: `Print the newest matching log records, oldest first: time, level, service, host, text and attributes.
They include the output of apps. With -o json, each record is one line.
A warning on standard error names the nodes that did not respond.`,
		Example: `  nekoq logs shop --level warn --since 24h
  nekoq logs --search 'payment declined' -f
  nekoq logs shop --attr k8s.pod.name=shop-2b41 --details
  nekoq logs --trace 4bf92f3577b34da6a3ce929d0e0e4736`,
	}

	f := cmd.Flags()
	f.StringVar(&req.Host, "host", "", "only records from this host")
	f.StringVar(&req.Level, "level", "", "lowest level: "+strings.Join(levels, ", "))
	f.StringVar(&req.Query, "search", "", "only records that contain all these `WORDS`, in any case")
	syntax.Alias(f, "search", "grep")
	f.StringVar(&req.TraceID, "trace", "", "only records of the trace with this `ID`, by default of any age")
	attributes := f.StringArray("attr", nil, "only records with this attribute or resource attribute, as KEY=VALUE; repeatable")
	f.BoolVar(&a.logDetails, "details", false, "also print the event name, logger and resource attributes, which -o json always has")
	f.IntVarP(&req.Limit, "limit", "n", 100, "maximum number of past records, up to 1000")
	syntax.Alias(f, "limit", "tail")
	follow := f.BoolP("follow", "f", false, "print new records until interrupted")
	period := addPeriodFlags(cmd)
	_ = cmd.RegisterFlagCompletionFunc("level", cobra.FixedCompletions(levels, cobra.ShellCompDirectiveNoFileComp)) // the flag exists

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if req.Service, err = optionalService(args); err != nil {
			return err
		}
		if req.Period, err = period.parse(); err != nil {
			return err
		}
		if err := checkLimit(req.Limit); err != nil {
			return err
		}
		if req.Attributes, err = attributeFilter(*attributes); err != nil {
			return err
		}
		req.Level = strings.ToLower(req.Level)

		if !*follow {
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return a.searchLogs(ctx, c.Traces(), req) })
		}
		if period.until != "" {
			return errs.New(errs.InvalidArgument, "--until cannot be combined with --follow")
		}
		return a.WithRetryingClient(func(c *client.Client) error { return a.followLogs(cmd.Context(), c.Traces(), req) })
	}
	return cmd
}

func (a *app) searchLogs(ctx context.Context, traces client.Traces, req api.LogsRequest) error {
	list, err := traces.Logs(ctx, req)
	if err != nil {
		return err
	}

	a.warnIfIncomplete(list.Coverage, list.Incomplete)
	if len(list.Records) == req.Limit {
		a.Notef("showing the newest %s; use --limit or --until for older ones", output.Count(req.Limit, "record"))
	}
	return a.printRecords(list.Records)
}

// followLogs prints records until ctx ends. It reports each outage once.
func (a *app) followLogs(ctx context.Context, traces client.Traces, req api.LogsRequest) error {
	var missing []string
	var lastErr error
	failures := 0
	for list, err := range traces.FollowLogs(ctx, req) {
		if ctx.Err() != nil {
			return nil
		}
		lastErr = err
		if err != nil {
			// A permanent error ends the iteration, so only a second error shows that the client is retrying.
			if failures++; failures == 2 {
				a.Notef("retrying: %s", printable(errs.From(err).Message))
			}
			continue
		}
		failures = 0

		if list.Incomplete || !slices.Equal(list.MissingNodes, missing) {
			a.warnIfIncomplete(list.Coverage, list.Incomplete)
		}
		missing = list.MissingNodes
		if err := a.printRecords(list.Records); err != nil {
			return err
		}
	}
	return lastErr
}

func (a *app) printRecords(records []api.LogRecord) (err error) {
	for i := range records {
		err = a.PrintJSONOrText(&records[i], formatRecord(&records[i], a.logDetails))
		if err != nil {
			return err
		}
	}
	return nil
}

// formatRecord formats a log record. It indents the continuation lines of the body, so that they cannot
// be mistaken for records.
func formatRecord(r *api.LogRecord, details bool) string {
	body := strings.ReplaceAll(output.Neutralize(strings.TrimRight(r.Body, "\r\n")), "\n", "\n    ")
	line := fmt.Sprintf("%s %-5s %s %s %s%s", r.Time.UTC().Format(timeLayout), strings.ToUpper(output.OrDash(r.Level)),
		quoteIfNeeded(r.Service), quoteIfNeeded(output.OrDash(r.Host)), body, formatAttributes(r.Attributes))
	if details {
		names := []api.Attribute{{Key: api.EventNameKey, Value: r.EventName}, {Key: api.ScopeNameKey, Value: r.Scope}}
		names = slices.DeleteFunc(names, func(a api.Attribute) bool { return a.Value == "" })
		line += formatAttributes(slices.Concat(names, r.ScopeAttributes, r.Resource))
	}
	if r.TraceID != "" {
		line += " trace=" + r.TraceID
	}
	return line + "\n"
}
