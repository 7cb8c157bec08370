package svc

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/child"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	naming "nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const checkUsage = "health check that the servers run, as TYPE[=TARGET]: http=/health, tcp or grpc"

// registerFlags holds the flags of "nekoq svc register".
type registerFlags struct {
	registration            client.Registration
	weight                  float64
	ports, metadata, checks []string
	interval, linger, grace time.Duration
}

func (a *app) svcRegister() *cobra.Command {
	f := registerFlags{}
	cmd := &cobra.Command{
		Use:   "register SERVICE [-- COMMAND [ARG...]]",
		Short: "Register a service instance while a command runs", Args: syntax.ArgsThenCommand(1, "SERVICE"),
		Long: `Register a service instance while the command runs, and exit with the command's exit code. Without a
command, the instance stays registered until interrupted. The registration survives server failures
and needs no leader.

With --check, the instance receives requests once the check passes; otherwise immediately. On
SIGTERM, the instance is deregistered first, and the command receives SIGTERM after --linger. The
command's environment has NEKOQ_SERVICE and NEKOQ_INSTANCE.`,
		Example: `  nekoq svc register shop --port 8080 --check http=/health -- ./shop
  nekoq svc register shop --port 8080 --port grpc=9090 --tag v2 --weight 0.1
  nekoq svc register printer --address 10.0.0.9 --port 631 --check tcp --persistent`,
	}
	f.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.parse(args[0], cmd.Flags()); err != nil {
			return err
		}
		if f.registration.Persistent {
			if len(args) > 1 {
				return errs.New(errs.InvalidArgument, "--persistent cannot be combined with a command")
			}
			return a.registerPersistent(cmd, f.registration)
		}
		return a.registerWhileRunning(cmd, &f, args[1:])
	}
	return cmd
}

func (f *registerFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	addAreaFlag(flags, &f.registration.Area)
	flags.StringVar(&f.registration.ID, "id", "", "instance ID, unique within the service and area (default: its address and port)")
	flags.StringArrayVar(&f.registration.Addresses, "address", nil,
		"IP address or host name of the instance (repeatable; default: as seen by the server)")
	flags.StringArrayVarP(&f.ports, "port", "p", nil, "port of the instance, or NAME=PORT for an additional one (repeatable)")
	flags.Float64Var(&f.weight, "weight", 1, "relative share of requests")
	flags.StringArrayVar(&f.registration.Tags, "tag", nil, "tag of the instance (repeatable)")
	flags.StringVar(&f.registration.Version, "version", "", "version of the application")
	flags.StringVar(&f.registration.Zone, "zone", "", "zone of the instance; callers in the same zone prefer it")
	flags.StringArrayVarP(&f.metadata, "metadata", "m", nil, "instance metadata, as NAME=VALUE (repeatable)")
	flags.StringArrayVar(&f.checks, "check", nil, checkUsage+" (repeatable)")
	syntax.DurationFlag(flags, &f.interval, "interval", "interval between health checks (default 10s)")
	flags.BoolVar(&f.registration.Persistent, "persistent", false, "exit immediately and keep the instance until \"nekoq svc deregister\"")
	syntax.DurationVar(flags, &f.linger, "linger", time.Second, "time between deregistering and sending SIGTERM to the command")
	syntax.DurationVar(flags, &f.grace, "grace", 10*time.Second, "time between SIGTERM and SIGKILL when the command is stopped")
}

// parse completes f.registration with the service name and the flags that need parsing.
func (f *registerFlags) parse(service string, flags *pflag.FlagSet) error {
	f.registration.Service = service
	f.registration.Weight = syntax.IfChanged(flags, "weight", &f.weight)
	for _, text := range f.ports {
		name, number, named := strings.Cut(text, "=")
		if !named {
			name, number = "", text
		}
		port, err := strconv.Atoi(number)
		if err != nil || port < 1 || port > 65535 {
			return errs.Invalid("--port", text, "1 to 65535, or NAME=PORT")
		}
		switch {
		case named:
			f.registration.Ports = append(f.registration.Ports, client.InstancePort{Name: name, Port: port})
		case f.registration.Port != 0:
			return errs.New(errs.InvalidArgument, "--port %d, --port %d: only one port may be unnamed; use a name, such as --port admin=%d",
				f.registration.Port, port, port)
		default:
			f.registration.Port = port
		}
	}

	for _, text := range f.metadata {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return errs.Invalid("--metadata", text, "NAME=VALUE")
		}
		if f.registration.Metadata == nil {
			f.registration.Metadata = map[string]string{}
		}
		f.registration.Metadata[name] = value
	}
	for _, text := range f.checks {
		check, err := parseCheck(text)
		if err != nil {
			return err
		}
		check.Interval = operation.Duration(f.interval)
		f.registration.Checks = append(f.registration.Checks, *check)
	}
	return nil
}

// parseCheck parses a health check of the form TYPE[=TARGET].
func parseCheck(text string) (*naming.Check, error) {
	kind, target, _ := strings.Cut(text, "=")
	if !slices.Contains([]string{"http", "tcp", "grpc", "ttl"}, kind) {
		return nil, errs.Invalid("--check", text, "http, tcp, grpc or ttl, with a target such as http=/health")
	}
	return &naming.Check{Type: kind, Target: target}, nil
}

func (a *app) registerPersistent(cmd *cobra.Command, registration client.Registration) error {
	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		instance, err := c.Naming().Register(ctx, registration)
		if err != nil {
			return err
		}
		return a.Print(registeredJSON{registration.Service, instance.ID()}, func(t *output.Table) {
			t.Row(fmt.Sprintf("registered %s of %s; remove it with: nekoq svc deregister %s %s",
				instance.ID(), registration.Service, registration.Service, instance.ID()))
		})
	})
}

type registeredJSON struct {
	Service string `json:"service"`
	ID      string `json:"id"`
}

// registerWhileRunning keeps an instance registered while the command runs, or until an interrupt if
// there is no command.
func (a *app) registerWhileRunning(cmd *cobra.Command, f *registerFlags, command []string) error {
	if len(command) > 0 {
		if _, err := exec.LookPath(command[0]); err != nil {
			return errs.New(errs.InvalidArgument, "cannot run %s: %v", command[0], err).Wrap(err)
		}
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP)
	defer stop()

	a.RetryDenials()
	return a.WithRetryingClient(func(c *client.Client) error {
		registerCtx, cancel := context.WithTimeout(ctx, a.Timeout)
		instance, err := c.Naming().Register(registerCtx, f.registration)
		cancel()
		if err != nil {
			return err
		}
		deregister := func() {
			cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), child.CleanupTimeout)
			defer cancel()
			if err := instance.Close(cleanupCtx); err != nil {
				a.Notef("could not deregister %s, which will expire automatically: %s", instance.ID(), errs.From(err).Message)
			}
		}

		if len(command) == 0 {
			defer deregister()
			text := fmt.Sprintf("registered %s of %s until interrupted\n", instance.ID(), f.registration.Service)
			err = a.PrintJSONOrText(registeredJSON{f.registration.Service, instance.ID()}, text)
			if err == nil {
				<-ctx.Done()
			}
			return err
		}
		a.Notef("registered %s of %s", instance.ID(), f.registration.Service)
		return a.runRegistered(ctx, f, instance.ID(), deregister, command)
	})
}

// runRegistered runs the command and deregisters the instance when it exits. If ctx ends first, it
// deregisters the instance, waits for --linger so that callers stop sending requests, and only then
// terminates the command.
func (a *app) runRegistered(ctx context.Context, f *registerFlags, id string, deregister func(), command []string) error {
	commandCtx, terminate := context.WithCancel(context.WithoutCancel(ctx))
	exited, deregistered := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(deregistered)
		wake.Wait(ctx, exited)
		deregister()
		sleep.Unless(exited, f.linger)
		terminate()
	}()

	c := exec.CommandContext(commandCtx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = a.Stdin, a.Stdout, a.Stderr
	c.Env = append(append([]string{}, a.Environ...), "NEKOQ_SERVICE="+f.registration.Service, "NEKOQ_INSTANCE="+id)
	c.WaitDelay = f.grace
	err := child.Run(c)
	close(exited)
	<-deregistered
	terminate()

	// Exiting on the SIGTERM of a requested shutdown counts as success. For a command that handles the
	// signal and exits with 0, os/exec returns the context's error.
	if ctx.Err() != nil && (errors.Is(err, 128+exit.Status(syscall.SIGTERM)) || errors.Is(err, context.Canceled)) {
		return nil
	}
	return err
}

func (a *app) svcDeregister() *cobra.Command {
	area := ""
	cmd := &cobra.Command{
		Use: "deregister SERVICE INSTANCE", Short: "Deregister an instance", Args: cobra.ExactArgs(2),
		Long: `Deregister an instance, such as a persistent one. A running application registers again with its
next heartbeat; use "nekoq svc offline" to stop its requests.`,
	}
	addAreaFlag(cmd.Flags(), &area)
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		resp, err := client.Call(ctx, c, &naming.Deregister, &naming.DeregisterRequest{Service: args[0], Area: area, ID: args[1]})
		if err == nil && resp.Instances == 0 {
			err = errs.New(errs.NotFound, "service %s has no instance %s", args[0], args[1])
		}
		return a.PrintResponse(err, resp, func(t *output.Table) { t.Row("deregistered " + args[1]) })
	})
	return cmd
}
