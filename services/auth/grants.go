package auth

import (
	"maps"
	"slices"
	"sync"
)

// Grants is the set of permissions that one request has used. It is safe for concurrent use.
type Grants struct {
	mu  sync.Mutex
	set map[Demand]struct{}
}

// Add records a permission. It does nothing on nil.
func (g *Grants) Add(a Action, r Resource) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.set == nil {
		g.set = map[Demand]struct{}{}
	}
	g.set[Demand{a, r}] = struct{}{}
}

// Demands returns the permissions in no order, and none for nil.
func (g *Grants) Demands() []Demand {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.set))
}
