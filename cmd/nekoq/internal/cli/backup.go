package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

func (a *app) backup() *cobra.Command {
	var q client.BackupRequest
	var force bool
	cmd := &cobra.Command{
		Use: "backup FILE", Short: "Take a backup while everything runs, and check backups", Args: cobra.ExactArgs(1), Annotations: takesArguments,
		Long: `Take a backup while everything runs: one file with all services at one revision, and the JetStream streams as they were right
after. With - for FILE it goes to the standard output. The file has its name only when it is whole.

"nekoq restore" puts it back. Secrets stay sealed in it: keep the cluster key in another place.`,
		Example: `  nekoq backup monday.nqb
  nekoq backup - | ssh store 'cat > monday.nqb'
  nekoq backup verify monday.nqb`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.connected(func(c *client.Client) error { return a.takeBackup(cmd.Context(), c, q, args[0], force) })
		},
	}
	cmd.Flags().StringVar(&q.Node, "node", "", "member that is to take it; without it the server that answers")
	cmd.Flags().BoolVar(&q.Stale, "stale", false, "take the state of the server as it is, which also goes without a majority")
	cmd.Flags().BoolVar(&q.NoStreams, "no-streams", false, "leave out the JetStream streams")
	cmd.Flags().BoolVar(&force, "force", false, "replace FILE if it is there")
	cmd.AddCommand(a.backupVerify(), a.backupList(), a.backupSave())
	return cmd
}

func (a *app) takeBackup(ctx context.Context, c *client.Client, q client.BackupRequest, path string, force bool) error {
	if path != "-" && !force {
		if _, err := os.Lstat(path); err == nil {
			return errs.New(errs.AlreadyExists, "%s is there already: give the backup another name, or replace it with --force", path)
		}
	}
	b, err := c.TakeBackup(ctx, q)
	if err != nil {
		return err
	}
	defer b.Close()
	if path == "-" {
		_, err := a.receive(b, a.Stdout)
		return err
	}

	part := path + ".part"
	out, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	m, err := a.receive(b, out)
	if err == nil {
		err = out.Sync()
	}
	err = errors.Join(err, out.Close())
	if err == nil {
		err = os.Rename(part, path)
	}
	if err == nil {
		err = datafile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		_ = os.Remove(part)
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
	return a.emit(file, func(t *table) {
		t.row(fmt.Sprintf("%s: %s, store revision %d of cluster %s, %s", path, sizeText(file.Bytes), m.Revision, m.ClusterID, many(len(m.Streams), "stream")))
		printCaveats(t, m)
	})
}

func printLeftOut(t *table, m *api.Manifest) {
	if len(m.LeftOut) > 0 {
		t.row("these streams are NOT in it, since none of their nodes answered: " + strings.Join(m.LeftOut, ", "))
	}
}

func printCaveats(t *table, m *api.Manifest) {
	printLeftOut(t, m)
	if len(m.ClusterKeys) > 0 {
		t.row("secrets in it are sealed with the cluster key " + strings.Join(m.ClusterKeys, ", ") + ": keep that too, in another place")
	}
}

// receive passes a backup on and checks it on the way.
func (a *app) receive(b *client.Backup, out io.Writer) (*api.Manifest, error) {
	r, err := archive.NewReader(io.TeeReader(&watched{b, a.percent("taken")}, out))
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

// watched tells how far a backup is.
type watched struct {
	*client.Backup
	tell func(done, total int64)
}

func (w *watched) Read(p []byte) (int, error) {
	n, err := w.Backup.Read(p)
	w.tell(w.Done, w.Total)
	return n, err
}

// percent gives a function that shows a person each tenth of long work.
func (a *app) percent(done string) func(now, total int64) {
	last := int64(0)
	return func(now, total int64) {
		if total <= 0 || 10*now/total <= last {
			return
		}
		last = 10 * now / total
		a.progress("%d %% of %s %s", 10*last, sizeText(total), done)
	}
}

func (a *app) backupVerify() *cobra.Command {
	var scratch string
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "Check a backup without a server, and tell what is in it", Args: cobra.ExactArgs(1),
		Long: `Check a backup without a server: each byte against its checksum, and whether its state opens, which takes as much space as that has.
Then tell what each service has in it. With -o json there is a hash for each table.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.offline = true
			in, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()

			if scratch == "" {
				scratch = filepath.Dir(args[0])
			}
			found, err := a.Verify(cmd.Context(), in, scratch, a.Stderr, a.percent("checked"))
			return a.answer(err, found, func(t *table) { checkedTable(t, args[0], found) })
		},
	}

	cmd.Flags().StringVar(&scratch, "scratch", "", "folder in which the state is opened; without it that of FILE")
	return cmd
}

func checkedTable(t *table, path string, c *api.Checked) {
	m := &c.Manifest
	t.row(fmt.Sprintf("%s is whole: store revision %d of cluster %s, taken %s by %s (%s)", path, m.Revision, m.ClusterID, m.Taken.UTC().Format(time.RFC3339), m.NodeID, m.Software))
	printCaveats(t, m)
	t.row("SERVICE", "ROWS", "SIZE")
	for _, s := range c.Services {
		if s.Rows > 0 {
			t.row(s.Name, s.Rows, sizeText(int64(s.Bytes)))
		}
	}
	if len(c.Streams) > 0 {
		t.row("STREAM", "MESSAGES", "SIZE")
	}
	for _, s := range c.Streams {
		t.row(s.Name, s.Messages, sizeText(s.Bytes))
	}
}

func (a *app) backupList() *cobra.Command {
	return &cobra.Command{
		Use: "list [ID]", Short: "List the backups in the folder of the server that answers, or of the member named", Args: cobra.MaximumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			found, err := client.Call(ctx, c, &api.List, &api.ListRequest{OnNode: of(args)})
			return a.answer(err, found, func(t *table) {
				if found.Dir == "" {
					t.row("node " + found.Node + " has no folder for backups (backup.dir)")
					return
				}

				if found.Error != "" {
					t.row("the last one failed: " + found.Error)
				}
				if found.Next != nil {
					t.row("the next one is due " + found.Next.UTC().Format(time.RFC3339))
				}

				t.row("FILE", "TAKEN", "SIZE", "REVISION", "NOTE")
				for _, f := range found.Files {
					t.row(filepath.Join(found.Dir, f.Name), f.Manifest.Taken.UTC().Format(time.RFC3339), sizeText(f.Bytes), f.Manifest.Revision, f.Error)
				}
			})
		}),
	}
}

func (a *app) backupSave() *cobra.Command {
	return &cobra.Command{
		Use: "save [ID]", Short: "Have a server put a backup into its folder now", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.long(cmd, func(ctx context.Context, c *client.Client) error {
				f, err := client.Call(ctx, c, &api.Save, &api.SaveRequest{OnNode: of(args)})
				return a.answer(err, f, func(t *table) {
					t.row(fmt.Sprintf("%s: %s, store revision %d", f.Name, sizeText(f.Bytes), f.Manifest.Revision))
				})
			})
		},
	}
}

func (a *app) restore() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Put a backup into an empty data folder", Args: cobra.ExactArgs(1),
		Long: `Put a backup into an empty data folder, without a server. "nekoq serve --data-dir DIR" then runs it as a LocalSwitch, or as the first node of
a new cluster, which others join. It has a new cluster id, so nodes of the old cluster can't come in.

Revisions, fencing tokens and ids go on far above those of the backup, since newer ones may have been given out. Leases have their whole
time again, messages that were taken are delivered again, and jobs don't run for the time since the backup.`,
		Example: `  nekoq restore monday.nqb --data-dir nekoq-data
  ssh store 'cat monday.nqb' | nekoq restore - --data-dir nekoq-data`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.offline = true
			in := a.Stdin
			if args[0] != "-" {
				file, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer func() { _ = file.Close() }()
				in = file
			}
			done, err := a.Restore(cmd.Context(), in, dir, a.Stderr, a.percent("restored"))
			return a.answer(err, done, func(t *table) {
				t.row(fmt.Sprintf("%s has the state of %s, and %s; revisions go on at %d", dir, done.Manifest.Taken.UTC().Format(time.RFC3339), many(len(done.Streams), "stream"), done.Revision))
				printLeftOut(t, &done.Manifest)
				if len(done.Manifest.ClusterKeys) > 0 {
					t.row("secrets in it need the cluster key " + strings.Join(done.Manifest.ClusterKeys, ", ") + " in " + filepath.Join(dir, "secrets", "cluster.key") + ": put it there now, before any other command makes a new one")
				}
				t.row("run it with: nekoq serve --data-dir " + dir)
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "the folder")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagRequired("data-dir")
	return cmd
}

// sizeText is a number of bytes for people.
func sizeText(bytes int64) string {
	size, unit := float64(bytes), 0
	for size >= 1024 && unit < 4 {
		size /= 1024
		unit++
	}
	return fmt.Sprintf("%.3g %s", size, [...]string{"bytes", "KiB", "MiB", "GiB", "TiB"}[unit])
}
