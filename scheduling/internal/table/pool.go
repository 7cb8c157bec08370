package table

import (
	"cmp"
	"iter"
	"math"
	"sort"

	"github.com/tidwall/btree"

	"nekoq/services/state"
)

// Pool keeps the holders of each lane in sorted lists, so that a dispatch finds one without a scan.
type Pool struct{ tree *btree.BTreeG[Candidate] }

// List names a list of a Pool.
type List uint8

// The lists are in registration order, except that ByLoad and heavy sort by Load first.
const (
	Serving    List = iota // holders that are neither gone nor retired
	Free                   // those of them with a free slot
	ByLoad                 // the same as Free
	Dead                   // holders that are gone, under the lane ""
	heavy                  // free holders with a weight above 1, heaviest first
	registered             // all holders, under the lane ""
)

// Candidate is a position in a list, with the holder there. The holder is nil for none, and must not be modified.
type Candidate struct {
	List List
	Lane string
	Load float64 // the share of busy slots in ByLoad, and the negated weight in heavy
	ID   uint64
	*Holder
}

func (a Candidate) less(b Candidate) bool {
	return cmp.Or(cmp.Compare(a.List, b.List), cmp.Compare(a.Lane, b.Lane), cmp.Compare(a.Load, b.Load), cmp.Compare(a.ID, b.ID)) < 0
}

// PoolOf returns a copy of a view's pool, which the caller may modify.
func PoolOf(v *state.View) Pool { return Pool{v.Frozen(IndexHolders).(*holderIndex).tree.Copy()} }

// Replace moves a holder to the positions for its next state. Either state may be nil.
func (p Pool) Replace(id uint64, old, next *Holder) {
	eachPosition(id, old, p.tree.Delete)
	eachPosition(id, next, p.tree.Set)
}

func eachPosition(id uint64, h *Holder, fn func(Candidate) (Candidate, bool)) {
	if h == nil {
		return
	}
	fn(Candidate{registered, "", 0, id, h})
	if h.Gone {
		fn(Candidate{Dead, "", 0, id, h})
	} else if h.Slots > 0 {
		for _, lane := range h.Lanes {
			fn(Candidate{Serving, lane, 0, id, h})
			if h.Busy < h.Slots {
				fn(Candidate{Free, lane, 0, id, h})
				fn(Candidate{ByLoad, lane, float64(h.Busy) / float64(h.Slots), id, h})
				if h.Weight > 1 {
					fn(Candidate{heavy, lane, -float64(h.Weight), id, h})
				}
			}
		}
	}
}

// All returns a list. The pool must not be modified during the iteration.
func (p Pool) All(list List, lane string) iter.Seq[Candidate] {
	return p.from(Candidate{list, lane, 0, 0, nil})
}

func (p Pool) from(start Candidate) iter.Seq[Candidate] {
	return func(yield func(Candidate) bool) {
		p.tree.Ascend(start, func(c Candidate) bool { return c.List == start.List && c.Lane == start.Lane && yield(c) })
	}
}

// Next returns the first holder from an ID on, wrapping around. In ByLoad it considers only the least busy ones.
func (p Pool) Next(list List, lane string, id uint64) Candidate {
	first := firstOf(p.All(list, lane))
	if next := firstOf(p.from(Candidate{list, lane, first.Load, id, nil})); next.Holder != nil && next.Load == first.Load {
		return next
	}
	return first
}

func firstOf(list iter.Seq[Candidate]) (first Candidate) {
	list(func(c Candidate) bool { first = c; return false })
	return first
}

// MaxWeight returns the highest weight of a lane's free holders, and at least 1.
func (p Pool) MaxWeight(lane string) uint64 {
	if c := firstOf(p.from(Candidate{heavy, lane, math.Inf(-1), 0, nil})); c.Holder != nil {
		return c.Weight
	}
	return 1
}

// Nth returns the ID of the nth holder of Serving or Free, wrapping around. For an empty list it has no meaning.
func (p Pool) Nth(list List, lane string, n uint64) uint64 {
	rank := func(id uint64) int {
		return sort.Search(p.tree.Len(), func(i int) bool {
			c, _ := p.tree.GetAt(i)
			return !c.less(Candidate{list, lane, 0, id, nil})
		})
	}
	start := rank(0)
	end := rank(math.MaxUint64)
	c, _ := p.tree.GetAt(start + int(n%uint64(max(end-start, 1))))
	return c.ID
}
