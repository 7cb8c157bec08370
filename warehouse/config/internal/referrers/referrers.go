// Package referrers finds the configuration items that refer to a name, without looking at the others.
//
// Its index is not part of the replicated state: references may be in secrets, which an applier cannot decrypt.
package referrers

import (
	"hash/maphash"
	"maps"
	"sync"

	"github.com/tidwall/btree"

	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// Target is what a reference names: a group and a key, or an area.
type Target struct{ Group, Key, Area string }

var targetSeed = maphash.MakeSeed()

// hash stands for a target in a fraction of its memory.
func (t Target) hash() uint64 { return maphash.Comparable(targetSeed, t) }

// TargetsOf returns the targets of the references in an item's current contents. It reports false if it cannot
// decrypt one of them.
type TargetsOf func(*table.Row) (targets []Target, complete bool)

// Cache keeps the latest Index, and derives the next one from it. It is safe for concurrent use.
type Cache struct {
	mu    sync.Mutex
	epoch *table.ReferenceEpoch
	index *Index
}

// Get returns the index of some items. It calls targetsOf only for those that differ from the previous call's.
func (c *Cache) Get(items *table.Index, targetsOf TargetsOf) *Index {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.epoch == items.ReferenceEpoch() {
		return c.index
	}

	index, outdated := c.baseFor(items)
	for a := range outdated {
		index.remove(a)
		if row, exists := items.Item(a); exists && row.HasReferences() {
			index.add(row, targetsOf)
		}
	}

	c.epoch = items.ReferenceEpoch()
	c.index = index
	return index
}

// baseFor returns an index that may be modified, and the items that it does not describe yet.
func (c *Cache) baseFor(items *table.Index) (*Index, map[api.Address]bool) {
	if c.index != nil {
		if outdated, ok := c.epoch.Differences(items.ReferenceEpoch()); ok {
			for a := range c.index.undecrypted { // the key may have arrived
				outdated[a] = true
			}
			return c.index.clone(), outdated
		}
	}

	all := map[api.Address]bool{}
	items.Ascend("", func(_ string, row *table.Row) bool {
		if row.HasReferences() {
			all[row.Address] = true
		}
		return true
	})
	return newIndex(), all
}

// MaxReferences limits the memory of an Index, since a single content can have a million references.
const MaxReferences = 1_000_000

// Index finds the items that refer to a target. It is immutable.
type Index struct {
	edges  *btree.BTreeG[edge]
	byItem *btree.Map[string, indexedItem] // by table.ItemKey

	// These items may refer to anything.
	overflow    map[api.Address]*table.Row // their references exceed MaxReferences
	undecrypted map[api.Address]*table.Row
}

// edge says that an item refers to a target.
type edge struct {
	target uint64
	itemID uint64
	row    *table.Row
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

func newIndex() *Index {
	return &Index{
		edges:       btree.NewBTreeG(edge.less),
		byItem:      btree.NewMap[string, indexedItem](0),
		overflow:    map[api.Address]*table.Row{},
		undecrypted: map[api.Address]*table.Row{},
	}
}

func (x *Index) clone() *Index {
	return &Index{
		edges:       x.edges.Copy(),
		byItem:      x.byItem.Copy(),
		overflow:    maps.Clone(x.overflow),
		undecrypted: maps.Clone(x.undecrypted),
	}
}

func (x *Index) add(row *table.Row, targetsOf TargetsOf) {
	targets, complete := targetsOf(row)
	if !complete {
		x.undecrypted[row.Address] = row
		return
	}
	if x.edges.Len()+len(targets) > MaxReferences {
		x.overflow[row.Address] = row
		return
	}

	item := indexedItem{id: row.ID, targets: make([]uint64, len(targets))}
	for i, target := range targets {
		item.targets[i] = target.hash()
		x.edges.Set(edge{target: item.targets[i], itemID: row.ID, row: row})
	}
	x.byItem.Set(string(table.ItemKey(row.Address)), item)
}

func (x *Index) remove(a api.Address) {
	delete(x.overflow, a)
	delete(x.undecrypted, a)

	item, _ := x.byItem.Delete(string(table.ItemKey(a)))
	for _, target := range item.targets {
		x.edges.Delete(edge{target: target, itemID: item.id})
	}
}

// Of returns the items that may refer to one of the targets, in a release or in any other current content.
// It can include items that do not.
func (x *Index) Of(targets []Target) map[api.Address]*table.Row {
	found := maps.Clone(x.overflow)
	maps.Copy(found, x.undecrypted)

	for _, target := range targets {
		hash := target.hash()
		x.edges.Ascend(edge{target: hash}, func(e edge) bool {
			if e.target == hash {
				found[e.row.Address] = e.row
			}
			return e.target == hash
		})
	}
	return found
}

// Has reports whether Of would return an item.
func (x *Index) Has(target Target) bool {
	found, hash := false, target.hash()
	x.edges.Ascend(edge{target: hash}, func(e edge) bool {
		found = e.target == hash
		return false
	})
	return found || len(x.overflow)+len(x.undecrypted) > 0
}
