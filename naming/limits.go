package naming

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"nekoq/internal/share"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// instanceLimit enforces naming.max_instances, which the top areas share. It counts the instances of both stores.
// Nodes do not coordinate, so each decides by the instances that it knows.
type instanceLimit struct {
	catalog *catalog
	config  func() *Config
	topArea func(area string) string

	mu            sync.Mutex
	reserved      map[string]int64 // instances that are admitted but not stored yet, by top area
	reservedTotal atomic.Int64
}

// instanceChange is what one request does to the instances.
type instanceChange struct {
	register   []registry.Registration
	deregister []table.Name // persistent instances that are removed first
}

// admit rejects a change that adds more instances than an area's share allows. It reserves room for the others,
// until the caller has stored them and calls release.
func (l *instanceLimit) admit(change instanceChange) (release func(), err error) {
	limit := l.limit()

	// Ephemeral instances are stored at once, so far from the limit they need neither lookups nor a reservation.
	isEphemeral := len(change.register) > 0 && !change.register[0].Spec.Persistent
	if isEphemeral && !share.NearlyReached(limit.Max, l.used()+int64(len(change.register))) {
		return func() {}, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	growth := l.growthOf(change)
	if err := l.check(limit, growth); err != nil {
		return nil, err
	}

	l.reserve(growth, 1)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reserve(growth, -1)
	}, nil
}

// growthOf returns by how many instances a change makes each top area grow. It is negative for one that shrinks.
func (l *instanceLimit) growthOf(change instanceChange) map[string]int64 {
	d := l.catalog.directory()
	growth := map[string]int64{}
	exists := map[table.Name]bool{} // for the instances that the change has touched so far

	for _, name := range change.deregister {
		name.Service = strings.ToLower(name.Service)
		if _, touched := exists[name]; !touched && d.Instance(name.Area, name.Service, name.ID) != nil {
			exists[name] = false
			growth[l.topArea(name.Area)]--
		}
	}

	for i := range change.register {
		x := &change.register[i]
		name := table.Name{Area: x.Area, Service: strings.ToLower(x.Service), ID: x.Spec.ID}
		existed, touched := exists[name]
		if !touched {
			existed = l.catalog.hasInstance(name, d)
		}
		if !existed {
			growth[l.topArea(name.Area)]++
		}
		exists[name] = true
	}
	return growth
}

// check requires that each top area that grows may add what the whole change adds. The caller holds mu.
func (l *instanceLimit) check(limit share.Limit, growth map[string]int64) error {
	var added int64
	for _, n := range growth {
		added += n
	}
	used := l.used()
	if share.Fits(limit.Max, used, added) {
		return nil
	}

	holdings := l.holdings()
	for area, n := range growth {
		if n > 0 && !share.Allows(limit.Max, used, holdings[area], added) {
			return errTooMany(errs.Exhausted, "instances", "naming.max_instances", share.Measure(limit, holdings), "deregister some")
		}
	}
	return nil
}

// reserve adds the positive amounts to the reservations, or takes them back if sign is -1. The caller holds mu.
func (l *instanceLimit) reserve(growth map[string]int64, sign int64) {
	for area, n := range growth {
		if n <= 0 {
			continue
		}
		l.reservedTotal.Add(sign * n)
		l.reserved[area] += sign * n
		if l.reserved[area] == 0 {
			delete(l.reserved, area)
		}
	}
}

func (l *instanceLimit) limit() share.Limit {
	return share.Limit{Max: int64(l.config().MaxInstances), Holders: share.Area}
}

func (l *instanceLimit) used() int64 {
	stored := l.catalog.registry.Counts().Instances + l.catalog.directory().InstanceCount()
	return int64(stored) + l.reservedTotal.Load()
}

// holdings returns the instances of each top area. The caller holds mu.
func (l *instanceLimit) holdings() map[string]int64 {
	holdings := map[string]int64{}
	for _, byArea := range []map[string]int{l.catalog.registry.InstancesByArea(), l.catalog.directory().InstancesByArea()} {
		for area, n := range byArea {
			holdings[l.topArea(area)] += int64(n)
		}
	}
	for area, n := range l.reserved {
		holdings[area] += n
	}
	return holdings
}

func (l *instanceLimit) usage(context.Context) share.Usage {
	limit := l.limit()
	if used := l.used(); !share.NearlyReached(limit.Max, used) {
		return share.Usage{Limit: limit, Used: used}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return share.Measure(limit, l.holdings())
}

type replacingKey struct{}

// Replacing returns the context for a registration that takes the place of an instance that the same request
// deregisters in the same area. Together the two add nothing, so naming.max_instances does not apply.
func Replacing(ctx context.Context) context.Context {
	return context.WithValue(ctx, replacingKey{}, true)
}

// admitInstances is instanceLimit.admit for a caller. A node can always register itself.
func (s *Service) admitInstances(ctx context.Context, list []registry.Registration) (release func(), err error) {
	if s.isSelf(ctx, list) || ctx.Value(replacingKey{}) != nil {
		return func() {}, nil
	}

	release, err = s.instanceLimit.admit(instanceChange{register: list})
	if err == nil && replica.DraftOf(ctx) != nil {
		// The limit does not see a draft's instances, so they stay reserved until it ends.
		context.AfterFunc(ctx, release)
		return func() {}, nil
	}
	return release, err
}

// isSelf reports whether this node is registering itself.
func (s *Service) isSelf(ctx context.Context, list []registry.Registration) bool {
	return len(list) == 1 && list[0].Spec.ID == s.deps.NodeID && auth.FromContext(ctx).Door == "internal"
}

// topArea returns the holder of what is in an area.
func (s *Service) topArea(area string) string {
	if area == rootArea {
		return area
	}
	return share.TopArea(area, s.deps.Levels(area))
}

func (s *Service) watcherUsage(context.Context) share.Usage {
	return s.watchers.Usage(share.Limit{Max: int64(s.cfg.Load().MaxWatchers), Holders: share.User})
}

// limitRules returns the warnings for the limits that teams share.
func (s *Service) limitRules() []console.Rule {
	instances := console.SharedLimit{
		Name: "naming.max_instances", Items: "instances", Usage: s.instanceLimit.usage, Link: console.Link("services", ""),
		Remedy: "Stop the program that registers too many instances and deregister them, or raise naming.max_instances",
	}
	watchers := console.SharedLimit{
		Name: "naming.max_watchers", Items: "service watches", Node: s.deps.NodeID, Usage: s.watcherUsage, Link: console.Link("services", ""),
		Remedy: "Stop the program that opens too many watches, or raise naming.max_watchers",
	}
	checks := console.SharedLimit{
		Name: "naming.check_workers", Items: "running health checks", Node: s.deps.NodeID, Usage: s.checks.usage, Link: console.Link("services", ""),
		Remedy: "Deregister the instances whose checks hang, shorten the timeouts of those checks, or raise naming.check_workers",
	}
	return []console.Rule{instances.Rule(), watchers.Rule(), checks.Rule()}
}

// errTooMany returns the error for a request that would exceed a shared limit.
func errTooMany(code errs.Code, what, setting string, usage share.Usage, remedy string) error {
	return errs.New(code, "too many %s: %s; %s, or raise %s", what, usage, remedy, setting).
		With(errs.Detail{Field: setting, Limit: itoa(int(usage.Limit.Max))})
}
