// Package migrate implements "nekoq migrate".
package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
	"nekoq/services/migration/api"
	"nekoq/services/operation"
)

// defaultTimeout outlasts an election.
const defaultTimeout = 30 * time.Second

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq migrate".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "migrate", Short: "Migrate a running etcd, Consul, RabbitMQ or NATS to NekoQ", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Migrate a running system to NekoQ. Only one side takes writes at any time.

Read the report of --dry-run, copy with --follow, and switch with --cut-over. Without a flag, the
command copies or catches up, and exits. It is safe to repeat and to kill.
For a migration, --timeout is 30s by default.`,
		Example: `  nekoq migrate etcd http://etcd1:2379 --dry-run
  nekoq migrate status`,
	}

	for _, s := range sources {
		cmd.AddCommand(a.sourceCommand(s))
	}
	cmd.AddCommand(a.statusCommand(), a.forgetCommand())
	return cmd
}

var modeFlags = []struct {
	mode        migrate.Mode
	name, usage string
}{
	{migrate.DryRun, "dry-run", "write nothing; report what would move, change or be left"},
	{migrate.Follow, "follow", "copy, and keep up with the source until interrupted or cut over"},
	{migrate.Verify, "verify", "compare both sides in full; exit with 4 if they differ"},
	{migrate.CutOver, "cut-over", "freeze the source, catch up, verify and open NekoQ; thaw the source on failure"},
	{migrate.Abort, "abort", "before NekoQ is open: thaw the source and delete the copy"},
}

func (a *app) sourceCommand(s source) *cobra.Command {
	var flags sourceFlags
	run := &migrate.Run{System: s.system}
	cmd := &cobra.Command{
		Use: s.system + " URL", Short: s.short, Long: s.long, Example: s.example, Args: s.checkArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := setMode(cmd, run); err != nil {
				return err
			}
			options, err := a.sourceOptions(&flags, args[0])
			if err != nil {
				return err
			}
			src, err := s.connect(options)
			if err != nil {
				return err
			}
			defer src.Close()

			listener := s.listener
			listener.ClientsUseTLS = options.UsesTLS()
			listener.ClientsUseCertificates = options.TLS != nil && len(options.TLS.Certificates) > 0
			run.Listener, run.Address, run.Report = &listener, migrate.Redact(args[0]), migrate.NewReport()
			return a.execute(cmd, run, src)
		},
	}

	for _, m := range modeFlags {
		cmd.Flags().Bool(m.name, false, m.usage)
	}
	cmd.Flags().BoolVar(&run.AllowPartial, "allow-partial", false, "cut over although something is left, or abort although the source cannot be thawed")
	cmd.Flags().BoolVar(&run.AllowRisk, "allow-risk", false, "go on although the report names a risk, such as a queue that can lose messages")
	cmd.Flags().BoolVar(&run.AllowOpen, "allow-open", false, "copy a source that demands client certificates into a NekoQ without authentication")
	flags.add(cmd.Flags())
	if s.flags != nil {
		s.flags(cmd.Flags(), &flags.Options)
	}
	return cmd
}

func (s source) checkArgs(_ *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return fmt.Errorf("missing URL of the source, such as %s", s.sampleURL)
	case len(args) > 1:
		return fmt.Errorf("want one URL, such as %s, but got %d arguments", s.sampleURL, len(args))
	}
	return nil
}

func setMode(cmd *cobra.Command, run *migrate.Run) error {
	chosen := ""
	for _, m := range modeFlags {
		if set, _ := cmd.Flags().GetBool(m.name); !set {
			continue
		}
		if chosen != "" {
			return errs.New(errs.InvalidArgument, "--%s and --%s exclude each other; run them one after the other", chosen, m.name)
		}
		chosen, run.Mode = m.name, m.mode
	}

	if run.AllowRisk && run.Mode != migrate.Copy && run.Mode != migrate.Follow && run.Mode != migrate.CutOver {
		return errs.New(errs.InvalidArgument, "--allow-risk applies only to a copy, --follow and --cut-over")
	}
	if run.AllowPartial && run.Mode != migrate.CutOver && run.Mode != migrate.Abort {
		return errs.New(errs.InvalidArgument, "--allow-partial applies only to --cut-over and --abort")
	}
	return nil
}

func (a *app) execute(cmd *cobra.Command, run *migrate.Run, src migrate.Source) error {
	// A closed terminal or pipe must not leave the source frozen.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	signals := []os.Signal{syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), signals...)
	defer stop()

	// Report a wrong address at once, and be patient from then on.
	if err := a.WithClient(cmd, func(_ context.Context, c *client.Client) error { return c.Ping(ctx) }); err != nil {
		return err
	}
	if !cmd.Flags().Changed("timeout") {
		a.Timeout = max(a.Timeout, defaultTimeout)
	}

	printer := &reportPrinter{app: a, run: run}
	run.ShowReport, run.Patience = printer.printNew, a.Timeout
	run.Notef = func(format string, args ...any) { a.Notef("%s", output.Neutralize(fmt.Sprintf(format, args...))) }
	return a.WithRetryingClient(func(c *client.Client) error {
		run.Client = c
		err := run.Execute(ctx, src)
		if printErr := printer.finish(err == nil); printErr != nil {
			return errors.Join(err, printErr)
		}
		return err
	})
}

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the phase of each migration", Args: cobra.NoArgs, Example: "  nekoq migrate status",
		RunE: invocation.RunCall(a.State, &api.List, &operation.Empty{}, func(t *output.Table, list *api.Migrations) {
			if len(list.Migrations) == 0 {
				t.Row("no migrations")
				return
			}

			t.Row("SYSTEM", "PHASE", "ADDRESS", "STARTED", "UPDATED")
			for _, m := range list.Migrations {
				t.Row(m.System, m.Phase, m.Address, output.Time(m.Started), output.Time(m.Updated))
			}
		}),
	}
}

func (a *app) forgetCommand() *cobra.Command {
	return &cobra.Command{
		Use: "forget SYSTEM", Short: "Delete the record of a finished migration", Args: cobra.ExactArgs(1), ValidArgs: api.Systems,
		Long:    "Delete the record of a finished migration, so that its source can be migrated again. The data stays.",
		Example: "  nekoq migrate forget rabbitmq",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.Delete, &api.DeleteRequest{System: args[0]})
			return a.PrintResponse(err, map[string]any{"name": args[0], "deleted": true}, func(t *output.Table) {
				t.Row("forgot the migration from " + args[0] + "; its data stays")
			})
		}),
	}
}
