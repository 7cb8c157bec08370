package pipeline

import (
	"context"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/bytesize"
	"nekoq/pipelines/api"
)

func (a *app) badRecord() *cobra.Command {
	return &cobra.Command{
		Use: "bad-record NAME...", Short: "Show the records that stopped pipelines, as their sources read them",
		RunE: a.runEach(func(ctx context.Context, p client.Pipelines, name string) error {
			r, err := p.BadRecord(ctx, name)
			return a.PrintResponse(err, r, func(t *output.Table) {
				t.Row("pipeline", name)
				t.Row("fingerprint", r.Fingerprint)
				t.Row("rejected by", r.Stage)
				if r.Size > api.MaxBadRecordBytes {
					t.Row("truncated", "to "+bytesize.Format(api.MaxBadRecordBytes)+" of "+bytesize.Format(int64(r.Size)))
				}
				t.Text(indented(r.Event))
			})
		}),
	}
}

func (a *app) skip() *cobra.Command {
	return &cobra.Command{
		Use: "skip NAME FINGERPRINT", Short: "Drop the record that stopped a pipeline, and continue", Args: cobra.ExactArgs(2),
		Long: `Let a pipeline drop the record that stopped it, and continue. No copy of the record is kept.
"nekoq pipeline bad-record" shows the record and its fingerprint.`,
		Example: "  nekoq pipeline skip orders 5d41402abc4b2a76",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.Pipelines().Skip(ctx, args[0], args[1])
			return a.PrintResponse(err, p, func(t *output.Table) { t.Row(args[0] + ": skipping " + args[1]) })
		}),
	}
}
