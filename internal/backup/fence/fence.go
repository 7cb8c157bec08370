// Package fence keeps the clusters that this one has replaced from serving again.
//
// Such a cluster stops when it reads the marker of the promotion in its store. The promotion may have failed to
// write the marker, and anyone may delete it, so the leader of the new cluster keeps it in place.
package fence

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

const (
	checkInterval = 5 * time.Second
	checkTimeout  = 20 * time.Second

	// takeOverInterval is how often a cluster replaces the marker of another promoted standby. Either marker stops
	// the old cluster. By taking turns, the two learn of each other for as long as both run.
	takeOverInterval = time.Minute
	// rivalTimeout is how long after its last turn the other standby counts as running.
	rivalTimeout = 2 * takeOverInterval
)

// Deps holds the dependencies of a Keeper.
type Deps struct {
	Replica replica.Replica
	Keys    *seal.Keyring
	// URL is this node's backup.url, or "". It may reach the store of a predecessor by another address.
	URL string
	// IsRetired reports whether the operator has declared that a cluster is gone for good.
	IsRetired func(cluster string) bool
	Clock     clock.Clock
	Logger    *slog.Logger
}

// Keeper keeps the markers of the cluster's predecessors in place, while its node leads. Problems is safe for
// concurrent use.
type Keeper struct {
	deps    Deps
	elected leader.Signal
	stores  stores

	mu      sync.Mutex
	markers map[string]markerStatus // by the ID of the predecessor
}

// New returns a Keeper that is not running yet. Call it before the replica starts.
func New(d Deps) *Keeper {
	k := &Keeper{deps: d, elected: leader.NewSignal(), stores: stores{}, markers: map[string]markerStatus{}}
	// The replica waits for its leader loops, so a store that hangs must not be called in one.
	d.Replica.OnLeader("backup fence", func(context.Context, uint64) { k.elected.Notify() })
	return k
}

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	defer k.stores.close()
	loop := leader.Loop{Clock: k.deps.Clock, Interval: checkInterval, Signal: k.elected}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		k.step(ctx)
		return leader.Wait()
	})
}

func (k *Keeper) step(ctx context.Context) {
	predecessors, err := k.predecessors(ctx)
	if err != nil {
		k.deps.Logger.Warn("backup: the list of replaced clusters cannot be read; retrying", "error", err)
		return
	}
	k.track(predecessors)

	// The last one is the most likely to return.
	for _, p := range slices.Backward(predecessors) {
		k.keep(ctx, p)
	}
}

// predecessors returns the clusters that this node must fence now.
func (k *Keeper) predecessors(ctx context.Context) (due []state.Predecessor, err error) {
	if !k.deps.Replica.IsLeader() {
		return nil, nil
	}

	err = replica.WithView(ctx, k.deps.Replica, replica.Stale, func(v *state.View) error {
		lineage, err := state.LineageOf(v)
		if fences(state.SiteOf(v).Mode, lineage) {
			due = lineage.Predecessors
		}
		return err
	})
	return slices.DeleteFunc(due, func(p state.Predecessor) bool { return k.deps.IsRetired(p.Cluster) }), err
}

// fences reports whether a cluster fences its predecessors. A held copy, as for a drill, leaves the store alone.
func fences(mode state.SiteMode, lineage state.Lineage) bool {
	if mode == state.SiteHeld {
		return !lineage.Copied
	}
	return mode == state.SiteActive
}

// track begins a status for each new predecessor, and forgets those of other clusters.
func (k *Keeper) track(predecessors []state.Predecessor) {
	k.mu.Lock()
	defer k.mu.Unlock()

	markers := map[string]markerStatus{}
	for _, p := range predecessors {
		status, known := k.markers[p.Cluster]
		if !known {
			status = markerStatus{err: errNoResponse, failingSince: time.Now()}
		}
		markers[p.Cluster] = status
	}
	k.markers = markers
}

// errNoResponse stands in for the first check, which a file system can block for ever.
var errNoResponse = errs.New(errs.Unavailable, "its store has not responded")

// keep checks the marker of one predecessor, and records the result.
func (k *Keeper) keep(ctx context.Context, p state.Predecessor) {
	k.mu.Lock()
	before := k.markers[p.Cluster]
	k.mu.Unlock()

	m := marker{Predecessor: p, keys: k.deps.Keys, mayTakeOver: time.Since(before.tookOverAt) >= takeOverInterval}
	var own check
	if k.deps.URL != "" && k.deps.URL != p.URL {
		own = k.checkAt(ctx, k.deps.URL, m)
	}
	result := combine(k.checkAt(ctx, p.URL, m), own)
	if ctx.Err() != nil {
		return
	}

	after := before.after(result, time.Now())
	switch {
	case result.wrote && result.finding == rival:
		k.deps.Logger.Error("backup: another standby of a replaced cluster was promoted too", "cluster", p.Cluster)
	case result.wrote:
		k.deps.Logger.Info("backup: wrote the marker that stops a replaced cluster", "cluster", p.Cluster)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.markers[p.Cluster] = after
}

func (k *Keeper) checkAt(ctx context.Context, url string, m marker) check {
	store, err := k.stores.open(url)
	if err != nil {
		return check{err: err}
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return m.keepIn(ctx, store, isDirectory(url))
}

// Problem says why another site may serve beside this cluster.
type Problem struct {
	Cluster string // the ID of a predecessor
	// Err says why the marker may be missing, and Since when that began. Err may be nil.
	Err   error
	Since time.Time
	// Rival says that another standby of the predecessor was promoted too.
	Rival bool
}

// Problems returns what needs attention. A node that does not lead has nothing.
func (k *Keeper) Problems() (all []Problem) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, cluster := range slices.Sorted(maps.Keys(k.markers)) {
		status := k.markers[cluster]
		p := Problem{Cluster: cluster, Rival: time.Since(status.rivalSeenAt) < rivalTimeout}
		if status.err != nil && time.Since(status.failingSince) >= checkInterval {
			p.Err = status.err
			p.Since = status.failingSince
		}
		if p.Rival || p.Err != nil {
			all = append(all, p)
		}
	}
	return all
}
