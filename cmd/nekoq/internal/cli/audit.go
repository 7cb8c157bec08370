package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/services/audit/api"
	"nekoq/services/errs"
)

// auditFilter are the flags that choose lines.
type auditFilter struct {
	api.Filter
	key          string
	refused      bool
	since, until string
}

func (q *auditFilter) flags(f *pflag.FlagSet) {
	f.StringVar(&q.key, "key", "", "what was done to this key: short for --kind key --name KEY")
	f.StringVar(&q.Who, "who", "", "who did it, such as alice")
	f.StringVar(&q.Action, "action", "", "what was done: create, change, delete, publish, run, read and so on")
	f.StringVar(&q.Kind, "kind", "", "kind of what it was done to, as rules have it: key, config, topic, queue, job, auth, system and so on")
	f.StringVar(&q.Name, "name", "", "name of what it was done to")
	f.StringVar(&q.Prefix, "prefix", "", "what the name begins with")
	f.StringVar(&q.Door, "door", "", "door that it came through: http, native, etcd, nats, consul; internal is NekoQ itself")
	f.StringVar(&q.From, "from", "", "address that it came from")
	f.StringVar(&q.since, "since", "", "nothing before this: 2h, or 2026-12-31T08:00:00Z")
	f.StringVar(&q.until, "until", "", "nothing after this")
	f.Uint64Var(&q.Revision, "revision", 0, "the change that has this store revision")
	f.StringVar(&q.RequestID, "request", "", "what the request with this id did")
	f.BoolVar(&q.refused, "refused", false, "only what was refused; --refused=false is only what was done")
}

// read makes the filter of the flags.
func (q *auditFilter) read(f *pflag.FlagSet) (err error) {
	if q.key != "" {
		if q.Kind != "" && q.Kind != "key" || q.Name != "" {
			return errs.New(errs.InvalidArgument, "--key says the kind and the name: leave --kind and --name out")
		}
		q.Kind, q.Name = "key", q.key
	}
	if f.Changed("refused") {
		if q.Result = "done"; q.refused {
			q.Result = "refused"
		}
	}
	if q.Since, err = parseMoment("--since", q.since); err != nil {
		return err
	}
	q.Until, err = parseMoment("--until", q.until)
	return err
}

func (a *app) audit() *cobra.Command {
	var q auditFilter
	var r api.ListRequest
	cmd := &cobra.Command{
		Use: "audit", Short: "See who has done what: changed a key, published, been refused", Args: cobra.NoArgs,
		Long: `See who has done what, the newest first: changes of keys, configuration, topics, queues, jobs, users and the cluster; refusals; and who has read users, tokens or exports.
With -o json the lines also have the id of the request, and what stands for the value before and after.`,
		Example: `  nekoq audit --key app/db --action delete
  nekoq audit --who alice --since 2h
  nekoq audit --kind config --prefix prod/ --action publish
  nekoq audit --refused`,
	}
	q.flags(cmd.Flags())
	cmd.Flags().IntVar(&r.Limit, "limit", 20, "most lines")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := q.read(cmd.Flags()); err != nil {
			return err
		}
		r.Filter = q.Filter
		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			page, err := client.Call(ctx, c, &api.List, &r)
			return a.answer(err, page, func(t *table) {
				for i := range page.Lines {
					l := &page.Lines[i]
					t.row(moment(l.Time), l.Say(), "store revision "+strconv.FormatUint(l.Revision, 10))
				}
				switch {
				case page.Off:
					t.row("nothing is kept at present: audit.enabled is false")
				case len(page.Lines) == 0 && page.Since.IsZero():
					t.row("there are no lines yet")
				case len(page.Actions) > 0:
					t.row("no line has the action " + strconv.Quote(r.Action) + "; there are: " + strings.Join(page.Actions, ", "))
				case len(page.Lines) == 0:
					t.row("nobody has done that since " + moment(page.Since) + ", when lines begin")
				case page.NextPageToken != "":
					t.text("...\n")
				}
			})
		})
	}

	cmd.AddCommand(a.auditVerify(), a.auditExport())
	return cmd
}

func (a *app) auditVerify() *cobra.Command {
	var r api.VerifyRequest
	cmd := &cobra.Command{
		Use: "verify", Short: "Check that nobody has changed old lines", Args: cobra.NoArgs,
		Long: `Check that nobody has changed or removed old lines: each block of lines has the hash of the one before it.
Keep the head that it prints outside of the cluster, and give it as --head the next time: then even somebody who can write all files of all nodes can't change what was before.`,
	}
	cmd.Flags().StringVar(&r.Head, "head", "", "head that an earlier check has printed")
	cmd.Flags().StringVar(&r.Node, "node", "", "node whose copy is checked; without it the one that is asked")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			v, err := client.Call(ctx, c, &api.Verify, &r)
			err = a.answer(err, v, func(t *table) {
				if !v.OK {
					t.row("BROKEN at line " + strconv.FormatUint(v.Broken, 10) + ": " + v.Reason)
					return
				}
				if v.Lines == 0 {
					t.row("there are no lines yet")
					return
				}
				t.row("whole: "+many(v.Lines, "line"), "since "+moment(v.Since))
				t.row("head", v.Head)
			})
			if err == nil && !v.OK {
				return commandExit(exitConflict)
			}
			return err
		})
	}
	return cmd
}

func (a *app) auditExport() *cobra.Command {
	var q auditFilter
	var after uint64
	cmd := &cobra.Command{
		Use: "export", Short: "Print lines as JSON, one a line, the oldest first", Args: cobra.NoArgs,
		Example: `  nekoq audit export > audit.ndjson
  nekoq audit export --after "$(tail -n 1 audit.ndjson | jq -s '.[0].number // 0')" >> audit.ndjson`,
	}
	q.flags(cmd.Flags())
	cmd.Flags().Uint64Var(&after, "after", 0, "only lines with a greater number, such as that of the last line of the export before")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := q.read(cmd.Flags()); err != nil {
			return err
		}
		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			// A lost connection goes on behind the last line.
			lines, err := client.Watch(ctx, c, &api.Export, func() *api.ExportRequest { return &api.ExportRequest{Filter: q.Filter, After: after} })
			if err != nil {
				return err
			}
			defer lines.Close()

			out := json.NewEncoder(a.Stdout)
			out.SetEscapeHTML(false)
			for {
				line, err := lines.Next(ctx)
				if errors.Is(err, io.EOF) {
					return nil
				}
				if err != nil {
					return err
				}
				after = line.Number
				if err := out.Encode(line); err != nil {
					return err
				}
			}
		})
	}
	return cmd
}
