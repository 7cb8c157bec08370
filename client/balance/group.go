// Package balance spreads requests over the instances of a service: by their weights, in the own
// zone first, around those that fail.
//
//	orders := &http.Client{Transport: balance.NewTransport(c, balance.Options{})}
//	answer, err := orders.Get("http://orders/v1/list")
//
// gRPC has a package of its own, grpcbalance. Everything here is safe for concurrent use. Programs
// import it; it imports package client and the standard library.
package balance

import (
	"cmp"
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

// Options say which instances get requests. The zero value is all of the area default.
type Options struct {
	// Filter chooses instances. Critical ones need no filter: they get requests only when there is
	// no other.
	Filter client.InstanceFilter
	// Port is the name of the port to use. Empty is the instance's own port.
	Port string
	// Zone is where this program runs. Instances elsewhere get requests only when none here works.
	Zone string
	// Failures is how many requests in a row must fail until an instance gets none. Default 3.
	Failures int
	// RestFor is how long it gets none, which doubles each time up to 16 times that. Default 10 s.
	RestFor time.Duration
}

// Group is the instances of one service. Requests go to each in proportion to its weight; of two
// that are chosen so, the one that has fewer under way gets it.
type Group struct {
	opts Options
	mu   sync.Mutex // orders Update
	cur  atomic.Pointer[tiers]
}

// tiers are the targets in the order in which they are used: the next tier gets requests only when
// none of the one before can.
type tiers []tier

// tier is targets that share the requests.
type tier struct {
	targets []*Target
	sums    []float64 // of their weights up to each
}

// Target is one instance as requests see it.
type Target struct {
	Address string // host:port
	group   *Group

	weight    atomic.Uint64 // in thousandths
	busy      atomic.Int64  // requests under way
	failures  atomic.Int32  // in a row
	rests     atomic.Int32  // in a row
	restsTill atomic.Int64  // Unix ns
}

// NewGroup makes a group without instances.
func NewGroup(o Options) *Group {
	o.Failures = cmp.Or(o.Failures, 3)
	o.RestFor = cmp.Or(o.RestFor, 10*time.Second)
	g := &Group{opts: o}
	g.cur.Store(&tiers{})
	return g
}

// rank is the place of an instance among the tiers.
type rank struct {
	critical bool
	priority int
	away     bool
}

func (r rank) compare(o rank) int {
	return cmp.Or(compareBool(r.critical, o.critical), cmp.Compare(r.priority, o.priority), compareBool(r.away, o.away))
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

// Update takes the present instances. Those that were there before keep what is known of them.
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
		r := rank{critical: in.Status == "critical", away: g.opts.Zone != "" && in.Zone != g.opts.Zone}
		if in.Edited != nil && in.Edited.Priority != nil {
			r.priority = *in.Edited.Priority
		}
		byRank[r] = append(byRank[r], t)
	}

	ranks := make([]rank, 0, len(byRank))
	for r := range byRank {
		ranks = append(ranks, r)
	}
	slices.SortFunc(ranks, rank.compare)
	next := make(tiers, 0, len(ranks))
	for _, r := range ranks {
		next = append(next, newTier(byRank[r]))
	}
	g.cur.Store(&next)
}

func newTier(targets []*Target) tier {
	t, sum := tier{targets: targets, sums: make([]float64, len(targets))}, 0.0
	for i := range targets {
		sum += float64(targets[i].weight.Load())
		t.sums[i] = sum
	}
	return t
}

// AddressOf gives host:port of an instance, by the name of its port; "" is its own port. It gives ""
// if there is no such port.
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

// Addresses gives all that may get requests, the preferred ones first.
func (g *Group) Addresses() (all []string) {
	for _, tier := range *g.cur.Load() {
		for _, t := range tier.targets {
			all = append(all, t.Address)
		}
	}
	return all
}

// Pick chooses the target of a request, among those that can get it; nil can is all. It gives nil
// if there is none. Call the target's Done when the request is over.
func (g *Group) Pick(can func(*Target) bool) *Target {
	now, all := time.Now().UnixNano(), *g.cur.Load()
	works := func(t *Target) bool { return t.restsTill.Load() <= now && (can == nil || can(t)) }
	for _, tier := range all {
		if t := tier.pick(works); t != nil {
			return t.begin()
		}
	}

	// All rest: one that failed a moment ago is better than none.
	for _, tier := range all {
		if t := tier.pick(func(t *Target) bool { return can == nil || can(t) }); t != nil {
			return t.begin()
		}
	}
	return nil
}

// pick draws two by weight and takes the one that is less busy for its weight.
func (t *tier) pick(can func(*Target) bool) *Target {
	a, b := t.draw(), t.draw()
	switch canA, canB := can(a), can(b); {
	case canA && canB:
		if float64(b.busy.Load())/float64(b.weight.Load()) < float64(a.busy.Load())/float64(a.weight.Load()) {
			return b
		}
		return a
	case canA:
		return a
	case canB:
		return b
	}

	// Two that can't: draw among those that can.
	var left []*Target
	for _, one := range t.targets {
		if can(one) {
			left = append(left, one)
		}
	}
	if len(left) == 0 {
		return nil
	}
	rest := newTier(left)
	return rest.draw()
}

func (t *tier) draw() *Target {
	at := rand.Float64() * t.sums[len(t.sums)-1]
	i, _ := slices.BinarySearch(t.sums, at)
	return t.targets[min(i, len(t.targets)-1)]
}

func (t *Target) begin() *Target {
	t.busy.Add(1)
	return t
}

// Outcome is how a request ended, as far as it says something about the instance.
type Outcome int

const (
	Worked  Outcome = iota // it answered, whatever it said
	Unknown                // the caller gave up
	Failed                 // no answer, or one that says that the instance can't work
	Refused                // nothing listens there
)

// Done ends a request that Pick gave the target for.
func (t *Target) Done(o Outcome) {
	t.busy.Add(-1)
	switch o {
	case Worked:
		if t.failures.Load() != 0 || t.rests.Load() != 0 {
			t.failures.Store(0)
			t.rests.Store(0)
		}
	case Failed, Refused:
		if n := t.failures.Add(1); o == Refused || int(n) >= t.group.opts.Failures {
			t.rest()
		}
	}
}

// rest gives the target no requests for a while, unless half of its group rests already: then the
// fault is elsewhere, and the others would get too many. Its next failure after that is one too many.
func (t *Target) rest() {
	now := time.Now()
	if t.restsTill.Load() > now.UnixNano() {
		return
	}
	all, resting := 0, 1
	for _, tier := range *t.group.cur.Load() {
		for _, other := range tier.targets {
			all++
			if other.restsTill.Load() > now.UnixNano() {
				resting++
			}
		}
	}
	if 2*resting > all+1 {
		return
	}

	pause := backoff.Delay(t.group.opts.RestFor, 16*t.group.opts.RestFor, int(t.rests.Add(1)-1))
	t.restsTill.Store(now.Add(pause).UnixNano())
	t.failures.Store(int32(t.group.opts.Failures) - 1)
}
