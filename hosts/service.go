// Package hosts runs commands and apps on enrolled machines. It composes the parts in internal;
// package agent is the program on each machine.
//
// A Service is safe for concurrent use. Package server creates it.
package hosts

import (
	"context"
	"slices"
	"sync"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/apps"
	"nekoq/hosts/internal/commands"
	"nekoq/hosts/internal/inventory"
	"nekoq/hosts/internal/packages"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/samples"
	"nekoq/hosts/internal/table"
	"nekoq/services/alerts"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// Types that the node needs to fill in Deps.
type (
	// Platform is what all parts get from the node.
	Platform = platform.Deps
	// Areas is the tree of areas at one moment.
	Areas = platform.Areas
	// AppDeps are what apps need of other services.
	AppDeps = apps.Outside
	// ConfigValue is the value of a configuration item that an app names.
	ConfigValue = apps.ConfigValue
)

// Deps are the dependencies of the service. Every field but Deregister is required.
type Deps struct {
	Platform
	Apps AppDeps
	// Endpoints returns what an enrolment token says about the cluster.
	Endpoints inventory.Endpoints
	// Room fails if so many more bytes would take the disk below its reserve.
	Room func(bytes int64) error
	// Disconnect closes the client connections of the matching callers.
	Disconnect func(matches func(auth.Principal) bool)
	// Deregister ends the instances that a removed host has in discovery.
	Deregister func(ctx context.Context, host string)
}

// Register declares the tables and appliers.
func Register(reg *state.Registry, areas table.Areas) { table.Register(reg, areas) }

// Service is hosts, commands and apps on one node.
type Service struct {
	platform  platform.Deps
	cfg       Config
	agents    *agents.Registry
	inventory *inventory.Service
	commands  *commands.Service
	apps      *apps.Service
	packages  *packages.Service
	samples   *samples.Service

	stop       context.CancelFunc
	background sync.WaitGroup
}

// New starts the service. Drain stops it.
func New(d Deps, cfg Config) (*Service, error) {
	s := &Service{platform: d.Platform, cfg: cfg}
	s.samples = samples.New(d.Platform)
	s.agents = agents.New(d.Platform, agents.Config{
		HeartbeatInterval: cfg.HeartbeatInterval,
		OfflineAfter:      cfg.OfflineAfter,
		MetricsInterval:   cfg.MetricsInterval,
	}, s.samples.Record)
	s.inventory = inventory.New(d.Platform, s.agents, d.Endpoints)
	s.commands = commands.New(d.Platform, s.agents, commands.Config{OutputBytes: cfg.OutputBytes, ReconnectTime: cfg.OfflineAfter})
	s.apps = apps.New(d.Platform, d.Apps, s.agents)
	s.packages = packages.New(d.Platform, packages.Options{
		MaxTotalBytes: cfg.MaxPackageTotalBytes, Grace: cfg.PackageGrace, Room: d.Room, HostHasPackage: s.hostHasPackage,
	})

	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.background.Go(func() { s.commands.Run(ctx) })
	s.background.Go(func() { s.apps.Run(ctx) })
	s.background.Go(func() { s.samples.Run(ctx) })
	s.background.Go(func() {
		s.agents.Run(ctx, func(host string) {
			d.Disconnect(func(p auth.Principal) bool { return agents.IsPrincipalOf(&p, host) })
			if d.Deregister != nil {
				d.Deregister(ctx, host)
			}
		})
	})
	return s, nil
}

// Platform returns what the service got from its node.
func (s *Service) Platform() Platform { return s.platform }

// Drain ends the background work.
func (s *Service) Drain(context.Context) error {
	s.stop()
	s.packages.Close()
	s.background.Wait()
	return nil
}

// Operations returns the operations of all parts.
func (s *Service) Operations() []*operation.Operation {
	return slices.Concat(
		s.agents.Operations(),
		s.inventory.Operations(),
		s.commands.Operations(),
		s.apps.Operations(),
		s.packages.Operations(),
		s.samples.Operations(),
	)
}

// Rules returns the alerts of all parts.
func (s *Service) Rules() []console.Rule {
	return slices.Concat(
		s.inventory.Rules(),
		s.apps.Rules(),
		s.limitRules(),
	)
}

// Conditions returns what alert rules can watch in hosts and apps.
func (s *Service) Conditions() []alerts.Condition {
	return slices.Concat(
		s.inventory.Conditions(),
		s.samples.Conditions(2*s.cfg.MetricsInterval+s.cfg.OfflineAfter),
		s.apps.Conditions(),
	)
}

// Finders returns what the parts add to the search.
func (s *Service) Finders() []console.Finder {
	return slices.Concat(
		s.inventory.Finders(),
		s.apps.Finders(),
	)
}

// Subjects returns what the parts add to the stream of changes.
func (s *Service) Subjects() []console.Subject { return s.apps.Subjects() }

// Reseal yields the rows whose secrets an older cluster key encrypted, encrypted with the newest.
func (s *Service) Reseal(view *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	return s.apps.Reseal(view, yield)
}

// Dispatch starts a command for the caller of ctx, and checks its permissions.
func (s *Service) Dispatch(ctx context.Context, r *api.DispatchRequest) (*api.Command, error) {
	return s.commands.Dispatch(ctx, r)
}

// Follow streams the final results of a command.
func (s *Service) Follow(ctx context.Context, r *api.CommandRequest) (operation.Source[api.Progress], error) {
	return s.commands.Follow(ctx, r)
}

// GetCommand returns a command and its progress.
func (s *Service) GetCommand(ctx context.Context, r *api.CommandRequest) (*api.Command, error) {
	return s.commands.Get(ctx, r)
}

// Cancel skips the hosts that have not started a command.
func (s *Service) Cancel(ctx context.Context, r *api.CommandRequest) (*api.Command, error) {
	return s.commands.Cancel(ctx, r)
}
