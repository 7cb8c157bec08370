// Package agent is the program on each host: it keeps a stream to the cluster open, executes the
// commands that arrive on it, and supervises the host's apps.
//
// The agent is a client. It listens on loopback only, holds nothing but its own key, and runs only what
// its agent.toml allows. Apps do not depend on the cluster, and outlive the agent. The package has no
// global state, so one process can run many agents in separate directories.
package agent

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/hosts/agent/internal/apps"
	"nekoq/hosts/agent/internal/link"
	"nekoq/hosts/agent/internal/machine"
	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/agent/internal/reserve"
	"nekoq/hosts/agent/internal/tasks"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

const (
	// stopGrace is how long running commands may take when the agent stops.
	stopGrace = 10 * time.Second
	// reportTimeout allows for a result with 2 MiB of output on a slow link.
	reportTimeout = time.Minute
)

// Options configure an agent.
type Options struct {
	// Dir holds the key, the journal of commands and the apps.
	Dir string
	// Config is the path of the settings. It defaults to ConfigFile in Dir, which may be missing.
	Config string
	// Version is reported as a fact.
	Version string
	// Logger defaults to none.
	Logger *slog.Logger
	// OnStarted is called when Run supervises the apps. It need not have reached the cluster.
	OnStarted func()
	// ShouldStopApps is called when Run's context has ended. If it returns true, as it should when the machine shuts
	// down, Run stops each app with its stop signal and grace period. The next Run starts them again.
	ShouldStopApps func() bool
}

type agent struct {
	Options
	rules    *policy.Policy
	identity identity
	hardware string
	facts    api.Facts
	sampler  *machine.Sampler

	link   *link.Link
	client *client.Client
	apps   *apps.Manager
	tasks  *tasks.Runner

	nextSample time.Time
	logQueries sync.WaitGroup
}

// Run runs the agent of an enrolled host until ctx ends, and by default leaves the apps running. It
// returns an error only if it cannot start.
func Run(ctx context.Context, o Options) (err error) {
	a := &agent{Options: o}
	a.Logger = cmp.Or(a.Logger, slog.New(slog.DiscardHandler))
	if a.Dir, err = filepath.Abs(a.Dir); err != nil {
		return err
	}
	if a.identity, err = loadIdentity(a.Dir); err != nil {
		return err
	}
	lock, err := lockDir(a.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()

	if a.rules, err = a.loadPolicy(); err != nil {
		return err
	}
	if a.hardware, err = machine.Hardware(a.rules.MachineIDFile); err != nil {
		return err
	}
	cfg, err := a.clientConfig()
	if err != nil {
		return err
	}
	address := a.rules.Address
	if address == "" {
		address = cmp.Or(machine.LocalAddress(ctx, cfg.Endpoints), a.identity.Address)
	}
	a.facts, a.sampler = machine.Facts(address, a.Version), machine.NewSampler(a.Dir)

	cfg.Naming.CacheDir, cfg.Naming.KeepOnClose = filepath.Join(a.Dir, discoveryDir), true
	a.link = link.Take(&cfg, func(node string, err error) {
		a.Logger.Error("cannot verify the TLS certificate of the cluster. If it has a new CA, as after a restore from a backup, "+
			"copy its ca.pem to this host, set ca_file in the settings file and restart the agent",
			"node", node, "file", a.configPath(), "reason", err)
	})
	if a.client, err = client.New(cfg); err != nil {
		return err
	}
	defer a.client.Close()
	return a.run(ctx)
}

func (a *agent) run(ctx context.Context) (err error) {
	space := reserve.Open(a.Dir)
	a.apps, err = apps.Open(apps.Options{
		Dir: a.Dir, Host: a.identity.Host, Address: a.facts.Address, Client: a.client,
		Allow: a.rules.AllowApp, ShipLogs: a.rules.Apps.ShipLogs, Reserve: space, Logger: a.Logger,
	})
	if err != nil {
		return errs.FileIn("--dir", "the agent's directory "+a.Dir, err, "choose another directory with --dir")
	}
	defer a.apps.Close()

	journal := filepath.Join(a.Dir, journalDir)
	a.tasks, err = tasks.Open(tasks.Options{
		Dir:       journal,
		Policy:    a.rules,
		Processor: a.apps.Processor,
		Confirm:   a.confirmTask,
		Report:    a.reportResult,
		Reserve:   space,
		Logger:    a.Logger,
	})
	if err != nil {
		return errs.FileIn("--dir", journal, err, "make the directory accessible to the agent's user")
	}

	a.Logger.Info("agent started", "host", a.identity.Host, "address", a.facts.Address, "dir", a.Dir, "version", a.Version)
	if len(a.rules.Commands) == 0 && len(a.rules.Apps.Allow) == 0 {
		a.Logger.Warn("this host allows no commands and no apps; list them in the settings file and restart the agent", "file", a.configPath())
	}
	if a.OnStarted != nil {
		a.OnStarted()
	}

	a.stayConnected(ctx)
	a.stop()
	return nil
}

// stop ends the running commands before the apps, because an app may be what executes one.
func (a *agent) stop() {
	stopsApps := a.ShouldStopApps != nil && a.ShouldStopApps()
	if stopsApps {
		a.Logger.Info("agent stopping, and its apps with it")
	} else {
		a.Logger.Info("agent stopping; apps keep running")
	}

	a.logQueries.Wait()
	a.tasks.Close(stopGrace)
	if stopsApps {
		a.apps.StopAll()
	}
}

// clientConfig returns how to reach the cluster: as the agent has learned it, unless agent.toml says otherwise.
func (a *agent) clientConfig() (client.Config, error) {
	creds := a.identity.Credentials
	if len(a.rules.Endpoints) > 0 {
		creds.Addresses, creds.Nodes = a.rules.Endpoints, nil
	}

	if a.rules.CAFile != "" {
		pem, err := os.ReadFile(a.rules.CAFile)
		if err == nil {
			_, err = pki.DecodeCertificates(pem)
		}
		if err != nil {
			return client.Config{}, errs.New(errs.InvalidArgument, "ca_file = %q: %v", a.rules.CAFile, err).Wrap(err)
		}
		creds.Trust = api.Trust{Certificates: string(pem)}
	}
	return creds.ClientConfig(a.hardware), nil
}

func (a *agent) confirmTask(ctx context.Context, task *api.TaskRef) (*api.Permit, error) {
	return client.Call(ctx, a.client, &api.ConfirmTask, task)
}

func (a *agent) reportResult(ctx context.Context, result *api.ResultReport) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	_, err := client.Call(ctx, a.client, &api.ReportResult, result)
	return err
}
