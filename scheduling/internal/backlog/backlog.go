// Package backlog orders the waiting runs for the leader, so that a dispatch never visits those that cannot start.
//
// A gate is something that a run can wait for, such as a concurrency limit. Runs that have been stopped by the
// same gates form a queue, and each queue is parked at one closed gate. When that gate is woken, its runs are
// offered again, oldest first, until it closes. Then all of them are asleep again in one step.
//
// A run remembers its gates. Otherwise two gates that close in turn would pass all runs back and forth.
//
// A Backlog is not safe for concurrent use. Only package scheduling imports this package.
package backlog

import (
	"cmp"

	"github.com/tidwall/btree"

	"nekoq/scheduling/internal/table"
)

// Kind says what the runs at a gate wait for.
type Kind uint8

// The kinds of gates. Name is a lane, except for Limit and Parts.
const (
	None         Kind = iota // the run has not been examined
	Limit                    // room in the concurrency limit Name
	AnySlot                  // a slot of any holder
	FirstSlot                // a slot of the lane's first holder
	HashedSlot               // a slot of Holder, as long as the lane has the same Members
	AnyHolder                // a holder, even a busy one
	PinnedHolder             // Holder, even if it is busy
	Parts                    // fewer open parts of Job
)

// Gate is something that runs wait for. The zero Gate is always open.
type Gate struct {
	Kind    Kind
	Name    string // for Wake
	Area    string // a top area that has used up its share of a node; empty if no area gets a slot
	Holder  uint64
	Members uint64 // a fingerprint of the lane's holders
	Job     uint32
}

// Needs are the gates that have stopped a run.
type Needs struct {
	Limits string // names of concurrency limits, in an encoding of the caller
	Route  Gate   // the last gate of another kind
	Pin    uint64 // the holder to which a part is pinned
}

// Run is a waiting run or part.
type Run struct {
	Key       table.RunKey
	NotBefore uint64 // Unix milliseconds
}

func compareKeys(a, b table.RunKey) int {
	return cmp.Or(cmp.Compare(a.Job, b.Job), cmp.Compare(a.Run, b.Run), cmp.Compare(a.Part, b.Part))
}

func (r Run) isOlder(other Run) bool {
	return cmp.Or(cmp.Compare(r.NotBefore, other.NotBefore), compareKeys(r.Key, other.Key)) < 0
}

// entry says in which queue a run is.
type entry struct {
	Run
	queue *queue
}

// queue holds the runs with the same needs.
type queue struct {
	needs  Needs
	group  *group
	runs   *btree.BTreeG[Run]
	oldest Run
}

// group holds the queues that are parked at one gate.
type group struct {
	gate    Gate
	isAwake bool
	queues  *btree.BTreeG[*queue]
	oldest  Run
}

// Backlog holds the waiting runs. Empty queues and groups are deleted.
type Backlog struct {
	entries *btree.BTreeG[entry]        // by key
	queues  map[uint64]map[Needs]*queue // by Needs.Pin
	groups  map[string]map[Gate]*group  // by Gate.Name
	awake   *btree.BTreeG[*group]
}

func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// New returns an empty backlog.
func New() *Backlog {
	return &Backlog{
		entries: newTree(func(a, b entry) bool { return compareKeys(a.Key, b.Key) < 0 }),
		queues:  map[uint64]map[Needs]*queue{},
		groups:  map[string]map[Gate]*group{},
		awake:   newTree(func(a, b *group) bool { return a.oldest.isOlder(b.oldest) }),
	}
}

// Len returns the number of runs.
func (b *Backlog) Len() int { return b.entries.Len() }

// Add adds a run that has yet to be examined, or makes it such a run again.
func (b *Backlog) Add(run Run) { b.Block(run, Needs{}, Gate{}) }

// Block moves a run to the queue for its needs, and parks that queue at a closed gate.
func (b *Backlog) Block(run Run, needs Needs, at Gate) {
	b.Remove(run.Key)

	q := b.queues[needs.Pin][needs]
	if q == nil {
		q = &queue{needs: needs, runs: newTree(Run.isOlder)}
		put(b.queues, needs.Pin, needs, q)
	} else {
		b.detach(q)
	}

	q.runs.Set(run)
	b.entries.Set(entry{run, q})
	b.attach(q, at, at.Kind == None)
}

// Remove removes a run, if it is there.
func (b *Backlog) Remove(key table.RunKey) {
	e, found := b.entries.Delete(entry{Run: Run{Key: key}})
	if !found {
		return
	}

	q := e.queue
	g := q.group
	b.detach(q)
	q.runs.Delete(e.Run)
	if q.runs.Len() == 0 {
		remove(b.queues, q.needs.Pin, q.needs)
		return
	}
	b.attach(q, g.gate, g.isAwake)
}

// Oldest returns the oldest run among those that are awake and due, with the gate at which it was parked.
func (b *Backlog) Oldest(now uint64) (run Run, needs Needs, at Gate, ok bool) {
	g, ok := b.awake.Min()
	if !ok || g.oldest.NotBefore > now {
		return Run{}, Needs{}, Gate{}, false
	}

	q, _ := g.queues.Min()
	return q.oldest, q.needs, g.gate, true
}

// Park moves the existing queue for some needs to a closed gate. All queues at that gate sleep until Wake.
func (b *Backlog) Park(needs Needs, at Gate) {
	q := b.queues[needs.Pin][needs]
	b.detach(q)
	b.attach(q, at, false /* isAwake */)
}

// Wake offers the runs again that wait for a limit or a lane.
func (b *Backlog) Wake(name string) {
	for _, g := range b.groups[name] {
		if !g.isAwake {
			g.isAwake = true
			b.awake.Set(g)
		}
	}
}

// HasWaiters reports whether any run is parked at a limit or a lane.
func (b *Backlog) HasWaiters(name string) bool { return len(b.groups[name]) > 0 }

// WakeRandom wakes up to n limits and lanes.
func (b *Backlog) WakeRandom(n int) {
	for name := range b.groups { // The iteration starts at a random place.
		if n == 0 {
			return
		}
		b.Wake(name)
		n--
	}
}

// ResetJob forgets the needs of a job's runs.
func (b *Backlog) ResetJob(job uint32) {
	var runs []Run
	b.entries.Ascend(entry{Run: Run{Key: table.RunKey{Job: job}}}, func(e entry) bool {
		if e.Key.Job == job {
			runs = append(runs, e.Run)
		}
		return e.Key.Job == job
	})

	for _, run := range runs {
		b.Add(run)
	}
}

// ResetPinned forgets the needs of the parts that are pinned to a holder.
func (b *Backlog) ResetPinned(holder uint64) {
	var runs []Run
	for _, q := range b.queues[holder] {
		runs = append(runs, q.runs.Items()...)
	}

	for _, run := range runs {
		b.Add(run)
	}
}

// detach takes a queue out of its group. The trees are ordered by their items' oldest runs, so it must precede
// any change of the queue.
func (b *Backlog) detach(q *queue) {
	g := q.group
	b.unlist(g)
	g.queues.Delete(q)

	if g.queues.Len() == 0 {
		remove(b.groups, g.gate.Name, g.gate)
		return
	}
	b.list(g)
}

// attach puts a queue that is not empty into the group of a gate.
func (b *Backlog) attach(q *queue, at Gate, isAwake bool) {
	g := b.groups[at.Name][at]
	if g == nil {
		g = &group{gate: at, queues: newTree(func(a, b *queue) bool { return a.oldest.isOlder(b.oldest) })}
		put(b.groups, at.Name, at, g)
	}
	b.unlist(g)

	q.group = g
	q.oldest, _ = q.runs.Min()
	g.queues.Set(q)
	g.isAwake = isAwake
	b.list(g)
}

func (b *Backlog) unlist(g *group) {
	if g.isAwake {
		b.awake.Delete(g)
	}
}

func (b *Backlog) list(g *group) {
	first, _ := g.queues.Min()
	g.oldest = first.oldest
	if g.isAwake {
		b.awake.Set(g)
	}
}

func put[K1, K2 comparable, V any](m map[K1]map[K2]V, outer K1, inner K2, value V) {
	if m[outer] == nil {
		m[outer] = map[K2]V{}
	}
	m[outer][inner] = value
}

func remove[K1, K2 comparable, V any](m map[K1]map[K2]V, outer K1, inner K2) {
	delete(m[outer], inner)
	if len(m[outer]) == 0 {
		delete(m, outer)
	}
}
