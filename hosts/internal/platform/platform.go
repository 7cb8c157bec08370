// Package platform holds what every part of the hosts service gets from its node.
package platform

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/hosts/internal/table"
	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Nodes reaches the other nodes of the cluster.
type Nodes interface {
	operation.Nodes
	// Others returns the IDs of all nodes but this one.
	Others() []string
}

// Areas is the tree of areas at one moment.
type Areas interface {
	// Levels returns an area and those above it, or nil if it does not exist.
	Levels(area string) []string
}

// Deps are shared by all parts. Every field is required.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Nodes   Nodes
	Areas   func() Areas
	Auth    auth.Authorizer
	Owners  owner.Checker
	Dir     string        // for the files of the service; it may not exist yet
	Disk    *disk.Account // nil has no limit
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer

	IsReadReplica func(node string) bool // nil if no node is one
}

// Within reports whether an area is the ancestor or below it.
func (d *Deps) Within(area, ancestor string) bool {
	return area == ancestor || slices.Contains(d.Areas().Levels(area), ancestor)
}

// CheckArea rejects a filter by an area that does not exist. An empty one is no filter.
func (d *Deps) CheckArea(area string) error {
	if area == "" || d.Areas().Levels(area) != nil {
		return nil
	}
	return errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
}

// Read calls fn with a view. Byte slices of rows are valid only until fn returns.
func (d *Deps) Read(ctx context.Context, c replica.Consistency, fn func(view *state.View) error) error {
	return replica.WithView(ctx, d.Replica, c, fn)
}

// Fetch returns what get finds in a view. The result must not share bytes with the rows.
func Fetch[T any](ctx context.Context, d *Deps, c replica.Consistency, get func(*state.View) (T, error)) (value T, err error) {
	err = d.Read(ctx, c, func(view *state.View) error {
		value, err = get(view)
		return err
	})
	return value, err
}

// ReadHost returns a host, or not_found.
func ReadHost(ctx context.Context, d *Deps, c replica.Consistency, name string) (*table.Host, error) {
	return Fetch(ctx, d, c, func(view *state.View) (*table.Host, error) { return table.GetHost(view, name) })
}

// Submit proposes a command whose result is not needed, and waits until it is applied.
func (d *Deps) Submit(ctx context.Context, kind command.Kind, payload record.Fields) error {
	_, err := replica.Submit(ctx, d.Replica, kind, record.Encode(payload))
	return err
}

// Require checks that the caller may do at least one of the actions. The error names the first.
func (d *Deps) Require(ctx context.Context, r auth.Resource, actions ...auth.Action) error {
	if auth.AllowsAll(d.Auth) {
		return nil
	}
	demands := make([]auth.Demand, len(actions))
	for i, a := range actions {
		demands[i] = auth.Demand{Action: a, Resource: r}
	}
	return auth.AskAny(ctx, d.Auth, demands)
}

// May is Require for filtering lists: it asks only this node's rules, and audits no rejection.
func (d *Deps) May(ctx context.Context, r auth.Resource, actions ...auth.Action) bool {
	return auth.AllowsAll(d.Auth) || slices.ContainsFunc(actions, func(a auth.Action) bool {
		return auth.May(auth.Unconfirmed(ctx), d.Auth, []auth.Demand{{Action: a, Resource: r}})
	})
}

// Sleep waits for a duration, and returns false if ctx ends first.
func (d *Deps) Sleep(ctx context.Context, wait time.Duration) bool {
	return sleep.On(ctx, d.Clock, wait)
}

// NodeActor is the actor of the commands that are proposed with AsNode.
const NodeActor = "internal:hosts"

// AsNode returns a context for what the service does on its own behalf.
func AsNode(ctx context.Context) context.Context { return replica.AsNode(ctx, "hosts") }

// LeaderTime estimates the time by the leader's clock, which sets deadlines. The state's time is a lower bound of it.
func (d *Deps) LeaderTime(view *state.View) time.Time {
	return time.Unix(0, max(d.Clock.Now().UnixNano(), view.Time()))
}
