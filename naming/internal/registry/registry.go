// Package registry is what a node knows of ephemeral instances: one table in memory that
// merges what the node hears from clients with what other nodes tell it.
//
// It owns the rule of the merge (entry.go), the clients' sessions and who is late
// (sessions.go, sweep.go), the compact form of an instance (spec.go, parts.go), what nodes
// tell each other: recent changes, whole copies and digests (ring.go, chunk.go, digest.go),
// and what has to outlive all nodes (saved.go). It knows no network, starts no goroutine and reads no clock but Options.Now, so
// that tests play whole clusters of it.
//
// A Registry is safe for concurrent use. Options.Changed is called with its lock held.
// Package naming imports it.
package registry

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Options say whose registry it is.
type Options struct {
	// Node is the id of this node. Run is a random number, new with each start: a node that
	// restarts must not give out the versions of its last life again.
	Node string
	Run  uint64
	Now  func() time.Time

	// Ring is how many changes are kept for peers that are behind, Past how many for people.
	Ring, Past int
	// EndsKept is how long the end of an instance is remembered, so that nobody brings it back.
	EndsKept time.Duration

	// Kept makes what a Name carries for its readers.
	Kept func() any
	// Changed is told of each change that queries can see. It must not block nor call the
	// registry.
	Changed func(n *Name)
}

// Registry is the table.
type Registry struct {
	opts  Options
	start time.Time
	epoch atomic.Uint64 // moves when anything may have changed for everybody

	mu       sync.RWMutex
	clock    uint64 // the newest hybrid time that was seen
	nodes    numbers[string]
	runs     numbers[uint64]
	hidden   []bool // by number of node: it is lost, and with it those that only it heard
	names    map[string]*Name
	born     uint64
	sets     []*set // by number; 0 is none
	freeSets []uint32
	parts    parts
	sessions sessions
	digest   Digest
	ring     ring
	past     past
	counts   Counts
	swept    int // the set that the slow part of Sweep goes on with
	toSave   atomic.Uint64
	sweptAt  uint32  // in tenths
	now      instant // when the lock was taken for a change
}

// Counts are figures of the whole table.
type Counts struct {
	Instances int // that are alive, with hidden ones
	Ends      int // that are remembered
	Clients   int
	Names     int
	Changes   uint64 // since the start
}

// Name is a service over all areas.
type Name struct {
	Kept any

	lower   string
	sets    []*set // in the order of areas
	change  atomic.Uint64
	holders int
}

// Lower is the name in small letters.
func (n *Name) Lower() string { return n.lower }

// Change moves with each change that queries can see.
func (n *Name) Change() uint64 { return n.change.Load() }

// set is a service in one area.
type set struct {
	number  uint32
	area    string
	title   string // the name as it was first registered
	name    *Name
	hash    uint64
	live    int
	checked int     // instances with checks
	entries []entry // in the order of their coming
	index   index
	summary *Summary
}

// numbers gives small numbers to what entries name often.
type numbers[T comparable] struct {
	list []T
	of   map[T]uint16
}

func (n *numbers[T]) number(v T) uint16 {
	if i, ok := n.of[v]; ok {
		return i
	}
	if n.of == nil {
		n.of = map[T]uint16{}
	}
	i := uint16(len(n.list))
	n.list = append(n.list, v)
	n.of[v] = i
	return i
}

// self is the number of this node, and of its run.
const self = 0

// New makes an empty table.
func New(o Options) *Registry {
	r := &Registry{opts: o, start: o.Now(), names: map[string]*Name{}, sets: make([]*set, 1)}
	r.nodes.number(o.Node)
	r.runs.number(o.Run)
	r.hidden = make([]bool, 1)
	r.parts.init()
	r.sessions.init()
	r.ring.init(o.Ring)
	r.past.init(o.Past)
	return r
}

// Node is the id of this node.
func (r *Registry) Node() string { return r.opts.Node }

// Run is the number of this life of the node.
func (r *Registry) Run() uint64 { return r.opts.Run }

// Counts gives the figures.
func (r *Registry) Counts() Counts {
	r.mu.RLock()
	defer r.mu.RUnlock()
	c := r.counts
	c.Clients, c.Names, c.Changes = r.sessions.used, len(r.names), r.ring.next
	return c
}

// Epoch moves when what queries see may have changed for every service.
func (r *Registry) Epoch() uint64 { return r.epoch.Load() }

// Find gives a service by its name in small letters, nil for one that nobody registered.
func (r *Registry) Find(lower string) *Name {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.names[lower]
}

// Each calls f with every service. It holds no lock meanwhile.
func (r *Registry) Each(f func(n *Name)) {
	r.mu.RLock()
	all := slices.Collect(maps.Values(r.names))
	r.mu.RUnlock()
	for _, n := range all {
		f(n)
	}
}

// Hold gives a service that stays until Release, whether it has instances or not.
func (r *Registry) Hold(lower string) *Name {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.name(lower)
	n.holders++
	return n
}

// Release ends Hold.
func (r *Registry) Release(n *Name) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n.holders--
	r.dropName(n)
}

// Touch says that something else about a service has changed, such as a decision of an
// operator.
func (r *Registry) Touch(lower string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.names[lower]; n != nil {
		r.changed(n)
	}
}

// TouchAll says so of all services.
func (r *Registry) TouchAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.touchAll()
}

func (r *Registry) touchAll() {
	r.epoch.Add(1)
	for _, n := range r.names {
		r.changed(n)
	}
}

func (r *Registry) changed(n *Name) {
	n.change.Add(1)
	if r.opts.Changed != nil {
		r.opts.Changed(n)
	}
}

func (r *Registry) name(lower string) *Name {
	n := r.names[lower]
	if n == nil {
		n = &Name{lower: strings.Clone(lower)}
		r.born += 1 << 32 // a service that comes back has other numbers than before
		n.change.Store(r.born)
		if r.opts.Kept != nil {
			n.Kept = r.opts.Kept()
		}
		r.names[n.lower] = n
	}
	return n
}

func (r *Registry) dropName(n *Name) {
	if n.holders == 0 && len(n.sets) == 0 && r.names[n.lower] == n {
		delete(r.names, n.lower)
	}
}

func compareArea(s *set, area string) int { return strings.Compare(s.area, area) }

// find gives the set of a service in an area, nil for none.
func (n *Name) find(area string) *set {
	if i, ok := slices.BinarySearchFunc(n.sets, area, compareArea); ok {
		return n.sets[i]
	}
	return nil
}

// set gives it, and makes it where there is none.
func (r *Registry) set(area, title string) *set {
	n := r.name(strings.ToLower(title))
	i, ok := slices.BinarySearchFunc(n.sets, area, compareArea)
	if ok {
		return n.sets[i]
	}

	s := &set{area: strings.Clone(area), title: strings.Clone(title), name: n, hash: setHash(area, n.lower)}
	if last := len(r.freeSets) - 1; last >= 0 {
		s.number = r.freeSets[last]
		r.freeSets = r.freeSets[:last]
		r.sets[s.number] = s
	} else {
		s.number = uint32(len(r.sets))
		r.sets = append(r.sets, s)
	}
	n.sets = slices.Insert(n.sets, i, s)
	return s
}

// dropSet forgets a set without entries.
func (r *Registry) dropSet(s *set) {
	n := s.name
	n.sets = slices.DeleteFunc(n.sets, func(x *set) bool { return x == s })
	r.sets[s.number] = nil
	r.freeSets = append(r.freeSets, s.number)
	r.dropName(n)
}

func setHash(area, lower string) uint64 {
	var d xxhash.Digest
	d.Reset()
	_, _ = d.WriteString(area)
	_, _ = d.Write([]byte{0})
	_, _ = d.WriteString(lower)
	return d.Sum64()
}

// instant is a time in the two forms that the registry stores.
type instant struct {
	tenths    uint32 // of seconds since the start, from 1: a session's time is one number
	unixMilli int64
}

// lock takes the lock for a change, and reads the clock once for all of it.
func (r *Registry) lock() {
	r.mu.Lock()
	now := r.opts.Now()
	r.now = instant{uint32(now.Sub(r.start)/(100*time.Millisecond)) + 1, now.UnixMilli()}
}

func tenthsOf(d time.Duration) uint32 {
	return uint32(min(max(d/(100*time.Millisecond), 0), 1<<31))
}

// tick gives the next hybrid time: not before the node's clock, and after all that was seen.
func (r *Registry) tick() uint64 {
	r.clock = max(r.clock+1, uint64(r.now.unixMilli)<<clockBits)
	return r.clock
}

// TimeOf is the time in a version's clock.
func TimeOf(clock uint64) time.Time { return time.UnixMilli(int64(clock >> clockBits)).UTC() }

// clockBits count registrations within a millisecond.
const clockBits = 16
