// Package cli builds the command tree from one package for each command group, runs a command, and
// turns its error into a message and an exit code.
//
// It keeps no state between commands. Only cmd/nekoq imports it; what it needs of the server comes
// in through invocation.Env.
package cli

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/agent"
	"nekoq/cmd/nekoq/internal/cli/alert"
	apps "nekoq/cmd/nekoq/internal/cli/app"
	"nekoq/cmd/nekoq/internal/cli/apply"
	"nekoq/cmd/nekoq/internal/cli/area"
	"nekoq/cmd/nekoq/internal/cli/audit"
	"nekoq/cmd/nekoq/internal/cli/auth"
	"nekoq/cmd/nekoq/internal/cli/backup"
	"nekoq/cmd/nekoq/internal/cli/clients"
	"nekoq/cmd/nekoq/internal/cli/cluster"
	"nekoq/cmd/nekoq/internal/cli/config"
	"nekoq/cmd/nekoq/internal/cli/connect"
	"nekoq/cmd/nekoq/internal/cli/contexts"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/host"
	"nekoq/cmd/nekoq/internal/cli/id"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/job"
	"nekoq/cmd/nekoq/internal/cli/kv"
	"nekoq/cmd/nekoq/internal/cli/lock"
	"nekoq/cmd/nekoq/internal/cli/migrate"
	"nekoq/cmd/nekoq/internal/cli/mq"
	"nekoq/cmd/nekoq/internal/cli/pipeline"
	"nekoq/cmd/nekoq/internal/cli/search"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/cli/svc"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/cli/trace"
	"nekoq/services/errs"
)

// The sections of the root help.
const (
	serverGroup    = "server"
	serviceGroup   = "service"
	operationGroup = "operation"
)

type topLevelCommand struct {
	name   string
	build  func(*invocation.State) *cobra.Command
	group  string
	online bool // it gets the connection flags
}

var commands = []topLevelCommand{
	{"serve", serve.Command, serverGroup, false},
	{"settings", serve.SettingsCommand, serverGroup, false},
	{"restore", backup.RestoreCommand, serverGroup, false},
	{"standby", backup.StandbyCommand, serverGroup, false},
	{"agent", agent.Command, serverGroup, false},
	{"connect", connect.Command, serverGroup, true},
	{"apply", applyCommand, serviceGroup, true},
	{"export", apply.ExportCommand, serviceGroup, true},
	{"sets", apply.SetsCommand, serviceGroup, true},
	{"id", id.Command, serviceGroup, true},
	{"kv", kv.Command, serviceGroup, true},
	{"lock", lock.Command, serviceGroup, true},
	{"elect", lock.ElectCommand, serviceGroup, true},
	{"config", config.Command, serviceGroup, true},
	{"svc", svc.Command, serviceGroup, true},
	{"mq", mq.Command, serviceGroup, true},
	{"pipeline", pipeline.Command, serviceGroup, true},
	{"job", job.Command, serviceGroup, true},
	{"host", host.Command, serviceGroup, true},
	{"app", apps.Command, serviceGroup, true},
	{"trace", trace.Command, serviceGroup, true},
	{"logs", trace.LogsCommand, serviceGroup, true},
	{"alert", alert.Command, serviceGroup, true},
	{"area", area.Command, serviceGroup, true},
	{"search", search.Command, serviceGroup, true},
	{"context", contexts.Command, operationGroup, true},
	{"cluster", cluster.Command, operationGroup, true},
	{"auth", auth.Command, operationGroup, true},
	{"audit", audit.Command, operationGroup, true},
	{"backup", backup.Command, operationGroup, true},
	{"migrate", migrate.Command, operationGroup, true},
	{"clients", clients.Command, operationGroup, true},
	{"components", serve.ComponentsCommand, operationGroup, true},
}

// commandsFor returns the top-level commands that a command line needs. Building all of them takes longer than a
// request to the server. An offline command gets them all, because the connection flags of the others set its defaults.
func commandsFor(args []string) []topLevelCommand {
	for _, c := range commands {
		if c.online && len(args) > 0 && args[0] == c.name {
			return []topLevelCommand{c}
		}
	}
	return commands
}

// app is one run of the command line.
type app struct {
	*invocation.State
	running bool // the arguments were parsed and the command has started
}

func newApp(env invocation.Env) *app { return &app{State: &invocation.State{Env: env}} }

// Main runs one command and returns the exit code.
func Main(ctx context.Context, args []string, env invocation.Env) int {
	a := newApp(env)
	defer a.ResumeOwnUser()
	root := a.rootOf(commandsFor(args))
	root.SetArgs(args)
	root.SetIn(env.Stdin)
	root.SetOut(env.Stdout)
	root.SetErr(env.Stderr)

	// A denial stops the command as an interrupt does. It is printed first, because a child process may be slow to end.
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var denied atomic.Bool
	a.OnDenied = func(err error) {
		if !denied.Swap(true) {
			a.reportError(root, err)
			stop(err)
		}
	}

	cmd, err := root.ExecuteContextC(ctx)
	switch {
	case denied.Load():
		return exit.Denied
	case err == nil:
		return exit.OK
	}

	code := a.reportError(cmd, err)
	if code == exit.Usage {
		return a.Service.InvalidExitCode(code)
	}
	return code
}

const rootLong = `NekoQ provides IDs, service discovery, a key-value store, configuration, messaging, pipelines,
job scheduling, app deployment and tracing for distributed systems, in one binary.

"nekoq serve" without arguments runs LocalSwitch: a single process on this machine with all services
enabled. Most other commands connect to the client port of a running server.`

func (a *app) root() *cobra.Command { return a.rootOf(commands) }

func (a *app) rootOf(included []topLevelCommand) *cobra.Command {
	root := &cobra.Command{
		Use:               "nekoq",
		Short:             "Coordinate distributed systems with one binary",
		Long:              rootLong + "\n\n" + exitHelp(),
		SilenceErrors:     true,
		SilenceUsage:      true,
		DisableAutoGenTag: true,
		Args:              cobra.NoArgs,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.checkGlobalFlags(cmd); err != nil {
				return err
			}
			if err := cmd.ValidateRequiredFlags(); err != nil {
				return err
			}
			if err := cmd.ValidateFlagGroups(); err != nil {
				return err
			}
			a.running = true
			return nil
		},
		RunE: syntax.ShowHelp,
	}
	showPlainSwitches(root)

	root.AddGroup(
		&cobra.Group{ID: serverGroup, Title: "Run a server:"},
		&cobra.Group{ID: serviceGroup, Title: "Use the services:"},
		&cobra.Group{ID: operationGroup, Title: "Operate a running server or cluster:"},
	)

	for _, c := range included {
		cmd := c.build(a.State)
		cmd.GroupID = c.group
		if c.online {
			a.AddConnectionFlags(cmd)
		}
		root.AddCommand(cmd)
	}

	a.addVersion(root)
	root.PersistentFlags().StringVarP(&a.Output, "output", "o", a.Getenv("NEKOQ_OUTPUT", "table"),
		"output format: table or json (env NEKOQ_OUTPUT)")
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
	a.addSuggestions(root)
	addCommonFlags(root)
	return root
}

// destructive names the commands to which scripts pass --yes.
var destructive = []string{"compact", "delete", "deregister", "purge", "remove", "reset", "restore", "revoke", "rollback"}

// addCommonFlags lets cmd and its subcommands accept the flags that users know from similar commands.
func addCommonFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	if flags.Lookup("count") != nil {
		syntax.Alias(flags, "count", "limit")
	}
	if slices.Contains(destructive, cmd.Name()) && flags.Lookup("yes") == nil {
		flags.BoolP("yes", "y", false, "do not ask for confirmation; this command never asks")
		flags.Lookup("yes").Hidden = true
	}

	for _, sub := range cmd.Commands() {
		addCommonFlags(sub)
	}
}

func (a *app) checkGlobalFlags(cmd *cobra.Command) error {
	if a.Output != "table" && a.Output != "json" {
		bad := a.Output
		a.Output = "table"
		return errs.Invalid("--output", bad, "table or json")
	}
	// All streaming commands have --count, so it is validated once here.
	if f := cmd.Flag("count"); f != nil && strings.HasPrefix(f.Value.String(), "-") {
		return errs.Invalid("--count", f.Value, "0 (unlimited) or more")
	}
	return a.ResolveConnection(cmd)
}

func applyCommand(s *invocation.State) *cobra.Command { return apply.Command(s, apps.FollowReleases) }
