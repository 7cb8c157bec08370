package state

import (
	"bytes"
	"slices"
)

// row is one change of an overlay. A nil value is a tombstone; an empty value
// is empty and not nil.
type row struct{ key, value []byte }

// tree holds the changed rows of a table in a copy-on-write B+tree.
//
// Appliers mostly write the row that they have just read, or the next one. The tree therefore keeps a
// finger on the last row used, and reaches those rows with one or two comparisons. A general-purpose
// B-tree starts at the root each time, even with path hints.
type tree struct {
	root   *node
	len    int
	epoch  uint64     // nodes of earlier epochs belong to snapshots, and are copied before a change
	finger treeCursor // for the writer only
}

// node is a leaf with rows, or a branch with children. Only the root may be empty.
type node struct {
	epoch    uint64
	rows     []row
	children []*node
	bounds   [][]byte // keys in children[i] <= bounds[i] < keys in children[i+1]
	shared   bool     // a snapshot reads the array of rows or bounds, which may only be appended to
}

// Nodes are small because writes after a snapshot copy those that they touch. A full leaf takes 1.1 KiB.
const (
	maxLeafRows = 23
	maxChildren = 32
)

func newTree() *tree { return &tree{root: &node{}} }

// snapshot returns a read-only copy in constant time.
func (t *tree) snapshot() *tree {
	t.epoch++
	return &tree{root: t.root, len: t.len}
}

// get returns the value of key, and whether the tree has a row or a tombstone for it.
func (t *tree) get(key []byte) (value []byte, found bool) {
	n := t.root
	for n.children != nil {
		n = n.children[n.findChild(key)]
	}
	if i, found := n.findRow(key); found {
		return n.rows[i].value, true
	}
	return nil, false
}

// firstKey returns the smallest key, or nil if the tree is empty.
func (t *tree) firstKey() []byte {
	for r := range t.scan {
		return r.key
	}
	return nil
}

// scan calls fn for the rows in key order until it returns false.
func (t *tree) scan(fn func(row) bool) { t.root.scan(fn) }

func (n *node) scan(fn func(row) bool) bool {
	for _, child := range n.children {
		if !child.scan(fn) {
			return false
		}
	}
	for _, r := range n.rows {
		if !fn(r) {
			return false
		}
	}
	return true
}

// findChild returns the index of the child whose range includes key.
func (n *node) findChild(key []byte) int {
	low, high := 0, len(n.bounds)
	for low < high {
		if mid := (low + high) / 2; bytes.Compare(n.bounds[mid], key) < 0 {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// findRow returns the index of the first row at or after key.
func (n *node) findRow(key []byte) (i int, found bool) {
	low, high := 0, len(n.rows)
	for low < high {
		mid := (low + high) / 2
		switch bytes.Compare(n.rows[mid].key, key) {
		case 0:
			return mid, true
		case -1:
			low = mid + 1
		default:
			high = mid
		}
	}
	return low, false
}

// set inserts r, or replaces and returns the row with its key.
func (t *tree) set(r row) (old row, replaced bool) {
	f := &t.finger
	replaced = f.find(t, r.key)
	if f.leaf.epoch != t.epoch {
		f.leaf = t.ownPath(r.key)
	}
	if f.leaf.shared && f.index < len(f.leaf.rows) {
		f.leaf.copyRows()
	}
	if replaced {
		old, f.leaf.rows[f.index] = f.leaf.rows[f.index], r
		return old, true
	}

	if len(f.leaf.rows) == maxLeafRows {
		t.splitLeaf()
	}
	if len(f.leaf.rows) == cap(f.leaf.rows) {
		f.leaf.copyRows()
	}
	f.leaf.rows = slices.Insert(f.leaf.rows, f.index, r)
	t.len++
	return row{}, false
}

// copyRows gives a leaf its own array, with room to grow.
func (n *node) copyRows() {
	n.rows, n.shared = append(make([]row, 0, min(2*len(n.rows)+1, maxLeafRows)), n.rows...), false
}

// ownPath copies the nodes on the path to key that snapshots share, and returns the leaf.
func (t *tree) ownPath(key []byte) *node {
	for link := &t.root; ; {
		n := *link
		if n.epoch != t.epoch {
			n = &node{epoch: t.epoch, rows: n.rows, children: slices.Clone(n.children), bounds: n.bounds, shared: true}
			*link = n
		}
		if n.children == nil {
			return n
		}
		link = &n.children[n.findChild(key)]
	}
}

// splitLeaf makes room for a row at the finger. A row after the end of its leaf starts a new one, so that
// ascending keys leave full leaves behind.
func (t *tree) splitLeaf() {
	f, at := &t.finger, maxLeafRows/2
	if f.index == maxLeafRows {
		at = maxLeafRows
	}

	left := f.leaf
	right := &node{epoch: t.epoch, rows: append(make([]row, 0, maxLeafRows), left.rows[at:]...)}
	left.rows = slices.Delete(left.rows, at, maxLeafRows)
	bound := bytes.Clone(left.rows[at-1].key) // the key may be part of a large log entry, and the bound outlives the row
	if f.index < at {
		f.high = bound
	} else {
		f.leaf, f.index, f.low = right, f.index-at, bound
	}

	if bound, right = t.root.addLeaf(bound, right); right != nil {
		t.root = &node{epoch: t.epoch, children: []*node{t.root, right}, bounds: [][]byte{bound}}
	}
}

// addLeaf links leaf in after the leaf that ends at bound. If n has no room, it returns a new right
// sibling for n and the bound between the two.
func (n *node) addLeaf(bound []byte, leaf *node) ([]byte, *node) {
	if n.children == nil {
		return bound, leaf
	}
	i := n.findChild(bound)
	bound, child := n.children[i].addLeaf(bound, leaf)
	if child == nil {
		return nil, nil
	}

	if n.shared && i < len(n.bounds) {
		n.bounds, n.shared = slices.Clip(n.bounds), false // makes Insert copy them
	}
	n.bounds, n.children = slices.Insert(n.bounds, i, bound), slices.Insert(n.children, i+1, child)
	if len(n.children) <= maxChildren {
		return nil, nil
	}

	const at = maxChildren / 2
	right := &node{epoch: n.epoch, children: slices.Clone(n.children[at:]), bounds: slices.Clone(n.bounds[at:])}
	bound = n.bounds[at-1]
	n.bounds, n.children = slices.Clip(n.bounds[:at-1]), slices.Delete(n.children, at, len(n.children))
	return bound, right
}

// remove takes back the insertion of key. Only an undo needs it, so it does not merge sparse nodes.
func (t *tree) remove(key []byte) {
	t.ownPath(key).copyRows()
	if t.root.remove(key) {
		t.root = &node{}
	}
	t.len--
	t.finger = treeCursor{}
}

func (n *node) remove(key []byte) (empty bool) {
	if n.children == nil {
		i, _ := n.findRow(key)
		n.rows = slices.Delete(n.rows, i, i+1)
		return len(n.rows) == 0
	}

	if i := n.findChild(key); n.children[i].remove(key) {
		if len(n.children) == 1 {
			return true
		}
		n.children = slices.Delete(n.children, i, i+1)
		i = min(i, len(n.bounds)-1)
		n.bounds = slices.Concat(n.bounds[:i], n.bounds[i+1:]) // a snapshot may share them
	}
	return false
}

// treeCursor is a position in one tree. A write invalidates all cursors of the tree except its finger.
type treeCursor struct {
	leaf      *node  // nil before the first use
	index     int    // in leaf.rows; may be their length
	low, high []byte // the leaf's range is low < key <= high; nil is unbounded
}

// get is tree.get for keys that are close to each other.
func (c *treeCursor) get(t *tree, key []byte) (value []byte, found bool) {
	if !c.find(t, key) {
		return nil, false
	}
	return c.leaf.rows[c.index].value, true
}

// find moves to the row of key, or to where it would be inserted.
func (c *treeCursor) find(t *tree, key []byte) (found bool) {
	if c.leaf != nil {
		if found, near := c.findNear(key); near {
			return found
		}
	}
	c.descend(t, func(n *node) int { return n.findChild(key) })
	c.index, found = c.leaf.findRow(key)
	return found
}

// findNear is find for the current position and the next. near is false if key belongs at neither.
func (c *treeCursor) findNear(key []byte) (found, near bool) {
	rows, start := c.leaf.rows, c.index
	for ; c.index < len(rows); c.index++ {
		order := bytes.Compare(key, rows[c.index].key)
		if order == 0 {
			return true, true
		}
		if order < 0 {
			break
		}
		if c.index > start {
			return false, false
		}
	}

	switch {
	case c.index == len(rows) && c.high != nil && bytes.Compare(key, c.high) > 0:
		return false, false
	case c.index > start:
		return false, true
	case c.index > 0:
		return false, bytes.Compare(key, rows[c.index-1].key) > 0
	}
	return false, bytes.Compare(key, c.low) > 0
}

// descend moves to the first row of a leaf. pick chooses the child of each branch.
func (c *treeCursor) descend(t *tree, pick func(*node) int) {
	var low, high []byte
	n := t.root
	for n.children != nil {
		i := pick(n)
		if i > 0 {
			low = n.bounds[i-1]
		}
		if i < len(n.bounds) {
			high = n.bounds[i]
		}
		n = n.children[i]
	}
	*c = treeCursor{leaf: n, low: low, high: high}
}

// seekEnd moves past the last row.
func (c *treeCursor) seekEnd(t *tree) {
	c.descend(t, func(n *node) int { return len(n.bounds) })
	c.index = len(c.leaf.rows)
}

// next returns the row at the cursor and moves past it.
func (c *treeCursor) next(t *tree) (_ row, ok bool) {
	if c.index == len(c.leaf.rows) {
		if c.high == nil {
			return row{}, false
		}
		c.descend(t, func(n *node) int {
			i := n.findChild(c.high)
			if i < len(n.bounds) && bytes.Equal(n.bounds[i], c.high) {
				i++
			}
			return i
		})
	}
	c.index++
	return c.leaf.rows[c.index-1], true
}

// previous moves to the row before the cursor and returns it.
func (c *treeCursor) previous(t *tree) (_ row, ok bool) {
	if c.index == 0 {
		if c.low == nil {
			return row{}, false
		}
		c.descend(t, func(n *node) int { return n.findChild(c.low) })
		c.index = len(c.leaf.rows)
	}
	c.index--
	return c.leaf.rows[c.index], true
}
