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

// rowOverhead is the estimated memory of a row, excluding its key and value: two slice headers in a tree
// node that is three quarters full.
const rowOverhead = 64

// treeDegree is small because writes after a publish copy the nodes that they touch. A full node has 23
// rows and takes 1.1 KiB. Among degrees from 8 to 32, this one measured best for scattered keys.
const treeDegree = 12

func rowLess(a, b row) bool { return bytes.Compare(a.key, b.key) < 0 }

func newTree() *tree {
	return (*tree)(btree.NewBTreeGOptions(rowLess, btree.Options{NoLocks: true, Degree: treeDegree}))
}

// layer holds one tree per table, indexed by slot (the table's position in Registry.tables). An unchanged
// table has a nil tree. A published layer is immutable.
type layer []*tree

func (l layer) count() (rows int) {
	for _, t := range l {
		if t != nil {
			rows += asBTree(t).Len()
		}
	}
	return rows
}

// overlay holds the changes since the last rotation, like the memtable of an LSM tree. Machine.mu guards
// it; readers use the layers that publish returns. Copying a tree is O(1): the next write to either copy
// clones only the nodes on its path.
type overlay struct {
	trees     layer            // may lack the buffered rows; read through tree or allTrees
	buffered  []row            // by slot: an overwrite of maxKey that is not in the tree yet
	hints     []btree.PathHint // by slot: where the last row was put
	maxKey    [][]byte         // by slot: the greatest key that was put
	dirty     []bool           // changed since the last publish
	anyDirty  bool
	published layer
	bytes     int64

	journal []undoRow // the undo log of the current command
}

func newOverlay(tables int) *overlay {
	return &overlay{
		trees:     make(layer, tables),
		buffered:  make([]row, tables),
		hints:     make([]btree.PathHint, tables),
		maxKey:    make([][]byte, tables),
		dirty:     make([]bool, tables),
		published: make(layer, tables),
	}
}

// put records a row, or a tombstone if value is nil.
func (o *overlay) put(slot int, key, value []byte) {
	if o.trees[slot] == nil {
		o.trees[slot] = newTree()
	}

	// There are two fast paths. Queues and histories append, and Load appends without a search. The audit
	// log overwrites its last row with every command, so such a row is buffered until the tree is read.
	switch bytes.Compare(key, o.maxKey[slot]) {
	case 1:
		o.maxKey[slot] = key
		asBTree(o.tree(slot)).Load(row{key, value})
		o.recordUndo(slot, wasAbsent, row{key: key})
		o.bytes += int64(len(key)+len(value)) + rowOverhead
	case 0:
		o.recordUndo(slot, wasBuffered, o.buffered[slot])
		o.buffered[slot] = row{key, value}
	default:
		o.setRow(slot, row{key, value})
	}

	o.dirty[slot], o.anyDirty = true, true
}

func (o *overlay) setRow(slot int, r row) {
	o.bytes += int64(len(r.value))
	if old, replaced := asBTree(o.trees[slot]).SetHint(r, &o.hints[slot]); replaced {
		o.recordUndo(slot, wasInTree, old)
		o.bytes -= int64(len(old.value))
	} else {
		o.recordUndo(slot, wasAbsent, row{key: r.key})
		o.bytes += int64(len(r.key)) + rowOverhead
	}
}

// tree moves the slot's buffered row into its tree and returns the tree, or nil if the table is unchanged.
func (o *overlay) tree(slot int) *tree {
	if buffered := &o.buffered[slot]; buffered.key != nil {
		o.setRow(slot, *buffered)
		o.recordUndo(slot, wasBuffered, *buffered)
		*buffered = row{}
	}
	return o.trees[slot]
}

// allTrees returns the trees of all slots, including their buffered rows.
func (o *overlay) allTrees() layer {
	for slot := range o.trees {
		o.tree(slot)
	}
	return o.trees
}

// publish returns an immutable copy of the overlay's current content.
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

// emptyLayer returns a layer without changes.
func emptyLayer(tables int) layer { return make(layer, tables) }
