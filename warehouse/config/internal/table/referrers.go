package table

import (
	"hash/maphash"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"nekoq/warehouse/config/api"
)

// ReferenceEpoch is shared by the indexes that have the same groups and the same items with references. Epochs are
// compared by address, since a rolled-back command or a state.Draft could reach a counter's value a second time.
//
// An applier cannot maintain Referrers, because it would have to decrypt secrets. It only starts an epoch that names
// the changed item. A reader later derives the epoch's Referrers from those of an earlier one.
type ReferenceEpoch struct {
	referrers atomic.Pointer[Referrers] // nil until a reader needs them
	backlog   int                       // the number of epochs since one that had referrers

	mu       *sync.Mutex     // shared with the earlier epochs; appliers never take it
	previous *ReferenceEpoch // nil once there are referrers, and if they must be built from all items
	changed  api.Address     // zero for the change of a group
}

// maxEpochBacklog limits the epochs that are kept in a process in which nobody reads them.
const maxEpochBacklog = 100_000

func newReferenceEpoch() *ReferenceEpoch { return &ReferenceEpoch{mu: &sync.Mutex{}} }

func (e *ReferenceEpoch) next(changed api.Address) *ReferenceEpoch {
	backlog := 1
	if e.referrers.Load() == nil {
		backlog += e.backlog
	}
	if backlog > maxEpochBacklog {
		return newReferenceEpoch()
	}
	return &ReferenceEpoch{backlog: backlog, mu: e.mu, previous: e, changed: changed}
}

// ReferenceEpoch returns the index's epoch.
func (x *Index) ReferenceEpoch() *ReferenceEpoch { return x.referenceEpoch }

// Target is what a reference names: a group and a key, or an area.
type Target struct{ Group, Key, Area string }

var targetSeed = maphash.MakeSeed()

// hash stands for a target in a fraction of its memory.
func (t Target) hash() uint64 { return maphash.Comparable(targetSeed, t) }

// TargetsOf returns the targets of the references in an item's current contents. It reports false if it cannot
// decrypt one of them.
type TargetsOf func(*Row) (targets []Target, complete bool)

// Referrers returns the index of references. It calls targetsOf only for the items that have changed since an earlier call.
func (x *Index) Referrers(targetsOf TargetsOf) *Referrers {
	epoch := x.referenceEpoch
	if r := epoch.referrers.Load(); r != nil {
		return r
	}

	epoch.mu.Lock()
	defer epoch.mu.Unlock()
	if r := epoch.referrers.Load(); r != nil {
		return r
	}

	r, outdated := x.latestReferrers()
	for a := range outdated {
		r.remove(a)
		if row, exists := x.Item(a); exists && hasReferences(row) {
			r.add(row, targetsOf)
		}
	}
	epoch.referrers.Store(r)
	epoch.previous = nil
	return r
}

// latestReferrers returns a copy of the latest Referrers that were built, and the items that they do not describe.
func (x *Index) latestReferrers() (*Referrers, map[api.Address]bool) {
	outdated := map[api.Address]bool{}
	for epoch := x.referenceEpoch; epoch != nil; epoch = epoch.previous {
		if r := epoch.referrers.Load(); r != nil {
			for a := range r.undecrypted { // the key may have arrived
				outdated[a] = true
			}
			return r.clone(), outdated
		}
		outdated[epoch.changed] = true
	}

	x.items.Scan(func(_ string, row *Row) bool {
		if hasReferences(row) {
			outdated[row.Address] = true
		}
		return true
	})
	return newReferrers(), outdated
}

// maxIndexedReferences limits Referrers to about 100 MB, since one content can have a million references.
const maxIndexedReferences = 2_000_000

// Referrers finds the items that refer to a target. It is immutable.
type Referrers struct {
	edges  *btree.BTreeG[edge]
	byItem *btree.Map[string, indexedItem] // by ItemKey

	// These items may refer to anything.
	overflow    map[api.Address]*Row // their references exceed maxIndexedReferences
	undecrypted map[api.Address]*Row
}

// edge says that an item refers to a target.
type edge struct {
	target uint64
	itemID uint64
	row    *Row
}

func (e edge) less(other edge) bool {
	if e.target != other.target {
		return e.target < other.target
	}
	return e.itemID < other.itemID
}

// indexedItem holds what is needed to remove an item's edges.
type indexedItem struct {
	id      uint64
	targets []uint64
}

func newReferrers() *Referrers {
	return &Referrers{
		edges:       btree.NewBTreeG(edge.less),
		byItem:      btree.NewMap[string, indexedItem](0),
		overflow:    map[api.Address]*Row{},
		undecrypted: map[api.Address]*Row{},
	}
}

func (r *Referrers) clone() *Referrers {
	return &Referrers{
		edges:       r.edges.Copy(),
		byItem:      r.byItem.Copy(),
		overflow:    maps.Clone(r.overflow),
		undecrypted: maps.Clone(r.undecrypted),
	}
}

func (r *Referrers) add(row *Row, targetsOf TargetsOf) {
	targets, complete := targetsOf(row)
	if !complete {
		r.undecrypted[row.Address] = row
		return
	}
	if r.edges.Len()+len(targets) > maxIndexedReferences {
		r.overflow[row.Address] = row
		return
	}

	item := indexedItem{id: row.ID, targets: make([]uint64, len(targets))}
	for i, target := range targets {
		item.targets[i] = target.hash()
		r.edges.Set(edge{target: item.targets[i], itemID: row.ID, row: row})
	}
	r.byItem.Set(string(ItemKey(row.Address)), item)
}

func (r *Referrers) remove(a api.Address) {
	delete(r.overflow, a)
	delete(r.undecrypted, a)

	item, _ := r.byItem.Delete(string(ItemKey(a)))
	for _, target := range item.targets {
		r.edges.Delete(edge{target: target, itemID: item.id})
	}
}

// Of returns the items that may refer to one of the targets, in a release or in any other current content.
// It can include items that do not.
func (r *Referrers) Of(targets []Target) map[api.Address]*Row {
	found := maps.Clone(r.overflow)
	maps.Copy(found, r.undecrypted)

	for _, target := range targets {
		hash := target.hash()
		r.edges.Ascend(edge{target: hash}, func(e edge) bool {
			if e.target == hash {
				found[e.row.Address] = e.row
			}
			return e.target == hash
		})
	}
	return found
}

// Has reports whether Of would return an item.
func (r *Referrers) Has(target Target) bool {
	found, hash := false, target.hash()
	r.edges.Ascend(edge{target: hash}, func(e edge) bool {
		found = e.target == hash
		return false
	})
	return found || len(r.overflow)+len(r.undecrypted) > 0
}
