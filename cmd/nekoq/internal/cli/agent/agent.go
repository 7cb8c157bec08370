// Package agent implements "nekoq agent".
package agent

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/dirowner"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/hosts/agent"
	"nekoq/services/errs"
)

const rootUserDir = "/var/lib/nekoq-agent"

// app builds the commands of this package for one invocation.
type app struct {
	*invocation.State
	dir, config string
}

// Command returns "nekoq agent".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "agent", Short: "Run the agent that executes commands and supervises apps on this machine", Args: cobra.NoArgs,
		Long: `Run the agent of an enrolled host until interrupted. It connects to the cluster, opens no public
port, and runs only the commands and apps that agent.toml allows. It reads that file when it starts.

Apps keep running while the agent is stopped or the cluster is unreachable. When the agent stops,
running commands have 10 seconds to finish. If systemd is shutting the machine down, or the agent
is the first process of a container, it then stops each app with its stop.signal and stop.grace.

An agent that does not run as root shares its user with its apps, so they can read its key and
change its agent.toml.`,
		Example: "  nekoq agent join nqa1.… --allow-apps 'default/*'\n  nekoq agent",
		RunE:    a.run,
	}
	f := cmd.PersistentFlags()
	f.StringVar(&a.dir, "dir", "",
		"directory for the key, the journal and the apps (default "+rootUserDir+" for root, otherwise ~/.local/state/nekoq/agent)")
	f.StringVar(&a.config, "config", "", "file that lists the allowed commands and apps (default "+agent.ConfigFile+" in the directory)")

	cmd.AddCommand(a.join(), a.unit())
	return cmd
}

func (a *app) run(cmd *cobra.Command, _ []string) error {
	opts, err := a.options()
	if err != nil {
		return err
	}
	opts.Logger = slog.New(slog.NewTextHandler(a.Stderr, nil))
	if a.Output == "json" {
		opts.Logger = slog.New(slog.NewJSONHandler(a.Stderr, nil))
	}

	// Unless SIGPIPE is handled, Go terminates the program when the process that reads its log exits.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)

	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM)
	defer stop()
	defer logHangups(opts.Logger)()

	untilExit, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	a.Service.HideFromChildren()
	opts.OnStarted = a.Service.Ready
	opts.ShouldStopApps = func() bool {
		if !isMachineStopping(opts.Logger) {
			return false
		}
		go a.Service.ExtendTimeout(untilExit) // each app has its own grace period
		return true
	}
	return agent.Run(ctx, opts)
}

// isMachineStopping reports whether the apps are about to be killed, whatever the agent does.
func isMachineStopping(logger *slog.Logger) bool {
	if os.Getpid() == 1 { // a container ends with its first process
		return true
	}
	stopping, err := systemd.IsShuttingDown()
	if err != nil {
		logger.Warn("cannot tell whether the machine is shutting down; an agent that is not root needs D-Bus for that", "error", err)
	}
	return stopping
}

// logHangups logs SIGHUP instead of letting it terminate the agent, until stop is called.
func logHangups(logger *slog.Logger) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			logger.Warn("SIGHUP has no effect; restart the agent to read its settings again. Apps keep running meanwhile")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}

func (a *app) join() *cobra.Command {
	var opts agent.JoinOptions
	cmd := &cobra.Command{
		Use: "join TOKEN", Short: "Enrol this machine as a host", Args: cobra.ExactArgs(1),
		Long: `Enrol this machine with a token from "nekoq host invite", and store its key. The token contains the
addresses of the cluster and identifies its CA. If the command fails, it is safe to repeat.

With - as the token, it is read from standard input, which keeps it out of the process list.`,
		Example: "  nekoq agent join nqa1.…\n  nekoq agent join nqa1.… --name web1 --allow-apps 'prod/*'",
	}
	f := cmd.Flags()
	f.StringVar(&opts.Name, "name", "", "name of the host (default the machine's host name)")
	f.StringArrayVar(&opts.AllowApps, "allow-apps", nil,
		"write a first agent.toml that lets apps matching this AREA/NAME pattern run as the current user (repeatable)")
	f.BoolVar(&opts.Force, "force", false, "replace the key of a host that was removed or cloned")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if opts.Options, err = a.options(); err != nil {
			return err
		}
		if opts.Token = args[0]; opts.Token == "-" {
			text, err := a.ReadTextFile("", "-")
			if err != nil {
				return err
			}
			opts.Token = string(text)
		}

		if err := a.enterDir(opts.Options); err != nil {
			return err
		}
		name, err := agent.Join(cmd.Context(), opts)
		return a.PrintResponse(err, map[string]string{"host": name, "dir": opts.Dir}, func(t *output.Table) {
			start := "nekoq agent"
			if a.dir != "" {
				start += " --dir " + opts.Dir
			}
			if a.config != "" {
				start += " --config " + opts.Config
			}
			t.Row("enrolled as " + name + "; start the agent with: " + start)
		})
	}
	return cmd
}

// enterDir makes root enrol a host again as the user who has enrolled it. The owner of a directory without a key says
// too little, because an agent of root's may run in it, and identifies the machine by files that only root can read.
func (a *app) enterDir(opts agent.Options) error {
	owner, found := dirowner.Of(opts.Dir, agent.IdentityFile)
	if !found {
		return nil
	}
	if owner.Path != opts.Dir {
		return a.ActAs(owner, opts.Config)
	}

	if owner.UID != 0 && os.Geteuid() == 0 {
		a.Notef("warning: %[1]s belongs to user %[2]s, but its key will be root's; for an agent that runs as %[2]s, "+
			"empty the directory and enrol with `sudo -u %[2]s`", opts.Dir, owner.Name())
	}
	return nil
}

// options resolves the directory and the settings file to absolute paths.
func (a *app) options() (opts agent.Options, err error) {
	opts = agent.Options{Dir: cmp.Or(a.dir, a.defaultDir()), Version: a.Version}
	if opts.Dir == "" {
		return opts, errs.New(errs.InvalidArgument, "HOME is not set; choose the agent's directory with --dir")
	}

	if opts.Dir, err = filepath.Abs(opts.Dir); err == nil && a.config != "" {
		opts.Config, err = filepath.Abs(a.config)
	}
	return opts, err
}

func (a *app) defaultDir() string {
	if os.Geteuid() == 0 {
		return rootUserDir
	}
	if state := a.Getenv("XDG_STATE_HOME", ""); state != "" {
		return filepath.Join(state, "nekoq", "agent")
	}
	if home := a.Getenv("HOME", ""); home != "" {
		return filepath.Join(home, ".local", "state", "nekoq", "agent")
	}
	return ""
}
