// Package balance provides client-side load balancing over the instances of a service. It distributes
// requests by weight, prefers the local zone, and temporarily ejects instances that fail.
//
// For HTTP, use a [Transport] and put the service name in place of the host:
//
//	orders := &http.Client{Transport: balance.NewTransport(c, balance.Options{})}
//	resp, err := orders.Get("http://orders/v1/list")
//
// For gRPC use package grpcbalance, and for other protocols a [Group]. All types are safe for concurrent use.
package balance

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/internal/backoff"
)

// Options select the instances that receive requests. The zero value selects all instances in the area "default".
type Options struct {
	// Filter selects instances. It need not exclude critical ones, which receive requests only if no
	// other instance is available.
	Filter client.InstanceFilter
	// Port is the name of the port to use. Empty selects the instance's main port.
	Port string
	// Zone is the zone of this program. Instances in other zones receive requests only if no local one is available.
	Zone string
	// Failures is the number of consecutive failures after which an instance is ejected. Default 3.
	Failures int
	// EjectFor is how long an ejected instance receives no requests. The time doubles with each
	// consecutive ejection, up to 16 times EjectFor. Default 10 s.
	EjectFor time.Duration
}

// Group balances requests over the instances of one service. For each request it draws two instances at
// random by weight, and picks the one with fewer requests in flight relative to its weight.
type Group struct {
	opts Options
	mu   sync.Mutex // serializes Update
	cur  atomic.Pointer[tiers]
}

// tiers groups the targets in order of preference. A tier receives requests only if no target of an
// earlier tier is available.
type tiers []tier

// tier holds the targets of equal rank.
type tier struct {
	targets    []*Target
	cumWeights []float64 // cumulative weights of targets
}

// Target is an instance with its load and failure history.
type Target struct {
	Address string // host:port
	group   *Group

	weight       atomic.Uint64 // in thousandths
	inFlight     atomic.Int64
	failures     atomic.Int32 // consecutive
	ejections    atomic.Int32 // consecutive
	ejectedUntil atomic.Int64 // Unix ns
}

// NewGroup returns an empty group. Call Update to set its instances.
func NewGroup(o Options) *Group {
	o.Failures = cmp.Or(o.Failures, 3)
	o.EjectFor = cmp.Or(o.EjectFor, 10*time.Second)
	g := &Group{opts: o}
	g.cur.Store(&tiers{})
	return g
}

// rank determines the tier of an instance. Its fields are compared in order, and lower is preferred.
type rank struct {
	critical  bool
	priority  int
	otherZone bool
}

func (r rank) compare(o rank) int {
	return cmp.Or(compareBool(r.critical, o.critical), cmp.Compare(r.priority, o.priority), compareBool(r.otherZone, o.otherZone))
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// Update replaces the group's instances. Those that remain keep their load and failure history.
func (g *Group) Update(instances []client.Instance) {
	g.mu.Lock()
	defer g.mu.Unlock()
	known := map[string]*Target{}
	for _, tier := range *g.cur.Load() {
		for _, t := range tier.targets {
			known[t.Address] = t
		}
	}

	byRank, seen := map[rank][]*Target{}, map[string]bool{}
	for i := range instances {
		in := &instances[i]
		address, weight := AddressOf(in, g.opts.Port), 1.0
		if in.Weight != nil {
			weight = *in.Weight
		}
		if address == "" || seen[address] || weight <= 0 || in.Disabled || in.Draining {
			continue
		}
		seen[address] = true

		t := known[address]
		if t == nil {
			t = &Target{Address: address, group: g}
		}
		t.weight.Store(uint64(max(weight*1000, 1)))
		r := rank{critical: in.Status == "critical", otherZone: g.opts.Zone != "" && in.Zone != g.opts.Zone}
		if in.Edited != nil && in.Edited.Priority != nil {
			r.priority = *in.Edited.Priority
		}
		byRank[r] = append(byRank[r], t)
	}

	ranks := slices.SortedFunc(maps.Keys(byRank), rank.compare)
	next := make(tiers, 0, len(ranks))
	for _, r := range ranks {
		next = append(next, newTier(byRank[r]))
	}
	g.cur.Store(&next)
}

func newTier(targets []*Target) tier {
	t, sum := tier{targets: targets, cumWeights: make([]float64, len(targets))}, 0.0
	for i := range targets {
		sum += float64(targets[i].weight.Load())
		t.cumWeights[i] = sum
	}
	return t
}

// AddressOf returns the host:port of an instance's named port, or "" if there is no such port. An empty
// name selects the main port.
func AddressOf(in *client.Instance, port string) string {
	number := in.Port
	if port != "" || number == 0 {
		number = 0
		for _, p := range in.Ports {
			if port == "" || p.Name == port {
				number = p.Port
				break
			}
		}
	}
	if number == 0 || len(in.Addresses) == 0 {
		return ""
	}
	return net.JoinHostPort(in.Addresses[0], strconv.Itoa(number))
}

// Addresses returns the addresses of all targets, the preferred ones first.
func (g *Group) Addresses() (all []string) {
	for _, tier := range *g.cur.Load() {
		for _, t := range tier.targets {
			all = append(all, t.Address)
		}
	}
	return all
}

// Pick chooses a target for a request, or returns nil if there is none. If eligible is not nil, only
// targets for which it returns true are considered. The caller must call the target's Done when the
// request has finished.
func (g *Group) Pick(eligible func(*Target) bool) *Target {
	now, all := time.Now().UnixNano(), *g.cur.Load()
	available := func(t *Target) bool { return t.ejectedUntil.Load() <= now && (eligible == nil || eligible(t)) }
	for _, tier := range all {
		if t := tier.pick(available); t != nil {
			return t.begin()
		}
	}

	// All eligible targets are ejected. One that failed recently is better than none.
	for _, tier := range all {
		if t := tier.pick(func(t *Target) bool { return eligible == nil || eligible(t) }); t != nil {
			return t.begin()
		}
	}
	return nil
}

// pick draws two targets by weight, and returns the one with less load relative to its weight. It returns
// nil if no target is eligible.
func (t *tier) pick(eligible func(*Target) bool) *Target {
	a, b := t.draw(), t.draw()
	switch okA, okB := eligible(a), eligible(b); {
	case okA && okB:
		if float64(b.inFlight.Load())/float64(b.weight.Load()) < float64(a.inFlight.Load())/float64(a.weight.Load()) {
			return b
		}
		return a
	case okA:
		return a
	case okB:
		return b
	}

	// Neither is eligible, so draw among the eligible targets only.
	candidates := slices.DeleteFunc(slices.Clone(t.targets), func(target *Target) bool { return !eligible(target) })
	if len(candidates) == 0 {
		return nil
	}
	subset := newTier(candidates)
	return subset.draw()
}

func (t *tier) draw() *Target {
	point := rand.Float64() * t.cumWeights[len(t.cumWeights)-1]
	i, _ := slices.BinarySearch(t.cumWeights, point)
	return t.targets[min(i, len(t.targets)-1)]
}

func (t *Target) begin() *Target {
	t.inFlight.Add(1)
	return t
}

// Outcome is what the result of a request says about the health of its instance.
type Outcome int

const (
	Worked  Outcome = iota // the instance responded, possibly with an application error
	Unknown                // the caller canceled the request
	Failed                 // no response, or the instance reported that it is unavailable
	Refused                // no connection could be made; ejects without waiting for more failures
)

// Done records the outcome of a request for which Pick returned the target.
func (t *Target) Done(o Outcome) {
	t.inFlight.Add(-1)
	switch o {
	case Worked:
		if t.failures.Load() != 0 || t.ejections.Load() != 0 {
			t.failures.Store(0)
			t.ejections.Store(0)
		}
	case Failed, Refused:
		if n := t.failures.Add(1); o == Refused || int(n) >= t.group.opts.Failures {
			t.eject()
		}
	}
}

// eject takes the target out of rotation for a while. It does nothing if half of the group is already
// ejected, because then the fault lies elsewhere and the remaining targets would be overloaded. When the
// target returns, a single failure ejects it again.
func (t *Target) eject() {
	now := time.Now()
	if t.ejectedUntil.Load() > now.UnixNano() {
		return
	}
	total, ejected := 0, 1 // ejected includes t
	for _, tier := range *t.group.cur.Load() {
		for _, other := range tier.targets {
			total++
			if other.ejectedUntil.Load() > now.UnixNano() {
				ejected++
			}
		}
	}
	if 2*ejected > total+1 {
		return
	}

	duration := backoff.Delay(t.group.opts.EjectFor, 16*t.group.opts.EjectFor, int(t.ejections.Add(1)-1))
	t.ejectedUntil.Store(now.Add(duration).UnixNano())
	t.failures.Store(int32(t.group.opts.Failures) - 1)
}
