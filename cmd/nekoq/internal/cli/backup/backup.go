// Package backup implements "nekoq backup", "nekoq restore" and "nekoq standby".
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/bytesize"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq backup".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var req client.BackupRequest
	var force bool
	cmd := &cobra.Command{
		Use: "backup FILE", Short: "Take, list and verify backups", Args: checkFileArg, Annotations: syntax.TakesArguments,
		Long: `Take an online backup: one file with all services at a single revision, followed by the JetStream
streams as of just after it. If FILE is -, the backup goes to standard output. FILE appears only
once it is complete. Restore it with "nekoq restore". If FILE is a word that resembles a
subcommand, write ./FILE.

If a stream or a package cannot be reached, the command fails and leaves FILE as it was.

Secrets stay encrypted in the backup. Store the cluster key separately.`,
		Example: `  nekoq backup monday.nqb
  nekoq backup - | ssh store 'cat > monday.nqb'
  nekoq backup verify monday.nqb`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.takeBackup(ctx, c, req, args[0], force)
		}),
	}
	cmd.Flags().StringVar(&req.Node, "node", "", "node that takes the backup (default: the connected node)")
	cmd.Flags().BoolVar(&req.Stale, "stale", false, "back up the node's local state, which works without a quorum")
	cmd.Flags().BoolVar(&req.NoStreams, "no-streams", false, "exclude JetStream streams")
	cmd.Flags().BoolVar(&req.AllowIncomplete, "allow-incomplete", false, allowIncompleteUsage)
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE if it exists")
	cmd.AddCommand(a.backupVerify(), a.backupList(), a.backupSave(), a.backupUpload(), a.backupStatus(), a.backupExtract(), a.backupClusters())
	return cmd
}

const allowIncompleteUsage = "accept a backup that lacks streams or packages which cannot be reached"

func checkFileArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && objectstore.IsURL(args[0]) {
		return errs.New(errs.InvalidArgument, "to back up to a URL, set backup.url on every node; `nekoq backup upload` then takes a full backup")
	}
	return cobra.ExactArgs(1)(cmd, args)
}

// takeBackup writes a backup to path, or to standard output for "-".
func (a *app) takeBackup(ctx context.Context, c *client.Client, req client.BackupRequest, path string, force bool) error {
	if path != "-" && !force {
		if _, err := os.Lstat(path); err == nil {
			return errs.New(errs.AlreadyExists, "%s already exists; choose another name, or overwrite it with --force", path)
		}
	}
	if path == "-" {
		m, err := a.receive(ctx, c, req, a.Stdout)
		if err == nil && len(m.Omissions()) > 0 {
			a.Notef("the backup is incomplete: it lacks %s", strings.Join(m.Omissions(), "; and "))
		}
		return err
	}

	var m *api.Manifest
	err := writeWhole(path, func(out io.Writer) (err error) {
		ctx, stop := cancelOnTermination(ctx)
		defer stop()
		m, err = a.receive(ctx, c, req, out)
		return err
	})
	if err != nil {
		if req.AllowIncomplete && api.IsIncomplete(err) { // it has found damage, which the next manifest declares
			return a.takeBackup(ctx, c, req, path, force)
		}
		if e, ok := errors.AsType[*errs.Error](err); ok {
			return e
		}
		return err
	}

	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	file := api.File{Name: path, Bytes: info.Size(), Manifest: *m}
	return a.Print(file, func(t *output.Table) {
		t.Row(fmt.Sprintf("%s: %s, store revision %d of cluster %s, %s",
			path, bytesize.Format(file.Bytes), m.Revision, m.ClusterID, output.Count(len(m.Streams), "stream")))
		printCaveats(t, m)
	})
}

func printOmissions(t *output.Table, omissions []string) {
	for _, omission := range omissions {
		t.Row("the backup is incomplete: it lacks " + omission)
	}
}

func printCaveats(t *output.Table, m *api.Manifest) {
	printOmissions(t, m.Omissions())
	if len(m.ClusterKeys) > 0 {
		t.Row("secrets in the backup are encrypted with cluster key " + strings.Join(m.ClusterKeys, ", ") + "; store that key separately")
	}
}

// receive streams a backup to out, verifies it while it is copied, and returns its manifest.
func (a *app) receive(ctx context.Context, c *client.Client, req client.BackupRequest, out io.Writer) (*api.Manifest, error) {
	b, err := c.TakeBackup(ctx, req)
	if err != nil {
		return nil, err
	}
	defer b.Close()

	r, err := archive.NewReader(io.TeeReader(&progressReader{b, a.progressPrinter("received")}, out))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for {
		if _, err := r.Next(); errors.Is(err, io.EOF) {
			return r.Manifest(), nil
		} else if err != nil {
			return nil, err
		}
	}
}

// progressReader reads a backup and calls progress after each read.
type progressReader struct {
	*client.Backup
	progress func(done, total int64)
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.Backup.Read(p)
	r.progress(r.Done, r.Total)
	return n, err
}

func (a *app) backupVerify() *cobra.Command {
	var src sourceFlags
	var required requirements
	var scratchDir string
	cmd := &cobra.Command{
		Use: "verify FILE|URL", Short: "Verify a backup offline and summarise its contents", Args: cobra.ExactArgs(1),
		Long: `Verify a backup without a server: check its checksums, open its state, and summarise each service.
For a URL, read every object, replay the log, and show the periods that can be restored. This needs
temporary disk space for the state. With -o json, the output includes a hash of each table.

After its report, the command fails if the backup is incomplete, or older than --max-age. For a URL,
the newest full backup must be complete, and the age is that of the last moment that can be restored.`,
		Example: `  nekoq backup verify monday.nqb
  nekoq backup verify s3://backups/shop --key cluster.key --max-age 5m`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			start := time.Now()
			result, err := a.verify(cmd, args[0], &src, scratchDir)
			if err := a.PrintResponse(err, result, func(t *output.Table) { printVerification(t, args[0], result) }); err != nil {
				return err
			}
			return required.check(result, start, time.Now())
		},
	}

	src.register(cmd)
	required.register(cmd)
	cmd.Flags().StringVar(&scratchDir, "scratch", "", "directory for temporary files (default: that of FILE, or the system's for a URL)")
	return cmd
}

func (a *app) verify(cmd *cobra.Command, source string, src *sourceFlags, scratchDir string) (result *api.Checked, err error) {
	if objectstore.IsURL(source) {
		ctx := cmd.Context()
		err = a.withRepo(ctx, source, src, func(repo *backuprepo.Repo) error {
			result, err = a.tool("checked").VerifyURL(ctx, repo, scratchDir)
			return err
		})
		return result, err
	}

	if err := rejectForFile(cmd, source, "key", "cluster"); err != nil {
		return nil, err
	}
	in, err := os.Open(source)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	return a.tool("checked").Verify(cmd.Context(), in, cmp.Or(scratchDir, filepath.Dir(source)))
}

func printVerification(t *output.Table, path string, c *api.Checked) {
	m := &c.Manifest
	if len(c.Periods) > 0 {
		t.Row(fmt.Sprintf("%s is intact: the backups of cluster %s", path, m.ClusterID))
		printPeriods(t, c.Periods)
		t.Row("the streams are those of the last full backup, taken " + output.UTC(m.Taken))
		if len(c.EventLogs) > 0 {
			t.Row("event logs can be restored to the same moments as keys, up to " + output.UTC(c.Periods[len(c.Periods)-1].To))
		}
		for _, gap := range c.EventLogGaps {
			t.Row(fmt.Sprintf("event log %s may lack messages from %s to %s",
				cmp.Or(gap.Topic, "(any)"), backuprepo.FormatTime(gap.From), backuprepo.FormatTime(gap.To)))
		}
		printOmissions(t, c.Incomplete)
		t.Row("the backups need cluster key " + strings.Join(c.ClusterKeys, ", ") + "; store every one of them separately")
	} else {
		t.Row(fmt.Sprintf("%s is intact: store revision %d of cluster %s, taken %s by %s (%s)",
			path, m.Revision, m.ClusterID, output.UTC(m.Taken), m.NodeID, m.Software))
		printCaveats(t, m)
	}

	t.Row("SERVICE", "ROWS", "SIZE")
	for _, s := range c.Services {
		if s.Rows > 0 {
			t.Row(s.Name, s.Rows, bytesize.Format(int64(s.Bytes)))
		}
	}
	printStreams(t, c)
	if len(m.Packages) > 0 {
		t.Row("PACKAGE", "", "SIZE")
	}
	for _, p := range m.Packages {
		t.Row(fmt.Sprintf("%.12s", p.Hash), "", bytesize.Format(p.Size))
	}
}

// printStreams lists the event logs as of the newest moment, and the other streams as of the last full backup.
func printStreams(t *output.Table, c *api.Checked) {
	isEventLog := map[string]bool{}
	if len(c.EventLogs) > 0 {
		t.Row("EVENT LOG", "FIRST", "LAST")
	}
	for _, log := range c.EventLogs {
		isEventLog[log.Name] = true
		if log.Last < log.First {
			t.Row(log.Name, "-", "-")
		} else {
			t.Row(log.Name, log.First, log.Last)
		}
	}

	streams := slices.DeleteFunc(slices.Clone(c.Streams), func(s api.Stream) bool { return isEventLog[s.Name] })
	if len(streams) > 0 {
		t.Row("STREAM", "MESSAGES", "SIZE")
	}
	for _, s := range streams {
		t.Row(s.Name, s.Messages, bytesize.Format(s.Bytes))
	}
}

func (a *app) backupList() *cobra.Command {
	return &cobra.Command{
		Use: "list [ID]", Short: "List the backups in a node's backup directory", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := client.Call(ctx, c, &api.List, &api.ListRequest{OnNode: syntax.OptionalNode(args)})
			return a.PrintResponse(err, resp, func(t *output.Table) {
				if resp.Dir == "" {
					t.Row("node " + resp.Node + " has no backup directory (backup.dir)")
					t.Row("`nekoq backup status` shows the backups at backup.url")
					return
				}

				if resp.Node != resp.Writer && resp.Next == nil {
					t.Row(whereScheduleRuns(resp))
				}
				if resp.Error != "" {
					t.Row("last backup failed: " + resp.Error)
				}
				if resp.Next != nil {
					t.Row("next backup at " + output.UTC(*resp.Next))
				}

				t.Row("FILE", "TAKEN", "SIZE", "REVISION", "NOTE")
				for _, f := range resp.Files {
					note := f.Error
					if len(f.Manifest.Omissions()) > 0 {
						note = "incomplete"
					}
					t.Row(filepath.Join(resp.Dir, f.Name), output.UTC(f.Manifest.Taken), bytesize.Format(f.Bytes), f.Manifest.Revision, note)
				}
			})
		}),
	}
}

// whereScheduleRuns keeps the list of a follower from being taken for the result of the cluster's backups.
func whereScheduleRuns(list *api.Backups) string {
	if list.Writer == "" {
		return "these are only the files of node " + list.Node + "; the result of the scheduled backups is unknown"
	}
	return "node " + list.Writer + " writes the scheduled backups; `nekoq backup list " + list.Writer + "` shows their result"
}

func (a *app) backupSave() *cobra.Command {
	return a.saveCommand(&api.Save, "save [ID]", "Write a backup to a node's backup directory now, or else upload one", cobra.MaximumNArgs(1))
}

func (a *app) backupUpload() *cobra.Command {
	return a.saveCommand(&api.Upload, "upload", "Upload a full backup to backup.url now", cobra.NoArgs)
}

func (a *app) saveCommand(op *operation.Call[api.SaveRequest, api.File], use, short string, args cobra.PositionalArgs) *cobra.Command {
	var allowIncomplete bool
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			f, err := client.Call(ctx, c, op, &api.SaveRequest{OnNode: syntax.OptionalNode(args), AllowIncomplete: allowIncomplete})
			return a.PrintResponse(err, f, func(t *output.Table) {
				t.Row(fmt.Sprintf("%s: %s, store revision %d", f.Name, bytesize.Format(f.Bytes), f.Manifest.Revision))
				printOmissions(t, f.Manifest.Omissions())
			})
		}),
	}
	cmd.Flags().BoolVar(&allowIncomplete, "allow-incomplete", false, allowIncompleteUsage)
	return cmd
}
