package sandbox

import (
	"context"
	"slices"
	"sync"
)

type ownerKey struct{}

// WithOwner names the party for which work is done, such as a pipeline. Owners take turns at the workers and
// at each Gate. All contexts without an owner count as one party.
func WithOwner(ctx context.Context, owner string) context.Context {
	return context.WithValue(ctx, ownerKey{}, owner)
}

// Gate is a semaphore that serves owners round-robin, and never gives all slots to one of them. It bounds
// the sum of computations that each have a bounded cost. A holder must not wait for time or the network.
type Gate struct {
	slots int

	mu      sync.Mutex
	running int
	owners  []*owner // those that run or wait; the most recently served is last
}

type owner struct {
	name    string
	running int
	waiting []*waiter
}

// waiter blocks on a mutex, which unlike a channel can be released from another synctest bubble.
type waiter struct {
	blocked sync.Mutex
	granted bool
}

// NewGate returns a gate with at least two slots.
func NewGate(slots int) *Gate { return &Gate{slots: max(slots, 2)} }

// Enter waits for a slot. It fails only if the context ends.
func (g *Gate) Enter(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	name, _ := ctx.Value(ownerKey{}).(string)
	w := &waiter{}
	w.blocked.Lock()
	g.update(name, func(o *owner) { o.waiting = append(o.waiting, w) })
	defer context.AfterFunc(ctx, func() {
		g.update(name, func(o *owner) {
			if i := slices.Index(o.waiting, w); i >= 0 {
				o.waiting = slices.Delete(o.waiting, i, i+1)
				w.blocked.Unlock()
			}
		})
	})()

	if w.blocked.Lock(); !w.granted {
		return ctx.Err()
	}
	return nil
}

// Leave returns the slot that Enter took with this context.
func (g *Gate) Leave(ctx context.Context) {
	name, _ := ctx.Value(ownerKey{}).(string)
	g.update(name, func(o *owner) { o.running, g.running = o.running-1, g.running-1 })
}

// update changes an owner, and then hands out the free slots.
func (g *Gate) update(name string, change func(*owner)) {
	g.mu.Lock()
	defer g.mu.Unlock()

	i := slices.IndexFunc(g.owners, func(o *owner) bool { return o.name == name })
	if i < 0 {
		i, g.owners = len(g.owners), append(g.owners, &owner{name: name})
	}
	if change(g.owners[i]); g.owners[i].running == 0 && len(g.owners[i].waiting) == 0 {
		g.owners = slices.Delete(g.owners, i, i+1)
	}

	for g.running < g.slots {
		i := slices.IndexFunc(g.owners, func(o *owner) bool { return len(o.waiting) > 0 && o.running < g.slots-1 })
		if i < 0 {
			return
		}
		o, w := g.owners[i], g.owners[i].waiting[0]
		g.owners = append(slices.Delete(g.owners, i, i+1), o)
		o.waiting, o.running, g.running = o.waiting[1:], o.running+1, g.running+1
		w.granted = true
		w.blocked.Unlock()
	}
}
