// Package site makes a node act on the cluster's state.SiteMode. The state itself rejects the commands of a
// cluster that was handed over; a Guard stops what happens outside the log.
//
// A cluster is "stopped" in the modes that reject writes. policy.go lists what runs in which mode.
package site

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Deps holds the dependencies of a Guard.
type Deps struct {
	Replica replica.Replica
	Machine *state.Machine
	Events  watch.Source
	Nodes   operation.Nodes
	Others  func() []string // the IDs of the other members
	// IsDown reports whether another member has been silent for too long.
	IsDown func(node string) bool
	// ClusterID returns "" in LocalSwitch, and until the cluster has formed.
	ClusterID func() string
	DataDir   string
	Clock     clock.Clock
	Log       *slog.Logger
}

// Guard enforces the mode on one node. Until Attach, the mode is active. It is safe for concurrent use.
type Guard struct {
	deps    Deps
	mode    atomic.Uint32
	changed wake.Broadcast

	mu        clock.Mutex // held while a change takes effect
	promotion *Promotion  // nil unless the node is fenced
	isSaved   bool        // the data directory has promotion
	hooks     []func(from, to state.SiteMode)
	loops     []string
}

// Attach supplies the dependencies, and enters the mode of the state file.
func (g *Guard) Attach(d Deps) {
	g.deps = d
	g.loadPromotion()
	g.refresh()
}

// Run follows the replicated mode until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	loop := leader.Loop{Events: g.deps.Events, Subscriptions: []leader.Subscription{{Topic: state.TopicSite}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		g.refresh()
		if g.CheckServing() != nil {
			// After a crash, the node serves from its state file until a leader has confirmed its log.
			_ = g.deps.Machine.Flush(ctx) // the machine reports a failing disk
		}
		return leader.Wait()
	})
}

// Mode returns the mode in which this node acts.
func (g *Guard) Mode() state.SiteMode { return state.SiteMode(g.mode.Load()) }

// CheckServing returns the error for the clients of a stopped cluster, or nil.
func (g *Guard) CheckServing() error { return g.Mode().CheckWritable() }

// OnChange registers a function that is called when a new mode has taken effect.
func (g *Guard) OnChange(f func(from, to state.SiteMode)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hooks = append(g.hooks, f)
}

// replicatedSite returns false once the node has stopped.
func (g *Guard) replicatedSite() (_ state.Site, ok bool) {
	view := g.deps.Machine.View()
	if view == nil {
		return state.Site{}, false
	}
	defer view.Release()
	return state.SiteOf(view), true
}

// refresh enters the mode of this node's state, and returns it.
func (g *Guard) refresh() state.Site {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refreshLocked()
}

func (g *Guard) refreshLocked() state.Site {
	from := g.Mode()
	site, ok := g.replicatedSite()
	if !ok {
		return state.Site{Mode: from}
	}

	if g.promotion != nil && !g.promotion.AppliesTo(g.deps.ClusterID(), site) {
		g.dropPromotion()
	}
	// A handed-over cluster keeps its mode, which tells the standby that nothing is lost.
	if g.promotion != nil && IsServing(site.Mode) {
		site = state.Site{Mode: state.SiteReplaced}
	}
	if site.Mode == from {
		return site
	}

	g.mode.Store(uint32(site.Mode))
	g.changed.Notify()
	if IsActive(site.Mode) {
		g.deps.Log.Info("this cluster is active", "was", from.String())
	} else {
		g.deps.Log.Warn(Describe(site.Mode), "site", site.Mode.String())
	}
	for _, f := range g.hooks {
		f(from, site.Mode)
	}
	return site
}

// While runs work once in each period in which the mode is allowed, until ctx ends. The context of work
// ends with its period.
func (g *Guard) While(ctx context.Context, allowed func(state.SiteMode) bool, work func(context.Context)) {
	g.refresh() // a new leader must not act on the mode from before its last entries
	for g.await(ctx, allowed) {
		period, end := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			defer end()
			g.await(ctx, func(m state.SiteMode) bool { return !allowed(m) })
		})
		work(period)
		watcher.Wait()
	}
}

// await waits for a mode that matches. It returns false if ctx ends first.
func (g *Guard) await(ctx context.Context, match func(state.SiteMode) bool) bool {
	for ctx.Err() == nil {
		changed := g.changed.Next()
		if match(g.Mode()) {
			return true
		}
		wake.Wait(ctx, changed)
	}
	return false
}
