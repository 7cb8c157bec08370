package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/bytesize"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

func (a *app) backupClusters() *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use: "clusters URL", Short: "List the clusters that have backups at a URL", Args: cobra.ExactArgs(1), Annotations: syntax.TakesArguments,
		Long: `List the clusters that have objects at a URL, without a server. A cluster is "replaced" once its
standby was promoted, and "deleted" if only the marker of that promotion is left. The periods follow
from the names of the objects; "nekoq backup verify" reads them.`,
		Example: `  nekoq backup clusters s3://backups/shop --key cluster.key
  nekoq backup clusters delete s3://backups/shop ID --key cluster.key --dry-run`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			return a.withStore(args[0], keyFile, func(store objectstore.Store, keys *seal.Keyring) error {
				if err := objectstore.CheckExists(args[0]); err != nil {
					return err
				}

				all, err := backuprepo.Clusters(cmd.Context(), store, keys)
				result := struct {
					Clusters []backuprepo.ClusterSummary `json:"clusters"`
				}{all}
				return a.PrintResponse(err, result, func(t *output.Table) { printClusters(t, all) })
			})
		},
	}
	keyFlag(cmd, &keyFile)
	cmd.AddCommand(a.backupClustersDelete())
	return cmd
}

func keyFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "key", "", "file with the cluster keys: a copy of secrets/cluster.key; required")
}

func printClusters(t *output.Table, all []backuprepo.ClusterSummary) {
	if len(all) == 0 {
		t.Row("the URL has no backups; compare it with backup.url")
		return
	}

	t.Row("CLUSTER", "STATE", "RESTORABLE FROM", "TO", "GAPS", "LAST UPLOAD", "OBJECTS", "SIZE")
	for _, c := range all {
		from, to, lastUpload := "-", "-", "-"
		if n := len(c.Periods); n > 0 {
			from = backuprepo.FormatTime(c.Periods[0].From)
			to = backuprepo.FormatTime(c.Periods[n-1].To)
		}
		if !c.LastUpload.IsZero() {
			lastUpload = output.UTC(c.LastUpload)
		}
		t.Row(c.ID, string(c.State), from, to, max(len(c.Periods)-1, 0), lastUpload, c.Objects, bytesize.Format(c.Bytes))
	}

	for _, c := range all {
		if c.Error != "" {
			t.Row(c.Error)
		}
	}
}

// clusterDeletion is one run of "nekoq backup clusters delete".
type clusterDeletion struct {
	*app
	keyFile            string
	dryRun, force, yes bool
}

func (a *app) backupClustersDelete() *cobra.Command {
	d := &clusterDeletion{app: a}
	cmd := &cobra.Command{
		Use: "delete URL ID", Short: "Delete the backups of an old cluster", Args: cobra.ExactArgs(2),
		Long: `Delete all objects of one cluster at a URL, after a confirmation. Without --force, the cluster must have
been replaced by a promotion and have uploaded nothing for two minutes, and a current cluster must
have a complete full backup at the URL, and backups that end after those of the replaced clusters.

The marker of the promotion stays, so that the old site stops if it ever returns. If the command is
interrupted, run it again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			return a.withStore(args[0], d.keyFile, func(store objectstore.Store, keys *seal.Keyring) error {
				return d.run(cmd.Context(), &backuprepo.Repo{Store: store, Cluster: args[1], Keys: keys})
			})
		},
	}
	keyFlag(cmd, &d.keyFile)
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "check, and show what would be deleted")
	cmd.Flags().BoolVar(&d.force, "force", false, "also delete a cluster that was not replaced, still uploads, or has the only usable backups")
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (d *clusterDeletion) run(ctx context.Context, repo *backuprepo.Repo) error {
	c, err := d.check(ctx, repo)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%s (%s) of cluster %s", output.Count(c.Objects, "object"), bytesize.Format(c.Bytes), c.ID)

	outcome := "would delete "
	if !d.dryRun {
		if c.Objects > 0 && !d.confirm(what, c) {
			return errs.New(errs.FailedPrecond, "nothing was deleted; --yes skips the confirmation")
		}
		if err := repo.DeleteAll(ctx); err != nil {
			d.Notef("the deletion is incomplete; run the command again")
			return err
		}
		outcome = "deleted "
	}

	result := struct {
		Cluster string `json:"cluster_id"`
		Objects int    `json:"objects"`
		Bytes   int64  `json:"bytes"`
		DryRun  bool   `json:"dry_run"`
	}{c.ID, c.Objects, c.Bytes, d.dryRun}
	return d.Print(result, func(t *output.Table) {
		t.Row(outcome + what)
		if c.State != backuprepo.Current {
			t.Row("the marker of the promotion stays, so that the old site stops if it returns")
		}
	})
}

// check returns the cluster of repo, unless deleting it is a risk that the user has not accepted.
func (d *clusterDeletion) check(ctx context.Context, repo *backuprepo.Repo) (c backuprepo.ClusterSummary, _ error) {
	all, err := backuprepo.Clusters(ctx, repo.Store, repo.Keys)
	if err != nil {
		return c, err
	}
	i := slices.IndexFunc(all, func(c backuprepo.ClusterSummary) bool { return c.ID == repo.Cluster })
	if i < 0 {
		return c, errs.New(errs.NotFound, "the URL has no objects of cluster %.64q; `nekoq backup clusters` lists the IDs", repo.Cluster)
	}
	c = all[i]

	risks := backuprepo.DeletionRisks(c, all, time.Now())
	if len(risks) > 0 && !d.force {
		return c, errs.New(errs.FailedPrecond, "cluster %s is not safe to delete: %s; --force deletes it anyway", c.ID, strings.Join(risks, "; "))
	}
	for _, risk := range risks {
		d.Notef("warning: cluster %s is not safe to delete: %s", c.ID, risk)
	}
	return c, nil
}

func (d *clusterDeletion) confirm(what string, c backuprepo.ClusterSummary) bool {
	if d.yes {
		return true
	}

	fmt.Fprintf(d.Stderr, "This deletes %s for good.\n", what)
	if n := len(c.Periods); n > 0 {
		fmt.Fprintf(d.Stderr, "They restore its moments from %s to %s, which the backups of a later cluster do not.\n",
			backuprepo.FormatTime(c.Periods[0].From), backuprepo.FormatTime(c.Periods[n-1].To))
	}
	return d.Confirm("Type yes to delete them: ", "yes")
}
