package state

// rowOverhead is the estimated memory of a row, excluding its key and value: two slice headers in a tree
// node that is three quarters full.
const rowOverhead = 64

// layer holds one tree per table, indexed by slot (the table's position in Registry.tables). An unchanged
// table has a nil tree. A published layer is immutable.
type layer []*tree

func (l layer) count() (rows int) {
	for _, t := range l {
		if t != nil {
			rows += t.len
		}
	}
	return rows
}

// overlay holds the changes since the last rotation, like the memtable of an LSM tree. Machine.mu guards
// it; readers use the layers that publish returns. A snapshot of a tree is O(1): the next write
// copies only the nodes on its path.
type overlay struct {
	trees     layer
	dirty     []bool // changed since the last publish
	anyDirty  bool
	published layer
	bytes     int64

	journal []undoRow // the undo log of the current command
}

func newOverlay(tables int) *overlay {
	return &overlay{
		trees:     make(layer, tables),
		dirty:     make([]bool, tables),
		published: make(layer, tables),
	}
}

// put records a row, or a tombstone if value is nil.
func (o *overlay) put(slot int, key, value []byte) {
	if o.trees[slot] == nil {
		o.trees[slot] = newTree()
	}

	old, replaced := o.trees[slot].set(row{key, value})
	if !replaced {
		old.key = key
		o.bytes += int64(len(key)) + rowOverhead
	}
	o.bytes += int64(len(value) - len(old.value))
	o.journal = append(o.journal, undoRow{old, int32(slot), replaced})
	o.dirty[slot], o.anyDirty = true, true
}

// get returns the value of key, and whether the overlay has a row or a tombstone for it.
func (o *overlay) get(slot int, key []byte) (value []byte, found bool) {
	if t := o.trees[slot]; t != nil {
		return t.finger.get(t, key)
	}
	return nil, false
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
			next[i] = o.trees[i].snapshot()
			o.dirty[i] = false
		}
	}

	o.anyDirty = false
	o.published = next
	return next
}

// emptyLayer returns a layer without changes.
func emptyLayer(tables int) layer { return make(layer, tables) }
