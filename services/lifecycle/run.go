package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

const (
	// readyTimeout bounds one Ready hook.
	readyTimeout = time.Second
	// abortGrace is how long a hook may take to return after its context has ended.
	abortGrace = 100 * time.Millisecond
	// readyPollRounds is the number of polling intervals between two polls of a ready component.
	readyPollRounds = 20
)

// runHook calls hook with a timeout, and converts a panic into an error. timedOut reports that the hook
// did not finish in time. A hook that ignores its context is abandoned and keeps running, since a
// goroutine cannot be killed.
func runHook(ctx context.Context, timeout time.Duration, hook func(context.Context) error) (err error, timedOut bool) {
	return runHookWithCleanup(ctx, timeout, hook, nil)
}

// runHookWithCleanup is like runHook. If an abandoned hook returns later, it also calls onLateResult,
// which may be nil.
func runHookWithCleanup(
	ctx context.Context, timeout time.Duration, hook func(context.Context) error, onLateResult func(error),
) (err error, timedOut bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	var (
		mu        sync.Mutex
		abandoned bool
		res       = make(chan error, 1)
	)

	go func() {
		defer cancel()
		err := errors.New("the hook ended its goroutine")
		defer func() {
			if p := recover(); p != nil {
				err = errs.New(errs.Internal, "panic: %v", p).Wrap(fmt.Errorf("%s", debug.Stack()))
			}
			res <- err
			mu.Lock()
			notify := abandoned && onLateResult != nil
			mu.Unlock()
			if notify {
				onLateResult(err)
			}
		}()
		err = hook(ctx)
	}()

	select {
	case err := <-res:
		return err, false
	case <-ctx.Done():
	}
	// Wait briefly, so that a hook that respects its context can return its own result.
	select {
	case err := <-res:
		return err, ctx.Err() == context.DeadlineExceeded && errors.Is(err, context.DeadlineExceeded)
	case <-time.After(abortGrace):
	}

	// Check once more under mu, so that the result is either returned here or passed to onLateResult.
	mu.Lock()
	defer mu.Unlock()
	select {
	case err := <-res:
		return err, false
	default:
	}
	abandoned = true
	return ctx.Err(), true
}

// Start starts all enabled components, independent ones in parallel, and waits for them. If a component
// fails or ctx ends, Start stops the running components in reverse order and returns the first cause.
func (g *Graph) Start(ctx context.Context) error {
	plan, err := g.Plan()
	if err != nil {
		return err
	}
	g.mu.Lock()
	if g.started != nil || g.stopping {
		g.mu.Unlock()
		return errs.New(errs.Conflict, "a graph can be started only once")
	}
	g.started = make(chan struct{})
	g.units = g.buildUnits(plan)
	ctx, g.cancelStart = context.WithCancel(ctx)
	g.watchCtx, g.cancelWatch = context.WithCancel(context.WithoutCancel(ctx))
	units := g.units
	g.mu.Unlock()
	g.logPlan(plan)

	var wg sync.WaitGroup
	for _, u := range units {
		if u.state != StateOff {
			wg.Go(func() { g.startUnit(ctx, u) })
		}
	}
	wg.Wait()
	g.mu.Lock()
	if ctx.Err() != nil && g.cause == nil && !g.allUp() {
		g.cause = errs.New(errs.Canceled, "startup was cancelled").Wrap(ctx.Err())
	}
	cause := g.cause
	if cause == nil {
		g.watchers.Go(g.pollReady) // must precede close(g.started), after which Stop waits for the watchers
	}
	close(g.started)
	g.mu.Unlock()
	g.cancelStart()
	if cause != nil {
		_ = g.Stop(context.WithoutCancel(ctx))
		return cause
	}

	if g.opts.OnStarted != nil {
		g.opts.OnStarted()
	}
	return nil
}

// allUp reports whether every enabled component has started. The caller holds g.mu.
func (g *Graph) allUp() bool {
	return !slices.ContainsFunc(g.units, func(u *unit) bool { return !u.up && u.state != StateOff })
}

func (g *Graph) logPlan(plan []Planned) {
	var on, off []string
	for _, p := range plan {
		switch {
		case p.Off != "":
			off = append(off, p.Name+" ("+p.Off+")")
		case len(p.Needs) > 0:
			on = append(on, p.Name+" after "+strings.Join(p.Needs, "+"))
		default:
			on = append(on, p.Name)
		}
	}
	g.opts.Logger.Debug("plan", "start", strings.Join(on, ", "), "off", strings.Join(off, ", "))
}

// startUnit waits for u's dependencies and runs its Start hook. A failure cancels the rest of the startup.
func (g *Graph) startUnit(ctx context.Context, u *unit) {
	defer close(u.startDone)
	for _, n := range u.needs {
		<-n.startDone
		if !n.up {
			return // a dependency failed or was cancelled; Start reports the cause
		}
	}

	if ctx.Err() != nil {
		return
	}

	g.setState(u, StateStarting, nil)
	begin := time.Now()
	if u.Start != nil {
		onLateResult := func(err error) {
			if err == nil && u.Stop != nil { // it started after being abandoned, so Graph.Stop will skip it
				_, _ = runHook(context.Background(), u.StopTimeout, u.Stop)
			}
		}
		err, timedOut := runHookWithCleanup(ctx, u.StartTimeout, u.Start, onLateResult)
		if timedOut && ctx.Err() == nil {
			err = errs.New(errs.DeadlineExceeded, "not started within %s", u.StartTimeout).Wrap(err)
		}
		if err != nil {
			if ctx.Err() != nil {
				g.setState(u, StateStopped, err) // cancelled by another component's failure or by the caller
				return
			}
			g.recordFailure(u, "start", err)
			g.cancelStart()
			return
		}
	}

	state := StateReady
	if u.Ready != nil {
		state = StateStarted
	}
	g.mu.Lock()
	u.up = true
	g.setStateLocked(u, state, nil)
	g.mu.Unlock()
	g.opts.Logger.Debug("component", "name", u.Name, "state", string(state), "took", time.Since(begin))

	if u.Failed != nil {
		g.watchers.Go(func() { g.watchFailed(u) })
	}
}

// watchFailed waits for an error from u.Failed. The graph's first failure stops all components.
func (g *Graph) watchFailed(u *unit) {
	for {
		select {
		case <-g.watchCtx.Done():
			return
		case err, open := <-u.Failed:
			if err == nil && open {
				continue
			}
			if !open {
				return
			}

			first := g.recordFailure(u, "run", err)
			g.cancelStart() // if Start is still running, it stops the graph itself
			if first {
				go func() {
					<-g.started
					_ = g.Stop(context.Background())
				}()
			}
			return
		}
	}
}

// pollReady polls the Ready hooks until shutdown. While all components are ready, it sleeps until their
// next poll instead of waking at every interval.
func (g *Graph) pollReady() {
	for round := 0; ; {
		rounds := readyPollRounds - round%readyPollRounds
		for _, u := range g.units {
			if g.stateOf(u) == StateStarted || round%readyPollRounds == 0 {
				_, _ = g.poll(g.watchCtx, u)
			}
			if g.stateOf(u) == StateStarted {
				rounds = 1
			}
		}

		if !sleep.UntilTick(g.watchCtx, clock.System(), time.Duration(rounds)*g.opts.ReadyInterval) {
			return
		}
		round += rounds
	}
}

// Stop drains all components and then stops them, dependents first in both passes. A hook that misses its
// deadline is recorded and abandoned. If ctx ends, draining is cut short and the Stop hooks get a
// cancelled context. The error joins the hooks' errors; Steps has the details.
//
// Calling Stop during Start cancels the startup. A second Stop waits for the first.
func (g *Graph) Stop(ctx context.Context) error {
	g.mu.Lock()
	if g.stopping {
		g.mu.Unlock()
		if !wake.Wait(ctx, g.done) {
			return ctx.Err()
		}
		return g.stopError()
	}
	if g.started == nil { // never started
		g.stopping = true
		close(g.done)
		g.mu.Unlock()
		return nil
	}
	started := g.started
	g.mu.Unlock()
	g.cancelStart()
	<-started
	g.mu.Lock()
	if g.stopping { // Start failed and has begun to stop
		g.mu.Unlock()
		return g.Stop(ctx)
	}
	g.stopping = true
	g.mu.Unlock()
	g.cancelWatch()
	g.watchers.Wait()

	if g.opts.OnStopping != nil {
		g.opts.OnStopping(ctx)
	}
	g.forEachDependentsFirst(func(u *unit) {
		if u.Drain != nil && ctx.Err() == nil && g.stateOf(u) != StateFailed {
			g.setState(u, StateDraining, nil)
			g.runShutdownHook(ctx, u, "drain", u.DrainTimeout, u.Drain)
		}
	})
	g.forEachDependentsFirst(func(u *unit) {
		g.setState(u, StateStopping, nil)
		if u.Stop != nil {
			g.runShutdownHook(ctx, u, "stop", u.StopTimeout, u.Stop)
		}
		g.setState(u, StateStopped, nil)
	})
	close(g.done)
	return g.stopError()
}

// forEachDependentsFirst calls fn concurrently for all started units. The call for a unit waits until the
// calls for its dependents have returned.
func (g *Graph) forEachDependentsFirst(fn func(*unit)) {
	finished := make(map[*unit]chan struct{}, len(g.units))
	for _, u := range g.units {
		finished[u] = make(chan struct{})
	}
	var wg sync.WaitGroup
	for _, u := range g.units {
		wg.Go(func() {
			defer close(finished[u])
			for _, d := range u.dependents {
				<-finished[d]
			}
			if u.up {
				fn(u)
			}
		})
	}
	wg.Wait()
}

// runShutdownHook runs a Drain or Stop hook, and logs and records its outcome.
func (g *Graph) runShutdownHook(ctx context.Context, u *unit, name string, timeout time.Duration, hook func(context.Context) error) {
	begin := time.Now()
	err, timedOut := runHook(ctx, timeout, hook)
	s := Step{Component: u.Name, Hook: name, Took: time.Since(begin), Missed: timedOut, Err: err}
	switch {
	case timedOut && ctx.Err() != nil:
		s.Err = errs.New(errs.Canceled, "cut short").Wrap(err)
	case timedOut:
		s.Err = errs.New(errs.DeadlineExceeded, "not finished within %s", timeout).Wrap(err)
	}
	if s.Err != nil {
		g.opts.Logger.Warn("component did not "+name+" cleanly", "name", u.Name, "took", s.Took, "missed_deadline", timedOut, "error", s.Err)
	} else {
		g.opts.Logger.Debug("component", "name", u.Name, "done", name, "took", s.Took)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.steps = append(g.steps, s)
}

func (g *Graph) stopError() error {
	var all []error
	for _, s := range g.Steps() {
		if s.Err != nil {
			all = append(all, &Failure{Component: s.Component, During: s.Hook, Err: s.Err})
		}
	}
	return errors.Join(all...)
}
