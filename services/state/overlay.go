package state

import (
	"bytes"

	"github.com/tidwall/btree"
)

// row is one change of an overlay. A nil value is a tombstone; an empty value
// is empty and not nil.
type row struct{ key, value []byte }

// tree holds the changed rows of a table; asBTree gives access to them. It is not an alias, because
// every importer compiles all methods of the generic types that it can reach from Tx or View, even
// through unexported fields and method signatures.
type tree btree.BTreeG[row]

func asBTree(t *tree) *btree.BTreeG[row] { return (*btree.BTreeG[row])(t) }

func (t *tree) clone() *tree { return (*tree)(asBTree(t).Copy()) }

// rowOverhead is the estimated memory of a row beside its key and value: two
// slice headers in a tree node that is three quarters full.
const rowOverhead = 64

// treeDegree is small, since every batch copies the nodes that it touches: a
// node of 23 rows at most is 1.1 KiB. Measured best of 8 to 32 for scattered keys.
const treeDegree = 12

func rowLess(a, b row) bool { return bytes.Compare(a.key, b.key) < 0 }

func newTree() *tree {
	return (*tree)(btree.NewBTreeGOptions(rowLess, btree.Options{NoLocks: true, Degree: treeDegree}))
}

// layer is an immutable set of trees, one slot a table, nil where unchanged.
type layer []*tree

func (l layer) count() (rows int) {
	for _, t := range l {
		if t != nil {
			rows += asBTree(t).Len()
		}
	}
	return rows
}

// overlay is what was changed since it was begun. It is owned by the apply
// goroutine; readers get layers made by publish. Copying a tree is O(1): the
// next write to either copy clones only the nodes on its path.
type overlay struct {
	trees     layer            // read them by tree and allTrees
	held      []row            // by slot: the newest value of the greatest key, where the tree lacks it
	hints     []btree.PathHint // by slot: where the last row was put
	greatest  [][]byte         // by slot: the greatest key that was put
	dirty     []bool           // changed since the last publish
	anyDirty  bool
	published layer
	bytes     int64

	journal []undoRow // what the current command has replaced
}

func newOverlay(tables int) *overlay {
	return &overlay{
		trees:     make(layer, tables),
		held:      make([]row, tables),
		hints:     make([]btree.PathHint, tables),
		greatest:  make([][]byte, tables),
		dirty:     make([]bool, tables),
		published: make(layer, tables),
	}
}

func (o *overlay) put(slot int, key, value []byte) {
	if o.trees[slot] == nil {
		o.trees[slot] = newTree()
	}

	// Queues and histories grow at their end, where Load puts a row without a search. The audit puts its
	// last row again with each command: that one is held until somebody reads the tree.
	switch bytes.Compare(key, o.greatest[slot]) {
	case 1:
		o.greatest[slot] = key
		asBTree(o.tree(slot)).Load(row{key, value})
		o.record(slot, wasAbsent, row{key: key})
		o.bytes += int64(len(key)+len(value)) + rowOverhead
	case 0:
		o.record(slot, wasHeld, o.held[slot])
		o.held[slot] = row{key, value}
	default:
		o.setRow(slot, row{key, value})
	}

	o.dirty[slot], o.anyDirty = true, true
}

func (o *overlay) setRow(slot int, r row) {
	o.bytes += int64(len(r.value))
	if old, replaced := asBTree(o.trees[slot]).SetHint(r, &o.hints[slot]); replaced {
		o.record(slot, wasInTree, old)
		o.bytes -= int64(len(old.value))
	} else {
		o.record(slot, wasAbsent, row{key: r.key})
		o.bytes += int64(len(r.key)) + rowOverhead
	}
}

// tree gives all rows of a slot, nil where there are none.
func (o *overlay) tree(slot int) *tree {
	if held := &o.held[slot]; held.key != nil {
		o.setRow(slot, *held)
		o.record(slot, wasHeld, *held)
		*held = row{}
	}
	return o.trees[slot]
}

// allTrees is tree for every slot.
func (o *overlay) allTrees() layer {
	for slot := range o.trees {
		o.tree(slot)
	}
	return o.trees
}

// publish returns a layer of the present content.
func (o *overlay) publish() layer {
	if !o.anyDirty {
		return o.published
	}

	next := make(layer, len(o.trees))
	copy(next, o.published)
	for i, d := range o.dirty {
		if d {
			next[i] = o.tree(i).clone()
			o.dirty[i] = false
		}
	}

	o.anyDirty = false
	o.published = next
	return next
}

// emptyLayer has no changes.
func emptyLayer(tables int) layer { return make(layer, tables) }
