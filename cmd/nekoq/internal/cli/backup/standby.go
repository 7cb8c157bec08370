package backup

import (
	"context"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/cluster"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
)

// StandbyCommand returns "nekoq standby".
func StandbyCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "standby", Short: "Follow a cluster's backups at another site, and take over", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq standby follow s3://backups/shop --key cluster.key --data-dir nekoq-data
  nekoq standby status --data-dir nekoq-data
  nekoq standby promote --data-dir nekoq-data --nodes 3 --advertise 10.1.0.1`,
	}
	cmd.AddCommand(a.standbyFollow(), a.standbyStatus(), a.standbyPromote())
	return cmd
}

func (a *app) standbyFollow() *cobra.Command {
	var listen string
	var node serve.DirFlags
	var src sourceFlags
	cmd := &cobra.Command{
		Use: "follow URL", Short: "Keep a data directory current with the backups at a URL", Args: cobra.ExactArgs(1),
		Long: `Restore the backups at a URL, and keep applying the log as the cluster uploads it. The standby serves
no clients and never contacts the cluster. It runs until it is stopped or promoted, and continues
where it was after a restart. After a rotation of the cluster key, update the key file.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			if src.key == "" {
				return errNoKey
			}
			dir, err := node.Find(a.State, cmd)
			if err != nil {
				return err
			}

			stopMonitor, err := a.serveMonitor(listen, dir)
			if err != nil {
				return err
			}
			defer stopMonitor()
			if err := a.EnterDataDir(dir, append(storeFiles(args[0]), src.key)...); err != nil {
				return err
			}
			a.Service.Ready() // for an override that runs a standby in the server's unit

			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM)
			defer stop()
			return a.tool("loaded").Follow(ctx, dir, args[0], src.cluster, func() (*seal.Keyring, error) { return a.readKeys(src.key) })
		},
	}
	src.register(cmd)
	node.Add(cmd, "data directory of the standby, empty at first")
	cmd.Flags().StringVar(&listen, "listen", "", "address at which to serve /metrics and /healthz, without TLS or credentials, such as 127.0.0.1:9310 (default off)")
	return cmd
}

func (a *app) standbyStatus() *cobra.Command {
	var node serve.DirFlags
	cmd := &cobra.Command{
		Use: "status", Short: "Show how current a standby is", Args: cobra.NoArgs,
		Long: `Show how current a standby is. The command fails if nothing follows the backup, if that meets an
error, if the standby lacks streams, if event logs are a minute behind or have a gap, or if a
continuous backup has been silent for two minutes, so it can serve as a health check. After a
handover, it succeeds once a promotion loses nothing.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.Offline = true
			dir, err := node.Find(a.State, cmd)
			if err != nil {
				return err
			}
			if err := a.EnterDataDir(dir); err != nil {
				return err
			}

			s, err := recovery.ReadStandby(dir)
			if err := a.PrintResponse(err, s, func(t *output.Table) { printStandby(t, s) }); err != nil {
				return err
			}
			return s.Check()
		},
	}
	node.Add(cmd, "data directory of the standby")
	return cmd
}

func printStandby(t *output.Table, s *recovery.Standby) {
	t.Row("cluster", s.Cluster)
	t.Row("store", s.URL)
	if !s.Moment.IsZero() {
		t.Row("current as of", fmt.Sprintf("%s (%s ago)", backuprepo.FormatTime(s.Moment), time.Since(s.Moment).Round(100*time.Millisecond)))
		t.Row("store revision", s.Revision)
	}
	if s.Base != "" {
		printStreamAges(t, s.Ages())
	}
	if logs := s.EventLogs; logs != nil && len(logs.Behind) > 0 {
		t.Row("event logs behind", strings.Join(logs.Behind, ", ")+" as of "+timeAndAge(logs.Moment))
	}

	switch {
	case s.Drill:
		t.Row("state", "the copy of a drill")
	case s.Promoted != nil:
		t.Row("state", "promoted")
	case s.Replaced:
		t.Row("state", "replaced by another standby")
	case !s.Following:
		t.Row("state", "stopped")
	case s.Error != "":
		t.Row("state", "failing")
	case s.LosesNothing:
		t.Row("state", "handed over: a promotion loses nothing")
	case s.HandedOver:
		t.Row("state", "handed over, but the standby is not current, or lacks streams or packages")
	default:
		t.Row("state", "following")
	}
}

// promotion is one run of "nekoq standby promote".
type promotion struct {
	*app
	founding cluster.Founding
	keyFile  string
	yes      bool
	drill    bool
	drillDir string

	statedLosses bool
}

func (a *app) standbyPromote() *cobra.Command {
	p := &promotion{app: a}
	cmd := &cobra.Command{
		Use: "promote", Short: "Make a standby the first node of a new cluster", Args: cobra.NoArgs,
		Long: `Make a standby the first node of a new cluster, which has the old one's data, CA and credentials and
backs up to the same URL. A running "nekoq standby follow" ends. The old cluster stops serving once it
sees the promotion in the store.

After "nekoq cluster handover", nothing is lost, which the command needs the store to confirm.
Otherwise it states the loss and asks, and the new cluster is held until "nekoq cluster resume". If it
is interrupted, run it again.

With --drill, the command promotes a copy of the standby in another directory, and does not ask. The
old cluster keeps serving, and the standby keeps following. The copy is held, has a CA of its own,
takes no backups, and makes no outgoing requests.`,
		Example: `  nekoq standby promote --data-dir nekoq-data --nodes 3 --advertise 10.1.0.1
  nekoq standby promote --drill --data-dir nekoq-data --drill-dir drill --nodes 1`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.Offline = true
			dir, err := p.founding.FindStandby(a.State, cmd)
			if err != nil {
				return err
			}

			switch {
			case p.drill:
				return p.runDrill(cmd, dir)
			case cmd.Flags().Changed("drill-dir"):
				return errs.New(errs.InvalidArgument, "--drill-dir needs --drill; nothing was promoted")
			default:
				return p.run(cmd.Context(), dir)
			}
		},
	}
	p.founding.Register(cmd)
	cmd.Flag("data-dir").Usage = "data directory of the standby" + serve.DirDefault
	cmd.Flags().StringVar(&p.keyFile, "key", "", "file with cluster keys that the standby lacks")
	cmd.Flags().BoolVarP(&p.yes, "yes", "y", false, "accept a loss without being asked")
	cmd.Flags().BoolVar(&p.drill, "drill", false, "promote a copy, and leave the old cluster and the standby as they are")
	cmd.Flags().StringVar(&p.drillDir, "drill-dir", "", "empty data directory for the copy of --drill (default: that of the standby, with the suffix -drill)")
	_ = cmd.MarkFlagDirname("drill-dir")
	return cmd
}

func (p *promotion) run(ctx context.Context, dir string) error {
	keys, err := p.readKeys(p.keyFile)
	if err != nil {
		return err
	}
	s, err := recovery.ReadStandby(dir)
	if err != nil {
		return err
	}
	p.founding.Defaults = []string{"backup.url=" + s.URL}
	p.founding.HasData = true
	if err := checkNotFounded(s, dir); err != nil {
		return err
	}
	if err := p.founding.Prepare(p.State); err != nil {
		return err
	}
	if err := p.EnterDataDir(dir); err != nil {
		return err
	}

	if s, err = p.tool("loaded").Promote(ctx, dir, keys, p.confirm); err != nil {
		return err
	}
	return p.found(s, p.printPromoted)
}

// checkNotFounded says how to go on if a promotion has created its node. It may have been killed before it printed that.
func checkNotFounded(s *recovery.Standby, dir string) error {
	founder := trust.Founder{DataDir: dir}
	if s.Promoted == nil || s.Drill || founder.Check() == nil {
		return nil
	}

	text := "the promotion is complete, and %s already belongs to a node; start it with `nekoq serve --data-dir %[1]s`. " +
		"Then `nekoq auth recover` on this machine creates a root token, and `nekoq cluster invite` a join token for each other node"
	if s.Promoted.Held {
		text += ". The new cluster is held until `nekoq cluster resume`"
	}
	return errs.New(errs.Conflict, text, dir)
}

// found creates the cluster in the directory of a promoted standby, and prints the result.
func (p *promotion) found(s *recovery.Standby, printSummary func(*output.Table, *recovery.Standby)) error {
	if err := p.founding.Inherit(s.Promoted.Manifest.Settings); err != nil {
		return s.ExplainFailure(err)
	}

	node, err := p.founding.Create(p.State)
	result := struct {
		*cluster.NodeInfo
		Restored *api.Restored `json:"restored"`
	}{node, s.Promoted}
	return p.PrintResponse(s.ExplainFailure(err), result, func(t *output.Table) {
		printSummary(t, s)
		_ = t.Flush()
		p.founding.Print(p.State, node)
	})
}

func (p *promotion) confirm(losses []string) error {
	fmt.Fprintln(p.Stderr, strings.Join(losses, "\n"))
	p.statedLosses = true
	if !p.yes && !p.Confirm("Type yes to promote the standby: ", "yes") {
		return errs.New(errs.FailedPrecond, "the standby was not promoted; --yes skips the confirmation")
	}
	return nil
}

func (p *promotion) printPromoted(t *output.Table, s *recovery.Standby) {
	r := s.Promoted
	if r.Held {
		t.Row(fmt.Sprintf("promoted: cluster %s as of %s, store revision %d", s.Cluster, backuprepo.FormatTime(r.Moment), r.AtRevision))
		p.printStreams(t, r)
	} else {
		t.Row(fmt.Sprintf("promoted: cluster %s was handed over at store revision %d, and no write is lost", s.Cluster, r.AtRevision))
	}
	printRestored(t, r)
	if !r.KeptCA {
		t.Row("the original had no CA, so clients need the new one, and credentials")
	}
	t.Text("\n")
}

// printStreams says how old the streams are, unless the losses have said so.
func (p *promotion) printStreams(t *output.Table, r *api.Restored) {
	if p.statedLosses {
		t.Row(countStreams(r))
		return
	}
	for _, line := range describeStreams(r) {
		t.Row(line)
	}
}
