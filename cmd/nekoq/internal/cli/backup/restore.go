package backup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
)

// restore is one run of "nekoq restore".
type restore struct {
	*app
	dir     string
	node    serve.DirFlags
	src     sourceFlags
	moment  momentFlags
	options recovery.Options
}

// RestoreCommand returns "nekoq restore".
func RestoreCommand(state *invocation.State) *cobra.Command {
	r := &restore{app: &app{State: state}}
	cmd := &cobra.Command{
		Use: "restore FILE|URL", Short: "Restore a backup into an empty data directory", Args: cobra.ExactArgs(1),
		Long: `Restore a backup into an empty data directory, without a server. "nekoq serve --data-dir DIR" then
runs it as LocalSwitch or as the first node of a new cluster. The cluster ID is new, so nodes of the
old cluster cannot connect. The copy is held until "nekoq cluster resume", so that it does not repeat
the original's jobs and webhooks.

From a URL, all services return to the same moment, by default the newest, and so do the messages of
event logs. Other JetStream streams return to the last full backup before it. Credentials that were
revoked after that moment stay revoked, and users stay disabled. A password that has changed since
must be reset, except root's.

Revisions, fencing tokens and IDs resume far above those in the backup, because later ones may have
been issued. A generator with --after-restore wait waits for "nekoq id set" instead. Leases restart
with their full TTL, unacknowledged messages are redelivered, and job runs missed since the backup
are skipped.`,
		Example: `  nekoq restore monday.nqb --data-dir nekoq-data
  ssh store 'cat monday.nqb' | nekoq restore - --data-dir nekoq-data
  nekoq restore s3://backups/shop --key cluster.key --data-dir nekoq-data --at 10m`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.Offline = true
			if r.dir, err = r.node.Find(r.State, cmd); err != nil {
				return err
			}
			if objectstore.IsURL(args[0]) {
				return r.fromURL(cmd, args[0])
			}
			return r.fromFile(cmd, args[0])
		},
	}

	r.src.register(cmd)
	r.moment.register(cmd)
	r.node.Add(cmd, "empty data directory to restore into")
	cmd.Flags().BoolVar(&r.options.Hold, "hold", true, "run no "+heldWork+" until the cluster is resumed")
	cmd.Flags().BoolVar(&r.options.KeepCA, "keep-ca", false, "keep the CA for the new cluster, so that clients need no new files; needs the cluster key")
	return cmd
}

const (
	heldWork   = "jobs, webhooks, pipelines, rollouts, alerts or backups"
	heldNotice = "the copy is held: it runs no " + heldWork + " until `nekoq cluster resume`"

	fileAccessNotice = "a file knows nothing of later changes: revoke again any credential, user or password that was withdrawn since"

	countersNotice = "counters jump ahead by the clock; after a burst of IDs that is in no backup, " +
		"check that NEXT is above the highest number in use, and correct it with `nekoq id set`"
)

func (r *restore) fromURL(cmd *cobra.Command, url string) error {
	at, err := r.moment.parse()
	if err != nil {
		return err
	}
	if err := recovery.CheckTarget("--data-dir", r.dir, url); err != nil {
		return err
	}

	ctx, stop := cancelOnTermination(cmd.Context())
	defer stop()
	return r.withRepo(ctx, url, &r.src, func(repo *backuprepo.Repo) error {
		if err := r.EnterDataDir(r.dir, storeFiles(url)...); err != nil {
			return err
		}

		r.options.Keys = repo.Keys
		restored, err := r.tool("restored").RestoreURL(ctx, repo, at, r.dir, r.options)
		if err != nil {
			return err
		}
		summary := fmt.Sprintf("restored into %s: cluster %s as of %s, store revision %d; revisions resume at %d",
			r.dir, repo.Cluster, backuprepo.FormatTime(restored.Moment), restored.AtRevision, restored.Revision)
		return r.print(restored, append([]string{summary}, describeStreams(restored)...)...)
	})
}

// describeStreams says how old the streams of a restore from a URL or of a promotion are.
func describeStreams(r *api.Restored) []string {
	ages := cmp.Or(r.StreamAges, &api.StreamAges{AsOf: r.Manifest.Taken}) // an earlier release may have begun the promotion
	lines := append(recovery.DescribeStreams(ages, time.Now()), recovery.DescribeEventLogs(r.EventLogs)...)
	return append(lines, countStreams(r))
}

func countStreams(r *api.Restored) string {
	return "The copy has " + output.Count(len(r.Streams), "stream") + ". It lacks any that were created after their last backup."
}

func (r *restore) fromFile(cmd *cobra.Command, name string) (err error) {
	if err := rejectForFile(cmd, name, "at", "before-revision", "cluster"); err != nil {
		return err
	}
	if r.options.Keys, err = r.readKeys(r.src.key); err != nil {
		return err
	}
	in := r.Stdin
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		in = file
	}
	if err := r.EnterDataDir(r.dir); err != nil {
		return err
	}

	restored, err := r.tool("restored").RestoreFile(cmd.Context(), in, r.dir, r.options)
	if err != nil {
		return err
	}
	summary := fmt.Sprintf("restored into %s: the backup taken at %s, with %s; revisions resume at %d",
		r.dir, output.UTC(restored.Manifest.Taken), output.Count(len(restored.Streams), "stream"), restored.Revision)
	return r.print(restored, summary, fileAccessNotice)
}

func (r *restore) print(restored *api.Restored, summary ...string) error {
	return r.Print(restored, func(t *output.Table) {
		for _, line := range summary {
			t.Row(line)
		}
		printRestored(t, restored)
		if keys := restored.Manifest.ClusterKeys; len(keys) > 0 && r.options.Keys == nil && !restored.KeptCA {
			t.Row("the secrets need cluster key " + strings.Join(keys, ", ") + " in " + filepath.Join(r.dir, "secrets", "cluster.key") +
				"; copy it there now, before another command generates a new key")
		}
		switch {
		case restored.KeptCA:
			t.Row("create the cluster, which keeps the CA, with: nekoq cluster init --data-dir " + r.dir)
		case systemd.Serves(r.dir):
			t.Row("start the server with: " + systemd.StartCommand)
		default:
			t.Row("start the server with: nekoq serve --data-dir " + r.dir)
		}
	})
}

func printRestored(t *output.Table, r *api.Restored) {
	printCounters(t, r.Counters)
	printWithdrawn(t, r)
	printOmissions(t, r.Incomplete)
	for _, name := range r.LostStreams {
		t.Row("warning: stream " + name + " is lost: it existed at that moment, but the copy lacks it")
	}
	for _, warning := range r.Warnings {
		t.Row("warning: " + warning)
	}
	if r.Held {
		t.Row(heldNotice)
	}
}

// printWithdrawn lists the access that stays withdrawn, and the work that is blocked by that.
func printWithdrawn(t *output.Table, r *api.Restored) {
	if len(r.Withdrawn) > 0 {
		t.Row("WITHDRAWN SINCE", "IN THE COPY")
	}
	for _, w := range r.Withdrawn {
		t.Row(w.Subject, w.Effect)
	}

	if len(r.Blocked) == 0 {
		return
	}
	t.Row("to run the following work, apply it again as a user who has the permissions that it needs")
	t.Row("BLOCKED", "BECAUSE OF")
	for _, b := range r.Blocked {
		t.Row(b.Subject, b.Cause)
	}
}

// printCounters lists where each ID generator continues.
func printCounters(t *output.Table, counters []api.ResumedCounter) {
	if len(counters) == 0 {
		return
	}

	t.Row("GENERATOR", "LAST KNOWN", "AS OF", "NEXT")
	for _, c := range counters {
		last, next := "none", "waits"
		if c.Last != 0 {
			last = strconv.FormatUint(c.Last, 10)
		}
		if !c.Waits {
			next = strconv.FormatUint(c.Next, 10)
		}
		t.Row(c.Generator, last, output.UTC(c.Known), next)
	}

	if slices.ContainsFunc(counters, func(c api.ResumedCounter) bool { return !c.Waits }) {
		t.Row(countersNotice)
	}
}
