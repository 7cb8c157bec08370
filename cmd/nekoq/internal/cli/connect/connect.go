// Package connect implements "nekoq connect", the runtime of pipelines.
package connect

import (
	"context"
	"crypto/tls"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/pipelines/connect"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
)

// app builds the command for one invocation.
type app struct {
	*invocation.State
	options  connect.Options
	plugins  syntax.Plugins
	outgoing outgoing.Config
}

// Command returns "nekoq connect".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "connect", Short: "Run a runtime that executes pipelines", Args: cobra.NoArgs,
		Long: `Run a runtime until interrupted. It executes the pipeline tasks that the cluster assigns to it, opens
no port and stores nothing. It waits for a cluster that is down. See docs/build/pipelines.md.

SIGTERM or Ctrl-C commits the current batches and hands the tasks over. A second signal exits at once.

Authenticate with a service account's key, an API token or a client certificate; the files of a
certificate are read again for each connection. A session from "nekoq auth login" expires.`,
		Example: `  nekoq connect
  nekoq connect --label zone=eu --dir /data --plugin redis=./redis.py
  nekoq connect --outgoing-deny 0.0.0.0/0,::/0 --outgoing-allow 10.1.0.0/16`,
		RunE: a.run,
	}

	f := cmd.Flags()
	f.StringVar(&a.options.Name, "name", "",
		"`NAME` of the runtime in permissions and status; processes may share one (default the machine's host name)")
	f.Var((*syntax.Labels)(&a.options.Labels), "label", "label that pipelines can ask for (repeatable)")
	f.StringVar(&a.options.Dir, "dir", "", "`DIRECTORY` that file sources and sinks may use; without it they do not run here")
	f.Var(&a.plugins, "plugin", "program that pipelines can use as a source, step or sink (repeatable)")
	f.StringSliceVar(&a.outgoing.Deny, "outgoing-deny", nil,
		"`NETWORKS` that pipelines may not reach, such as 10.0.0.0/8; link-local and cloud metadata addresses are always blocked")
	f.StringSliceVar(&a.outgoing.Allow, "outgoing-allow", nil, "`NETWORKS` that pipelines may reach even though --outgoing-deny covers them")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func (a *app) run(cmd *cobra.Command, _ []string) error {
	if err := a.completeOptions(cmd); err != nil {
		return err
	}
	if err := a.prepareClient(); err != nil {
		return err
	}
	defer tuneGC()()

	signals := make(chan os.Signal, 8)
	// Unless SIGPIPE is handled, Go terminates the program when the process that reads its log exits.
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt, syscall.SIGHUP, syscall.SIGPIPE)
	defer signal.Stop(signals)

	a.Service.HideFromChildren()
	a.options.OnStarted = a.Service.Ready

	a.RetryDenials()
	return runUntilSignalled(cmd.Context(), signals, a.options.Logger, func(ctx context.Context) error {
		return a.WithRetryingClient(func(c *client.Client) error {
			a.options.Client = c
			return connect.Run(ctx, a.options)
		})
	})
}

// completeOptions validates the flags and fills in the options that follow from them.
func (a *app) completeOptions(cmd *cobra.Command) (err error) {
	o := &a.options
	if !cmd.Flags().Changed("name") {
		o.Name, _ = os.Hostname()
	}
	if o.Name == "" {
		return errs.Invalid("--name", "", "the name of the runtime")
	}
	if cmd.Flags().Changed("dir") {
		if err := connect.CheckDir("--dir", o.Dir); err != nil {
			return err
		}
	}

	if problems := a.outgoing.Validate(); len(problems) > 0 {
		d := errs.From(problems[0]).Details[0]
		return errs.Invalid("--outgoing-"+d.Field, d.Value, d.Limit)
	}
	if len(a.outgoing.Allow) > 0 && len(a.outgoing.Deny) == 0 {
		return errs.New(errs.InvalidArgument, "--outgoing-allow only makes exceptions; to allow nothing else, add --outgoing-deny 0.0.0.0/0,::/0")
	}
	o.Dial, o.Plugins = outgoing.New(a.outgoing).Dial, a.plugins

	o.Logger = slog.New(slog.NewTextHandler(a.Stderr, nil))
	if a.Output == "json" {
		o.Logger = slog.New(slog.NewJSONHandler(a.Stderr, nil))
	}
	return nil
}

// prepareClient configures the client for a long-running process: it logs, and reloads its certificate. A
// login session causes a warning, because it expires.
func (a *app) prepareClient() error {
	conn, err := a.Connection()
	if err != nil {
		return err
	}
	if conn.SessionOf != "" {
		a.options.Logger.Warn("the runtime uses a login session and loses its tasks when that expires; use a service account, an API token or a certificate",
			"context", conn.Name)
	}

	newClient := a.Connect
	a.Connect = func(cfg client.Config) (*client.Client, error) {
		cfg.Name, cfg.Logger = "nekoq-connect", a.options.Logger
		if conn.Cert != "" {
			cfg.TLS.GetClientCertificate = currentCertificate(conn.Context)
		}
		return newClient(cfg)
	}
	return nil
}

// currentCertificate reads the client certificate for each handshake, so a renewal needs no restart.
func currentCertificate(c contextfile.Context) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		loaded, err := invocation.TLSConfig(c)
		if err != nil {
			return nil, err
		}
		return &loaded.Certificates[0], nil
	}
}

// runUntilSignalled calls run and cancels its context at the first SIGTERM or SIGINT. At the second, it
// returns without waiting for run.
func runUntilSignalled(ctx context.Context, signals <-chan os.Signal, logger *slog.Logger, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()

	for stopping := false; ; {
		select {
		case err := <-done:
			return err
		case s := <-signals:
			switch {
			case s == syscall.SIGPIPE || s == syscall.SIGHUP:
			case stopping:
				logger.Warn("exiting without a handover; the tasks move when their lease ends")
				return exit.Status(exit.Error)
			default:
				logger.Info("handing the tasks over; a second signal exits at once")
				stopping = true
				cancel()
			}
		}
	}
}

// tuneGC sets the memory policy of the process, until restore is called.
//
// A runtime holds few batches but allocates fast, so Go would collect after every batch. The ballast
// adds a fixed allowance to each cycle, and takes no memory because it is never touched. A higher GOGC
// would multiply large heaps too, and a fixed memory limit would starve a runtime with many tasks.
func tuneGC() (restore func()) {
	const ballastBytes = 16 << 20
	ballast := make([]byte, ballastBytes)

	previous := debug.SetMemoryLimit(-1)
	if limit := memory.Detect().SoftLimit(); limit > 0 {
		debug.SetMemoryLimit(limit + ballastBytes)
	}
	return func() {
		runtime.KeepAlive(ballast)
		debug.SetMemoryLimit(previous)
	}
}
