package auth

import (
	"context"
	"slices"
	"strings"
)

// Names is the range of names [From, To). An empty To means no upper bound.
type Names struct{ From, To string }

// Sight is a filter for list results: the names of one resource kind that the caller may see, if it lacks
// permission for part of the requested list. A nil Sight allows all names.
type Sight struct {
	Service, Kind string
	Names         []Names // sorted and disjoint
}

// Shows reports whether the caller may see the resource with the given name.
func (s *Sight) Shows(name string) bool {
	if s == nil {
		return true
	}
	at, exact := slices.BinarySearchFunc(s.Names, name, func(n Names, name string) int { return strings.Compare(n.From, name) })
	if !exact {
		at--
	}
	return at >= 0 && (s.Names[at].To == "" || name < s.Names[at].To)
}

type sightKey struct{}

// WithSight returns a context that carries filters for list handlers.
func WithSight(ctx context.Context, sights []*Sight) context.Context {
	return context.WithValue(ctx, sightKey{}, sights)
}

// SightOf returns the filter of ctx for a resource kind, or nil if all names are visible.
func SightOf(ctx context.Context, service, kind string) *Sight {
	sights, _ := ctx.Value(sightKey{}).([]*Sight)
	for _, s := range sights {
		if s.Service == service && s.Kind == kind {
			return s
		}
	}
	return nil
}

// StartingWith returns the range of resources of r's kind whose names have the given prefix.
func (r Resource) StartingWith(prefix string) Resource {
	r.Name, r.End = prefix, ""
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			r.End = prefix[:i] + string([]byte{prefix[i] + 1})
			return r
		}
	}
	if prefix != "" {
		r.End = "\xff"
	}
	return r
}
