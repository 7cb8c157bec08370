package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"nekoq/services/errs"
)

// State is the lifecycle state of a component.
type State string

// The states, in the order in which a component passes through them.
const (
	StateOff      State = "off"
	StatePending  State = "pending"
	StateStarting State = "starting"
	StateStarted  State = "started" // Start has succeeded, but the component is not ready
	StateReady    State = "ready"
	StateDraining State = "draining"
	StateStopping State = "stopping"
	StateStopped  State = "stopped"
	StateFailed   State = "failed"
)

// Status is a snapshot of one component.
type Status struct {
	Name  string    `json:"name"`
	State State     `json:"state"`
	Needs []string  `json:"needs"`
	Since time.Time `json:"since"` // when the component entered State
	// Error is the reason why the component failed or is not ready.
	Error     string `json:"error,omitempty"`
	OffReason string `json:"off_reason,omitempty"`
	Setting   string `json:"setting,omitempty" doc:"Setting that enables or disables the component. Absent if it is always enabled."`
}

// Step records one hook that ran during shutdown.
type Step struct {
	Component string        `json:"component"`
	Hook      string        `json:"hook"` // "drain" or "stop"
	Took      time.Duration `json:"took"`
	Missed    bool          `json:"missed,omitempty"` // the hook missed its deadline
	Err       error         `json:"-"`
}

// Failure is a component's error, with the phase in which it occurred.
type Failure struct {
	Component string
	During    string // "start", "run", "drain" or "stop"
	Err       error
}

func (f *Failure) Error() string {
	return fmt.Sprintf("%s failed to %s: %v", f.Component, f.During, f.Err)
}
func (f *Failure) Unwrap() error { return f.Err }

// Options configures a Graph. The zero value is valid.
type Options struct {
	Logger *slog.Logger
	// OnStarted is called once when every component has started, before Start returns.
	OnStarted func()
	// OnStopping is called once at the beginning of a shutdown, when Ready already fails and no component has
	// drained yet. Some components may not have started.
	OnStopping func(ctx context.Context)
	// These timeouts apply to components that set none. They default to 60 s, 15 s and 15 s.
	StartTimeout, DrainTimeout, StopTimeout time.Duration
	// ReadyInterval is the polling interval for components that are not ready. It defaults to 50 ms.
	// Ready components are polled every 20 intervals.
	ReadyInterval time.Duration
}

// Graph holds the components of one process and their dependencies. It can be started and stopped only once.
type Graph struct {
	opts       Options
	components []Component

	mu       sync.Mutex
	units    []*unit // in plan order, with disabled components last
	cause    error   // the first failure
	steps    []Step
	started  chan struct{} // closed when startup has succeeded or failed; nil before Start
	stopping bool

	cancelStart context.CancelFunc
	watchCtx    context.Context // for the goroutines that poll Ready and watch Failed
	cancelWatch context.CancelFunc
	watchers    sync.WaitGroup
	done        chan struct{} // closed when everything has stopped
}

// unit is a component with its runtime state.
type unit struct {
	Component
	needs, dependents []*unit
	state             State
	since             time.Time
	err               error
	up                bool // Start has succeeded, so Stop must run
	startDone         chan struct{}
	wasReady          bool // its Ready hook has succeeded at least once
}

// New returns an empty graph.
func New(opts Options) *Graph {
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	setDefault(&opts.StartTimeout, 60*time.Second)
	setDefault(&opts.DrainTimeout, 15*time.Second)
	setDefault(&opts.StopTimeout, 15*time.Second)
	setDefault(&opts.ReadyInterval, 50*time.Millisecond)
	return &Graph{opts: opts, done: make(chan struct{})}
}

func setDefault(d *time.Duration, v time.Duration) {
	if *d <= 0 {
		*d = v
	}
}

// Add registers a component. It must be called before Start, which fixes the set of components.
// Validation is left to Plan.
func (g *Graph) Add(c Component) {
	c.Needs = slices.Clone(c.Needs)
	setDefault(&c.StartTimeout, g.opts.StartTimeout)
	setDefault(&c.DrainTimeout, g.opts.DrainTimeout)
	setDefault(&c.StopTimeout, g.opts.StopTimeout)
	g.components = append(g.components, c)
}

// Snapshot returns the status of every component, in plan order. Before Start, all are pending or off.
func (g *Graph) Snapshot() []Status {
	g.mu.Lock()
	defer g.mu.Unlock()

	units := g.units
	if units == nil {
		if plan, err := g.Plan(); err == nil {
			units = g.buildUnits(plan)
		}
	}

	out := make([]Status, 0, len(units))
	for _, u := range units {
		s := Status{
			Name: u.Name, State: u.state, Needs: planned(&u.Component).Needs,
			Since: u.since, OffReason: u.Off, Setting: u.Setting,
		}
		if u.err != nil {
			s.Error = u.err.Error()
		}
		out = append(out, s)
	}
	return out
}

// buildUnits creates a unit for each planned component, and links their dependencies.
func (g *Graph) buildUnits(plan []Planned) []*unit {
	byName := make(map[string]*unit, len(plan))
	for i := range g.components {
		c := g.components[i]
		u := &unit{Component: c, state: StatePending, since: time.Now(), startDone: make(chan struct{})}
		if c.Off != "" {
			u.state = StateOff
		}
		byName[c.Name] = u
	}

	units := make([]*unit, 0, len(plan))
	for _, p := range plan {
		u := byName[p.Name]
		units = append(units, u)
		if u.Off != "" {
			continue
		}
		for _, n := range p.Needs {
			u.needs = append(u.needs, byName[n])
			byName[n].dependents = append(byName[n].dependents, u)
		}
	}
	return units
}

// setState moves u to state. A failed component stays failed.
func (g *Graph) setState(u *unit, state State, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.setStateLocked(u, state, err)
}

func (g *Graph) setStateLocked(u *unit, state State, err error) {
	if u.state == StateFailed {
		return
	}
	if u.state != state {
		u.since = time.Now()
		g.opts.Logger.Debug("component", "name", u.Name, "state", string(state))
	}
	u.state, u.err = state, err
}

func (g *Graph) stateOf(u *unit) State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return u.state
}

// recordFailure marks u as failed, and reports whether this is the graph's first failure.
func (g *Graph) recordFailure(u *unit, during string, err error) (first bool) {
	f := &Failure{Component: u.Name, During: during, Err: err}
	g.opts.Logger.Error("component failed", "name", u.Name, "during", during, "error", err)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.setStateLocked(u, StateFailed, err)
	if g.cause != nil {
		return false
	}
	g.cause = f
	return true
}

// Ready polls every running component. It returns nil if all enabled components are ready, and otherwise
// an unavailable error that lists the others with their reasons.
func (g *Graph) Ready(ctx context.Context) error {
	g.mu.Lock()
	units, stopping := g.units, g.stopping
	g.mu.Unlock()

	var reasons []string
	if stopping {
		reasons = append(reasons, "shutting down")
	}
	if units == nil {
		reasons = append(reasons, "nothing has been started")
	}
	for _, u := range units {
		if s, err := g.poll(ctx, u); s != StateReady && s != StateOff {
			text := u.Name + " is " + string(s)
			if err != nil {
				text += ": " + err.Error()
			}
			reasons = append(reasons, text)
		}
	}
	if len(reasons) == 0 {
		return nil
	}

	e := errs.New(errs.Unavailable, "not ready: %s", reasons[0])
	for _, reason := range reasons {
		e = e.With(errs.Detail{Help: reason})
	}
	return e
}

// poll runs u's Ready hook, if any, and moves u between the states started and ready.
func (g *Graph) poll(ctx context.Context, u *unit) (State, error) {
	g.mu.Lock()
	state, err := u.state, u.err
	g.mu.Unlock()
	if (state != StateStarted && state != StateReady) || u.Ready == nil {
		return state, err
	}

	err, timedOut := runHook(ctx, readyTimeout, u.Ready)
	if timedOut {
		err = errs.New(errs.DeadlineExceeded, "no response within %s", readyTimeout)
	}
	next := StateReady
	if err != nil {
		next = StateStarted
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if u.state != StateStarted && u.state != StateReady { // it failed or began to stop during the hook
		return u.state, u.err
	}

	if next != u.state {
		args := []any{"name", u.Name, "state", string(next)}
		if err != nil {
			args = append(args, "reason", err.Error())
		}
		// Every startup includes the first transition to ready, so only later transitions are logged as Info.
		level := slog.LevelDebug
		if u.wasReady {
			level = slog.LevelInfo
		}
		g.opts.Logger.Log(ctx, level, "component", args...)
		u.wasReady = true
	}
	g.setStateLocked(u, next, err)
	return next, err
}

// Cause returns the first failure, or nil if there was none.
func (g *Graph) Cause() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cause
}

// Steps returns the Drain and Stop hooks that have run, with their durations and outcomes.
func (g *Graph) Steps() []Step {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.steps)
}
