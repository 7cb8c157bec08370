// Package registry is a node's in-memory table of ephemeral instances. It merges the registrations and
// heartbeats of the node's clients with the entries that peers replicate, and is eventually consistent.
//
// Each instance has a home: the node that last received its registration or heartbeat. Only the home
// marks it critical or expires it. A removed instance leaves a tombstone. A parameter named lower is a
// service name in lower case.
//
//   - entry.go defines the merge rule.
//   - sessions.go and sweep.go track heartbeats and timeouts.
//   - tombstones.go bounds the memory of tombstones.
//   - spec.go and heads.go store instances compactly.
//   - changelog.go, chunk.go and digest.go provide the changes, copies and digests that nodes exchange.
//   - saved.go selects the entries that must survive a restart of all nodes.
//
// The package uses no network, starts no goroutine and reads no clock but Options.Now, so tests can
// simulate whole clusters.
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

// Options configures a Registry.
type Options struct {
	// Node is this node's ID. Run is a random number chosen at each start, so that a restarted node never
	// reuses a version.
	Node string
	Run  uint64
	Now  func() time.Time

	// ChangeLogSize is the capacity of the change log, from which peers catch up. HistorySize is the capacity of the
	// history that users see.
	ChangeLogSize, HistorySize int
	// TombstoneRetention is how long tombstones are kept. They stop a stale peer from reviving a removed instance.
	TombstoneRetention time.Duration
	// MaxTombstoneBytes is the size above which tombstones are dropped as soon as no peer needs them. 0 means no limit.
	MaxTombstoneBytes int64

	// NewCache creates the value of Name.Cache, the caller's own state for a service.
	NewCache func() any
	// Changed is called, with the registry's lock held, for each change that queries can see. It must not
	// block or call the registry.
	Changed func(n *Name)
	// InstanceChanged is like Changed, for a change of one instance or of its check results. It may be nil.
	InstanceChanged func(area, lower, id string)
}

// Registry is the table of ephemeral instances and check results. It is safe for concurrent use.
type Registry struct {
	opts  Options
	start time.Time
	epoch atomic.Uint64 // see Epoch

	mu           sync.RWMutex
	clock        uint64 // the highest hybrid logical clock seen
	nodes        interner[string]
	runs         interner[uint64]
	lost         []bool // by node number; see isHidden
	removed      []bool // by node number; see takeOver
	names        map[string]*Name
	changeBase   uint64
	sets         []*set // by number; 0 is unused
	freeSets     []uint32
	heads        headPool
	sessions     sessions
	digest       Digest
	changeLog    changeLog
	history      history
	counts       Counts
	byArea       map[string]int // Counts.Instances, by area
	sweeps       int            // counts sweeps, and so selects the sets for sweepSets
	unsavedSum   atomic.Uint64  // of the key hashes; see UnsavedSum
	savedChanges atomic.Uint64
	sweptAt      uint32  // in tenths of a second since start
	now          instant // set by lock
}

// Counts holds statistics of the whole table.
type Counts struct {
	Instances int // live instances, including hidden ones
	Clients   int
	Changes   uint64 // since the start

	// TombstoneBytes is the estimated memory of the tombstones, and of the services that have nothing else. It lags by up to a minute.
	TombstoneBytes int64
}

// Name represents a service in all areas.
type Name struct {
	Cache any

	lower  string
	sets   []*set // sorted by area
	change atomic.Uint64
	refs   int
}

// Lower returns the service name in lower case.
func (n *Name) Lower() string { return n.lower }

// Change returns a counter that increases with each change that queries can see.
func (n *Name) Change() uint64 { return n.change.Load() }

// set holds the entries of a service in one area.
type set struct {
	number      uint32
	area        string
	displayName string // the service name as it was first spelled
	name        *Name
	hash        uint64
	live        int
	checked     int     // instances with checks
	entries     []entry // in insertion order
	index       index
	summary     *Summary

	tombstoneBytes int64 // see countTombstones
}

// interner assigns small numbers to values that many entries refer to.
type interner[T comparable] struct {
	list    []T
	byValue map[T]uint16
}

func (n *interner[T]) intern(v T) uint16 {
	if i, ok := n.byValue[v]; ok {
		return i
	}
	if n.byValue == nil {
		n.byValue = map[T]uint16{}
	}
	i := uint16(len(n.list))
	n.list = append(n.list, v)
	n.byValue[v] = i
	return i
}

// self is the number of this node in Registry.nodes, and of its current run in Registry.runs.
const self = 0

// New returns an empty registry.
func New(o Options) *Registry {
	r := &Registry{opts: o, start: o.Now(), names: map[string]*Name{}, byArea: map[string]int{}, sets: make([]*set, 1)}
	r.nodes.intern(o.Node)
	r.runs.intern(o.Run)
	r.lost, r.removed = make([]bool, 1), make([]bool, 1)
	r.heads.init()
	r.sessions.init()
	r.changeLog.init(o.ChangeLogSize)
	r.history.init(o.HistorySize)
	return r
}

// Node returns this node's ID.
func (r *Registry) Node() string { return r.opts.Node }

// Run returns the random number that identifies this node's process. It changes with every restart.
func (r *Registry) Run() uint64 { return r.opts.Run }

// Counts returns the current statistics.
func (r *Registry) Counts() Counts {
	r.mu.RLock()
	defer r.mu.RUnlock()
	c := r.counts
	c.Clients, c.Changes = r.sessions.used, r.changeLog.next
	return c
}

// InstancesByArea returns the number of live instances in each area that has any.
func (r *Registry) InstancesByArea() map[string]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return maps.Clone(r.byArea)
}

// Epoch returns a counter that increases when the query results of all services may have changed.
func (r *Registry) Epoch() uint64 { return r.epoch.Load() }

// Find returns the service with the given lower-case name, or nil.
func (r *Registry) Find(lower string) *Name {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.names[lower]
}

// Each calls f for every service. The lock is not held while f runs.
func (r *Registry) Each(f func(n *Name)) {
	r.mu.RLock()
	all := slices.Collect(maps.Values(r.names))
	r.mu.RUnlock()
	for _, n := range all {
		f(n)
	}
}

// Hold returns a service, creating it if necessary, and keeps it in the registry until Release even if it
// has no instances.
func (r *Registry) Hold(lower string) *Name {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.getOrCreateName(lower)
	n.refs++
	return n
}

// Release undoes one call of Hold.
func (r *Registry) Release(n *Name) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n.refs--
	r.dropNameIfUnused(n)
}

// IsUnused reports whether a service has no live instances, and nobody holds it.
func (r *Registry) IsUnused(n *Name) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return n.refs == 0 && !slices.ContainsFunc(n.sets, func(s *set) bool { return s.live > 0 })
}

// Touch signals a change to a service that happened outside the registry, such as an operator's override.
func (r *Registry) Touch(lower string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.names[lower]; n != nil {
		r.notifyChanged(n)
	}
}

// TouchAll is Touch for all services.
func (r *Registry) TouchAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.touchAll()
}

func (r *Registry) touchAll() {
	r.epoch.Add(1)
	for _, n := range r.names {
		r.notifyChanged(n)
	}
}

func (r *Registry) notifyChanged(n *Name) {
	n.change.Add(1)
	if r.opts.Changed != nil {
		r.opts.Changed(n)
	}
}

func (r *Registry) notifyEntryChanged(s *set, e *entry) {
	r.notifyChanged(s.name)
	if r.opts.InstanceChanged != nil {
		r.opts.InstanceChanged(s.area, s.name.lower, e.id())
	}
}

func (r *Registry) getOrCreateName(lower string) *Name {
	n := r.names[lower]
	if n == nil {
		n = &Name{lower: strings.Clone(lower)}
		r.changeBase += 1 << 32 // a recreated service must not repeat earlier values of Change
		n.change.Store(r.changeBase)
		if r.opts.NewCache != nil {
			n.Cache = r.opts.NewCache()
		}
		r.names[n.lower] = n
	}
	return n
}

func (r *Registry) dropNameIfUnused(n *Name) {
	if n.refs == 0 && len(n.sets) == 0 && r.names[n.lower] == n {
		delete(r.names, n.lower)
	}
}

func compareArea(s *set, area string) int { return strings.Compare(s.area, area) }

// find returns the service's set in an area, or nil.
func (n *Name) find(area string) *set {
	if i, ok := slices.BinarySearchFunc(n.sets, area, compareArea); ok {
		return n.sets[i]
	}
	return nil
}

func (r *Registry) getOrCreateSet(area, displayName string) *set {
	n := r.getOrCreateName(strings.ToLower(displayName))
	i, ok := slices.BinarySearchFunc(n.sets, area, compareArea)
	if ok {
		return n.sets[i]
	}

	s := &set{area: strings.Clone(area), displayName: strings.Clone(displayName), name: n, hash: setHash(area, n.lower)}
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

// dropSet removes an empty set.
func (r *Registry) dropSet(s *set) {
	n := s.name
	n.sets = slices.DeleteFunc(n.sets, func(x *set) bool { return x == s })
	r.sets[s.number] = nil
	r.freeSets = append(r.freeSets, s.number)
	r.dropNameIfUnused(n)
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
	tenths    uint32 // tenths of a second since Registry.start, counted from 1; compact, for sessions
	unixMilli int64
}

// lock takes the write lock and sets r.now, so that a whole change reads the clock only once.
func (r *Registry) lock() {
	r.mu.Lock()
	now := r.opts.Now()
	r.now = instant{uint32(now.Sub(r.start)/(100*time.Millisecond)) + 1, now.UnixMilli()}
}

func tenthsOf(d time.Duration) uint32 {
	return uint32(min(max(d/(100*time.Millisecond), 0), 1<<31))
}

// nextClock advances the hybrid logical clock. The result is not before the wall clock, and is greater
// than every clock seen so far.
func (r *Registry) nextClock() uint64 {
	r.clock = max(r.clock+1, uint64(r.now.unixMilli)<<clockBits)
	return r.clock
}

// TimeOf returns the wall-clock part of Version.Clock.
func TimeOf(clock uint64) time.Time { return time.UnixMilli(int64(clock >> clockBits)).UTC() }

// clockBits is the number of low bits of a clock that order registrations within a millisecond.
const clockBits = 16
