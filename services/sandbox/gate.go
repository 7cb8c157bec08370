package sandbox

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// longTurn is the duration from which holding a slot delays other owners noticeably.
	longTurn = 500 * time.Millisecond
	// halfLife is the total slot time after which all recorded usage is halved. A gate does not compare
	// timestamps, because its callers may be in different synctest bubbles.
	halfLife = 10 * time.Second
)

type ownerKey struct{}

// WithOwner names the party for which work is done, such as a pipeline. Owners share the time of the workers
// and of each Gate. All contexts without an owner count as one party.
func WithOwner(ctx context.Context, owner string) context.Context {
	return context.WithValue(ctx, ownerKey{}, owner)
}

// Gate is a semaphore that first serves the owner that has recently used it least. It bounds the sum of
// computations that each have a bounded cost. A caller that holds a slot must not wait
// for time or the network.
//
// A turn cannot be preempted, so no owner gets all slots, and neither do the slow owners together.
type Gate struct {
	slots int

	mu          sync.Mutex
	running     int
	runningSlow int
	owners      map[string]*owner // owners that are running, waiting or have recent usage
	queue       []*owner          // waiting owners; the most recently served is last
	sinceDecay  time.Duration
}

type owner struct {
	running  int
	waiting  []*turn
	used     time.Duration
	usedLong time.Duration // the part of used that was spent in long turns
}

func (o *owner) isSlow() bool { return o.usedLong > o.used/2 }

// turn is one use of a slot. It waits on a mutex, which unlike a channel can be released from another
// synctest bubble.
type turn struct {
	owner   *owner
	blocked sync.Mutex
	granted bool
	slow    bool // counted in Gate.runningSlow
}

// NewGate returns a gate with at least two slots.
func NewGate(slots int) *Gate { return &Gate{slots: max(slots, 2), owners: map[string]*owner{}} }

// Enter waits for a slot, and returns the function that frees it. It fails only if the context ends.
func (g *Gate) Enter(ctx context.Context) (leave func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	name, _ := ctx.Value(ownerKey{}).(string)
	t := g.enqueue(name)
	defer context.AfterFunc(ctx, func() { g.cancel(t) })()
	t.blocked.Lock()
	if !t.granted {
		return nil, ctx.Err()
	}

	began := time.Now()
	return func() { g.finish(t, time.Since(began)) }, nil
}

func (g *Gate) enqueue(name string) *turn {
	g.mu.Lock()
	defer g.mu.Unlock()

	o := g.owners[name]
	if o == nil {
		o = &owner{}
		g.owners[name] = o
	}

	t := &turn{owner: o}
	t.blocked.Lock()
	if o.waiting = append(o.waiting, t); len(o.waiting) == 1 {
		g.queue = append(g.queue, o)
	}
	g.dispatch()
	return t
}

func (g *Gate) cancel(t *turn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !t.granted {
		g.dequeue(t)
	}
}

// finish frees the slot of a turn, and charges its owner.
func (g *Gate) finish(t *turn, took time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	o := t.owner
	o.running, g.running = o.running-1, g.running-1
	if t.slow {
		g.runningSlow--
	}

	o.used += took
	if took >= longTurn {
		o.usedLong += took
	}
	if g.sinceDecay += took; g.sinceDecay >= halfLife {
		g.decay()
	}
	g.dispatch()
}

// decay halves all usage, and removes idle owners whose usage is negligible.
func (g *Gate) decay() {
	g.sinceDecay = 0
	for name, o := range g.owners {
		o.used, o.usedLong = o.used/2, o.usedLong/2
		if o.used < time.Millisecond && o.running == 0 && len(o.waiting) == 0 {
			delete(g.owners, name)
		}
	}
}

// dispatch hands out the free slots.
func (g *Gate) dispatch() {
	for g.running < g.slots {
		var next *owner
		for _, o := range g.queue {
			eligible := o.running < g.slots-1 && (!o.isSlow() || g.runningSlow < g.slots-1)
			if eligible && (next == nil || o.used < next.used) {
				next = o
			}
		}
		if next == nil {
			return
		}

		t := next.waiting[0]
		next.running, g.running = next.running+1, g.running+1
		t.granted, t.slow = true, next.isSlow()
		if t.slow {
			g.runningSlow++
		}
		g.dequeue(t)
	}
}

// dequeue wakes a waiting turn, and moves its owner to the end of the queue or out of it.
func (g *Gate) dequeue(t *turn) {
	o := t.owner
	o.waiting = slices.DeleteFunc(o.waiting, func(other *turn) bool { return other == t })
	g.queue = slices.DeleteFunc(g.queue, func(other *owner) bool { return other == o })
	if len(o.waiting) > 0 {
		g.queue = append(g.queue, o)
	}
	t.blocked.Unlock()
}
