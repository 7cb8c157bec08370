package server

import (
	"context"
	"time"

	"nekoq/configs"
	"nekoq/services/alerts"
	"nekoq/services/console"
	"nekoq/services/httpapi"
	"nekoq/services/lease"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/peer"
	"nekoq/services/replica"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// services lists the built-in services in the order in which they register their tables. To add one, write a file
// like service_areas.go and add a line here.
var services = []service{
	accessService,
	auditService,
	numgenService,
	warehouseService,
	areasService,
	configService,
	consoleService,
	txnService,
	namingService,
	mqService,
	schedulingService,
	hostsService,
	pipelinesService,
	tracesService,
	alertsService,
	resealService,
	maintenanceService,
	siteService,
	backupService,
	migrationService,
	manifestService,
	portalService,
}

// service describes how to wire one service into a node. Only name and start are required.
type service struct {
	// name is the name of its lifecycle component.
	name string
	// toggle is the key in the settings section [services] that disables it. Several services can share one.
	toggle string
	// paths are the HTTP prefixes that return service_off while it is disabled. The default is /v1/<toggle>.
	paths []string
	// needs lists the components that must start before it, besides compReplica.
	needs []string
	// drainTimeout replaces the graph's default.
	drainTimeout time.Duration

	// register declares its tables and commands. It runs even if the service is disabled, because every node
	// applies every command. shared holds what the services before it have registered for others to extend.
	register func(reg *state.Registry, shared byType)
	// start creates the service. The replica does not run yet, so start can register leader loops but not write.
	start func(ctx context.Context, n *node) (running, error)
	// ready is the readiness check of a service that works without a leader. It is part of the node's check,
	// which applies to the other services.
	ready func(ctx context.Context, n *node) error
	// listeners returns its own ports.
	listeners func(n *node) []listener
	// late returns a second component, for work that needs a running replica or open listeners.
	late func(n *node, after stages) lifecycle.Component
}

// running is what a started service contributes to the node. Every field is optional.
type running struct {
	instance any // others look it up by its type

	operations []*operation.Operation
	forms      []httpapi.Form        // HTTP representations that are not the operation's plain JSON
	stepForms  []httpapi.Form        // take precedence over forms in the steps of a transaction
	routes     func(*httpapi.Server) // adds HTTP routes that are not operations
	peerCalls  func(*wire.Mux)       // adds node-to-node methods that are not operations

	searchFinders   []console.Finder   // for the portal's search
	watchSubjects   []console.Subject  // for the portal's change stream
	attentionRules  []console.Rule     // for the list of what needs attention
	alertConditions []alerts.Condition // for alert rules
	reseal          []reseal.Source    // the rows to encrypt again after the cluster key has changed
	ownWork         []ownWork          // what a stopping node finishes before any service drains

	reload        func(cfg *configs.Config)       // applies the settings with the tag live
	onMaintenance func(on bool)                   // called when this node enters or leaves maintenance
	drain         func(ctx context.Context) error // called while the replica still runs
	stop          func(ctx context.Context) error // called after the listeners have stopped
}

func (s service) component(n *node) lifecycle.Component {
	var run running
	c := lifecycle.Component{
		Name: s.name, Needs: append([]string{compReplica}, s.needs...),
		Off: n.disabledBy(s.toggle), Setting: settingOf(s.toggle), DrainTimeout: s.drainTimeout,
		Start: func(ctx context.Context) (err error) {
			if run, err = s.start(ctx, n); err != nil {
				return err
			}
			n.catalog.add(run)
			if run.reload != nil {
				n.settings.subscribe(run.reload)
			}
			return nil
		},
		Drain: func(ctx context.Context) error { return callIfSet(ctx, run.drain) },
		Stop:  func(ctx context.Context) error { return callIfSet(ctx, run.stop) },
	}

	if s.ready != nil {
		c.Ready = func(ctx context.Context) error {
			if err := n.machine.CheckFloor(); err != nil {
				return err // the cause of whatever the service would report
			}
			return s.ready(ctx, n)
		}
	}
	return c
}

func callIfSet(ctx context.Context, hook func(context.Context) error) error {
	if hook == nil {
		return nil
	}
	return hook(ctx)
}

// settingOf returns the full key of a toggle, or "" for a service that is always enabled.
func settingOf(toggle string) string {
	if toggle == "" {
		return ""
	}
	return "services." + toggle
}

// newRegistry returns the tables and appliers of the platform and the given services.
func newRegistry(services []service) *state.Registry {
	reg := state.NewRegistry()
	registerAll(reg, services, func(string) {})
	return reg
}

// registerAll fills reg, and calls done with the name of each owner of tables after it has registered them.
func registerAll(reg *state.Registry, services []service, done func(owner string)) {
	done("clients") // a new registry already has the client sessions
	peer.Register(reg)
	done("cluster")
	shared := byType{}
	shared.put(lease.Register(reg))
	done("leases")

	for _, s := range services {
		if s.register != nil {
			s.register(reg, shared)
			done(s.name)
		}
	}
}

// Extra is an additional service that a test passes in Deps.
type Extra struct {
	Name     string
	Register func(reg *state.Registry)
	Start    func(r replica.Replica, events watch.Source) []*operation.Operation
}

func (e Extra) service() service {
	return service{
		name:     e.Name,
		register: func(reg *state.Registry, _ byType) { e.Register(reg) },
		start: func(_ context.Context, n *node) (running, error) {
			return running{operations: e.Start(n.replica, n.hub)}, nil
		},
	}
}
