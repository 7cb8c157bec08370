package server

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"nekoq/configs"
	"nekoq/services/alerts"
	"nekoq/services/console"
	"nekoq/services/httpapi"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// services are the product services in the order in which they register. A new one is a
// file beside areas.go and a line here.
var services = []service{accessService, auditService, numgenService, warehouseService, areasService, configService, consoleService, txnService, namingService, mqService, schedulingService, hostsService, pipelinesService, tracesService, alertsService, resealService, maintenanceService, backupService, portalService}

// service is a product service as the composition sees it.
type service struct {
	// name of its component. Other services name it in needs.
	name string
	// toggle is the key under services. that switches it off, and with it what it needs
	// others for. Paths below /v1/<toggle> then answer service_off. "" is always on.
	toggle string
	// path is what the service answers below, if that is not /v1/<toggle>.
	path  string
	needs []string
	// register declares its tables and commands. Every node has those of every service,
	// since it applies their commands whether it serves them or not.
	register func(reg *state.Registry, shared parts)
	// start makes the service. Its leader loops hang on a.replica and run later.
	start func(ctx context.Context, a *App) (running, error)
	// ready tells whether it serves, where that needs no leader; nil asks all components.
	ready func(ctx context.Context, a *App) error
	// drainTimeout replaces the default limit of its drain, unless it is 0.
	drainTimeout time.Duration
	// doors are ports of its own.
	doors []door
}

// Extra is a service that is no part of the program: a test hands it in with Deps.
type Extra struct {
	Name     string
	Register func(reg *state.Registry)
	Start    func(r replica.Replica, events watch.Source) []*operation.Operation
}

func (e Extra) service() service {
	return service{
		name:     e.Name,
		register: func(reg *state.Registry, _ parts) { e.Register(reg) },
		start: func(_ context.Context, a *App) (running, error) {
			return running{operations: e.Start(a.replica, a.hub)}, nil
		},
	}
}

// running is a service after its start.
type running struct {
	instance   any // other services and doors get it by type, with find
	operations []*operation.Operation
	forms      []httpapi.Form // of those operations that have their own over HTTP
	// stepForms are the members of those operations in a transaction whose form is for HTTP alone.
	stepForms []httpapi.Form
	drain     func(ctx context.Context) error
	stop      func(ctx context.Context) error // after the listeners have stopped
	// reload takes over what has changed of the settings with the tag live.
	reload func(cfg *configs.Config)
	// What the service adds to the search, the one stream, and what needs attention.
	finders  []console.Finder
	subjects []console.Subject
	rules    []console.Rule
	// conditions are what alert rules can watch.
	conditions []alerts.Condition
	// reseal gives what it keeps sealed, after a change of the cluster key.
	reseal reseal.Source
}

// door is a port that speaks a protocol of its own.
type door struct {
	name string
	// listen is its address, "" for off; key is the setting that holds it.
	listen func(a *App) string
	key    string
	start  func(ctx context.Context, a *App) (opened, error)
	// ready is for a listener that may accept no clients yet when start has returned.
	ready func(ctx context.Context, a *App) error
	// patience is how long its requests under way get at a stop.
	patience func(a *App) time.Duration
}

// opened is a door that serves.
type opened interface {
	Drain(ctx context.Context) error
	Stop(ctx context.Context) error
	Failed() <-chan error
}

// parts holds at most one value of each type.
type parts map[reflect.Type]any

// find gives the value of type T. It panics when there is none: the one who asks has
// not said what it needs.
func find[T any](p parts) T {
	v, ok := p[reflect.TypeFor[T]()]
	if !ok {
		panic(fmt.Sprintf("app: %s is not available yet: add its provider to needs", reflect.TypeFor[T]()))
	}
	return v.(T)
}

// Find gives a running service by its type, such as *areas.Service; nil when it is off.
func Find[T any](a *App) T {
	a.mu.Lock()
	defer a.mu.Unlock()
	v, _ := a.parts[reflect.TypeFor[T]()].(T)
	return v
}

// provide makes a service or a port known to those that need it. They start side by side.
func (a *App) provide(instance any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.parts.provide(instance)
}

// addOperations adds what a service can do. Doors start when all services have, and read
// it without a lock.
func (a *App) addOperations(run running) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.operations = append(a.operations, run.operations...)
	a.forms = append(a.forms, run.forms...)
	a.stepForms = append(a.stepForms, run.stepForms...)
	a.finders = append(a.finders, run.finders...)
	a.subjects = append(a.subjects, run.subjects...)
	a.rules = append(a.rules, run.rules...)
	a.conditions = append(a.conditions, run.conditions...)
	if run.reseal != nil {
		a.sealed = append(a.sealed, run.reseal)
	}
	if run.reload != nil {
		a.reloads = append(a.reloads, run.reload)
		run.reload(&a.settings.Config) // they may have changed while it started
	}
}

func (p parts) provide(v any) {
	if v != nil {
		p[reflect.TypeOf(v)] = v
	}
}

// addServices adds the components of services and their doors, and gives the names of
// the services that are on.
func (a *App) addServices() (on []string) {
	for _, s := range a.services {
		off := a.offReason(s.toggle)
		if off == "" {
			on = append(on, s.name)
		}

		var run running
		a.graph.Add(lifecycle.Component{
			Name: s.name, Needs: append([]string{compReplica}, s.needs...), Off: off, Setting: settingOf(s.toggle), DrainTimeout: s.drainTimeout,
			Start: func(ctx context.Context) (err error) {
				if run, err = s.start(ctx, a); err != nil {
					return err
				}
				a.provide(run.instance)
				a.addOperations(run)
				return nil
			},
			Drain: func(ctx context.Context) error {
				if run.drain == nil {
					return nil
				}
				return run.drain(ctx)
			},
			Stop: func(ctx context.Context) error {
				if run.stop == nil {
					return nil
				}
				return run.stop(ctx)
			},
		})
	}
	return on
}

// offReason names the setting that switches a service off, "" when it is on.
func (a *App) offReason(toggle string) string {
	if toggle == "" || a.cfg.Services.On(toggle) {
		return ""
	}
	return settingOf(toggle) + " = false"
}

// settingOf gives the key that switches a service, "" for one that is always on.
func settingOf(toggle string) string {
	if toggle == "" {
		return ""
	}
	return "services." + toggle
}

// addDoors adds the components of the services' own ports, and returns the names of those that are on.
func (a *App) addDoors(needs []string) (on []string) {
	for _, s := range a.services {
		for _, d := range s.doors {
			off := a.offReason(s.toggle)
			if off == "" && d.listen(a) == "" {
				off = d.key + ` = ""`
			}
			if off == "" {
				on = append(on, d.name)
			}

			var port opened
			var ready func(context.Context) error
			if d.ready != nil {
				ready = func(ctx context.Context) error { return d.ready(ctx, a) }
			}
			a.graph.Add(lifecycle.Component{
				Name: d.name, Needs: needs, Off: off, Setting: d.key, Ready: ready, Failed: a.failure(d.name), DrainTimeout: d.patience(a) + time.Second,
				Start: func(ctx context.Context) (err error) {
					if port, err = d.start(ctx, a); err != nil {
						return err
					}
					a.provide(port)
					a.noteDoor(d.name, port)
					a.passFailure(d.name, port.Failed())
					return nil
				},
				Drain: func(ctx context.Context) error { return port.Drain(ctx) },
				Stop:  func(ctx context.Context) error { return port.Stop(ctx) },
			})
		}
	}
	return on
}
