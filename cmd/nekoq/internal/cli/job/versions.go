package job

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

func (a *app) jobVersions() *cobra.Command {
	return &cobra.Command{
		Use: "versions JOB", Short: "List the versions of a job and their changes", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			req := api.VersionsRequest{Area: area, Job: name}
			versions, err := invocation.ListAll(ctx, c, &api.ListVersions, &req, &req.Page, func(l *api.VersionList) ([]api.Version, string) {
				return l.Versions, l.NextPageToken
			})
			return a.PrintResponse(err, api.VersionList{Versions: versions}, func(t *output.Table) {
				for i := range versions {
					v := &versions[i]
					t.Text(fmt.Sprintf("version %d, %s, by %s\n", v.Version, output.Time(v.Updated), output.OrDash(v.Actor)))
					showDiff(t, v.Diff)
				}
			})
		}),
	}
}

func (a *app) jobRollback() *cobra.Command {
	return &cobra.Command{
		Use: "rollback JOB VERSION", Short: "Restore an earlier version of a job", Args: cobra.ExactArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			area, name := splitJob(args[0])
			version, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil {
				return errs.Invalid("VERSION", args[1], "a number; see nekoq job versions "+args[0])
			}
			job, err := client.Call(ctx, c, &api.Rollback, &api.RollbackRequest{Area: area, Job: name, Version: version})
			if err == nil {
				a.warnAboutJob(area, name, job.State.Warning)
				a.warnAboutJob(area, name, job.Warning)
			}
			return a.PrintResponse(err, job, func(t *output.Table) {
				t.Row(fmt.Sprintf("%s rolled back to version %d, saved as version %d", args[0], version, job.Version))
			})
		}),
	}
}
