package site

import (
	"context"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const heldText = "this cluster is a restored copy and is held: it runs no jobs, webhooks, pipelines, rollouts or alerts until `nekoq cluster resume`"

// Describe explains a mode other than state.SiteActive.
func Describe(m state.SiteMode) string {
	if err := m.CheckWritable(); err != nil {
		return errs.From(err).Message
	}
	return heldText
}

// IsActive reports whether a cluster in mode m may act on other systems.
func IsActive(m state.SiteMode) bool { return m == state.SiteActive }

// IsServing reports whether a cluster in mode m serves clients.
func IsServing(m state.SiteMode) bool { return m == state.SiteActive || m == state.SiteHeld }

// LoopRuns reports whether a leader loop runs in mode m. A loop that is not listed may act on other systems.
func LoopRuns(name string, m state.SiteMode) bool {
	switch name {
	case "sessions", "clock", "backup upload", "backup fence":
		return true
	case "audit", "lease clock", "messages", "policies", "mqtt", "naming edits", "naming orphans", "re-encrypting secrets", "missing keys",
		"configuration retention", "stale configuration reports", "consul sessions", "stored credentials",
		"key-value compaction", "automatic key-value compaction", "key-value space alerts":
		return IsServing(m)
	}
	return IsActive(m)
}

// Admit rejects an operation that the mode forbids.
func (g *Guard) Admit(o *operation.Operation) error {
	switch m := g.Mode(); {
	case m == state.SiteHeld:
		return admitWhileHeld(o)
	case IsActive(m) || isServedWhenStopped(o):
		return nil
	default:
		return m.CheckWritable()
	}
}

// isServedWhenStopped reports whether an operation administers the cluster without changing its data.
func isServedWhenStopped(o *operation.Operation) bool {
	switch o.Name {
	case "system.session_open": // the client would take its session's ID to the new site, which issues the same IDs
		return false
	case "warehouse.status", "mq.nats_get":
		return true
	}
	service, _, _ := strings.Cut(o.Name, ".")
	return o.InMaintenance && o.Effect != operation.Write && slices.Contains([]string{"system", "auth", "audit", "backup"}, service)
}

// Replica returns the replica for services, whose leader loops follow LoopRuns.
func (g *Guard) Replica() replica.Replica { return guardedLoops{g.deps.Replica, g} }

type guardedLoops struct {
	replica.Replica
	guard *Guard
}

func (r guardedLoops) OnLeader(name string, fn func(ctx context.Context, term uint64)) {
	r.guard.mu.Lock()
	r.guard.loops = append(r.guard.loops, name)
	r.guard.mu.Unlock()

	runs := func(m state.SiteMode) bool { return LoopRuns(name, m) }
	r.Replica.OnLeader(name, func(ctx context.Context, term uint64) {
		r.guard.While(ctx, runs, func(ctx context.Context) { fn(ctx, term) })
	})
}

// Loops returns the names of the leader loops.
func (g *Guard) Loops() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.loops)
}

// LeaseReplica is Replica, but also rejects the reads of a stopped cluster. A read can confirm a keep-alive,
// which would promise a lock that the new site gives away.
func (g *Guard) LeaseReplica() replica.Replica { return guardedViews{g.Replica(), g} }

type guardedViews struct {
	replica.Replica
	guard *Guard
}

func (r guardedViews) View(ctx context.Context, c replica.Consistency) (*state.View, replica.Lag, error) {
	if err := r.guard.CheckServing(); err != nil {
		return nil, replica.Lag{}, err
	}
	return r.Replica.View(ctx, c)
}
