// Package audit implements "nekoq audit": the audit log.
package audit

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/audit/api"
	"nekoq/services/errs"
)

// filterFlags holds the flags that select audit entries.
type filterFlags struct {
	api.Filter
	key          string
	refused      bool
	since, until string
}

func (filter *filterFlags) register(f *pflag.FlagSet) {
	f.StringVar(&filter.key, "key", "", "filter by key; short for --kind key --name KEY")
	f.StringVar(&filter.Who, "who", "", "filter by user, such as alice")
	f.StringVar(&filter.Action, "action", "", "filter by action, such as create, change, delete, publish, run or read")
	f.StringVar(&filter.Kind, "kind", "", "filter by resource kind, such as key, config, topic, queue, job, auth or system")
	f.StringVar(&filter.Name, "name", "", "filter by resource name")
	f.StringVar(&filter.Prefix, "prefix", "", "filter by resource name prefix")
	f.StringVar(&filter.Door, "listener", "", "filter by listener: http, native, etcd, nats, consul, grpc, amqp, or internal for NekoQ itself")
	syntax.Alias(f, "listener", "door")
	f.StringVar(&filter.From, "address", "", "filter by client address")
	syntax.Alias(f, "address", "from")
	f.StringVar(&filter.since, "since", "", "start of the time range, such as 2h (ago) or 2026-12-31T08:00:00Z")
	f.StringVar(&filter.until, "until", "", "end of the time range, such as 1h (ago) or 2026-12-31T09:00:00Z")
	f.Uint64Var(&filter.Revision, "revision", 0, "filter by the store revision of the change")
	syntax.Alias(f, "revision", "store-revision")
	f.StringVar(&filter.RequestID, "request", "", "filter by request ID")
	f.BoolVar(&filter.refused, "refused", false, "only rejected requests; --refused=false shows only accepted ones")
}

// parse completes the embedded Filter from the flags that are not bound to its fields.
func (filter *filterFlags) parse(f *pflag.FlagSet) (err error) {
	if filter.key != "" {
		if (filter.Kind != "" && filter.Kind != "key") || filter.Name != "" {
			return errs.New(errs.InvalidArgument, "--key cannot be combined with --kind or --name")
		}
		filter.Kind, filter.Name = "key", filter.key
	}
	if f.Changed("refused") {
		filter.Result = "done"
		if filter.refused {
			filter.Result = "refused"
		}
	}
	if filter.Since, err = syntax.ParseTime("--since", filter.since); err != nil {
		return err
	}
	filter.Until, err = syntax.ParseTime("--until", filter.until)
	return err
}

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq audit".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var filter filterFlags
	var req api.ListRequest
	cmd := &cobra.Command{
		Use: "audit", Short: "Search the audit log", Args: cobra.NoArgs,
		Long: `Search the audit log, newest first. It records changes to keys, configuration, topics, queues, jobs,
users and the cluster, rejected requests, and reads of users, tokens and exports. With -o json,
entries include the request ID and fingerprints of the old and new value.`,
		Example: `  nekoq audit --key app/db --action delete
  nekoq audit --who alice --since 2h
  nekoq audit --kind config --prefix prod/ --action publish
  nekoq audit --refused`,
	}
	filter.register(cmd.Flags())
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 20, "maximum number of entries (0 is unlimited)")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := filter.parse(cmd.Flags()); err != nil {
			return err
		}
		req.Filter = filter.Filter
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			page, err := a.search(ctx, c, &req)
			return a.PrintResponse(err, page, func(t *output.Table) {
				for i := range page.Lines {
					l := &page.Lines[i]
					revisions := "store revision " + strconv.FormatUint(l.Revision, 10)
					if l.KeyRevision != 0 {
						revisions = "key revision " + strconv.FormatUint(l.KeyRevision, 10) + ", " + revisions
					}
					t.Row(output.Time(l.Time), l.Say(), revisions)
				}
				switch {
				case page.Off:
					t.Row("the audit log is disabled (audit.enabled = false)")
				case len(page.Lines) == 0 && page.Since.IsZero():
					t.Row("the audit log is empty")
				case len(page.Actions) > 0:
					t.Row("no entry has the action " + strconv.Quote(req.Action) + "; recorded actions: " + strings.Join(page.Actions, ", "))
				case len(page.Lines) == 0:
					t.Row("no matching entries since " + output.Time(page.Since) + ", when the audit log begins")
				case page.NextPageToken != "":
					t.Text("...\n")
				}
			})
		})
	}

	cmd.AddCommand(a.auditVerify(), a.auditExport())
	return cmd
}

// search returns the entries up to the limit of req as one page.
func (a *app) search(ctx context.Context, c *client.Client, req *api.ListRequest) (*api.Lines, error) {
	var last api.Lines
	lines, next, err := invocation.ListUpTo(ctx, a.State, c, &api.List, req, &req.Page, func(page *api.Lines) ([]api.Line, string) {
		last = *page
		return page.Lines, page.NextPageToken
	})

	last.Lines, last.NextPageToken = lines, next
	if len(lines) > 0 {
		last.Actions = nil // the last page may have been empty
	}
	return &last, err
}

func (a *app) auditVerify() *cobra.Command {
	var req api.VerifyRequest
	cmd := &cobra.Command{
		Use: "verify", Short: "Check the audit log for tampering", Args: cobra.NoArgs,
		Long: `Check that no entry was changed or removed: each block of entries contains the hash of the previous
block. Store the printed head outside the cluster and pass it as --head next time. This detects
tampering even by an attacker who can write to every node's files.`,
	}
	cmd.Flags().StringVar(&req.Head, "head", "", "head hash printed by an earlier verification")
	cmd.Flags().StringVar(&req.Node, "node", "", "node whose copy to verify (default: the connected node)")

	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, _ []string) error {
		result, err := client.Call(ctx, c, &api.Verify, &req)
		err = a.PrintResponse(err, result, func(t *output.Table) {
			if result.Broken > 0 {
				t.Row("BROKEN at entry " + strconv.FormatUint(result.Broken, 10) + ": " + result.Reason)
				return
			}
			if result.Lines == 0 {
				t.Row("the audit log is empty")
				return
			}
			if !result.OK {
				t.Text("UNVERIFIED: " + result.Reason + "\n")
				t.Row("head", result.Head)
				return
			}
			t.Row("intact: "+output.Count(result.Lines, "entry"), "since "+output.Time(result.Since))
			t.Row("head", result.Head)
		})
		if err == nil && !result.OK {
			return exit.Status(exit.Conflict)
		}
		return err
	})
	return cmd
}

func (a *app) auditExport() *cobra.Command {
	var filter filterFlags
	var after uint64
	cmd := &cobra.Command{
		Use: "export", Short: "Export the audit log as JSON lines, oldest first", Args: cobra.NoArgs,
		Example: `  nekoq audit export > audit.ndjson
  nekoq audit export --after "$(tail -n 1 audit.ndjson | jq -s '.[0].number // 0')" >> audit.ndjson`,
	}
	filter.register(cmd.Flags())
	cmd.Flags().Uint64Var(&after, "after", 0, "export only entries after this number, such as the last of the previous export")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := filter.parse(cmd.Flags()); err != nil {
			return err
		}
		return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
			// After a reconnect, the export resumes after the last entry received.
			request := func() *api.ExportRequest { return &api.ExportRequest{Filter: filter.Filter, After: after} }
			return invocation.ReadStream(ctx, c, &api.Export, request, func(line *api.Line) error {
				after = line.Number
				return a.PrintJSONLine(line)
			})
		})
	}
	return cmd
}
