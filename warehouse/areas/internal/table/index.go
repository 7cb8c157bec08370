package table

import (
	"strings"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName names the in-memory index of areas. Its frozen copy in a view is a *Tree.
const IndexName = "areas"

// Tree is the whole tree at one revision. It is immutable and may outlive the
// view that it came from.
type Tree struct {
	revision uint64
	byName   *btree.Map[string, Area]
	byParent *btree.Map[string, struct{}] // keyed by childKey
}

// Revision returns the store revision of the last change to the tree, or 0 if there was none.
func (t *Tree) Revision() uint64 { return t.revision }

// Names yields the names of all areas in order.
func (t *Tree) Names(yield func(string) bool) {
	t.Ascend("", func(a Area) bool { return yield(a.Name) })
}

// Len returns the number of areas.
func (t *Tree) Len() int { return t.byName.Len() }

// Get returns an area and reports whether it exists.
func (t *Tree) Get(name string) (Area, bool) { return t.byName.Get(name) }

// Levels returns an area followed by its ancestors, or nil if it does not exist.
func (t *Tree) Levels(name string) []string {
	var out []string
	for len(out) < MaxDepth {
		a, ok := t.byName.Get(name)
		if !ok {
			return nil
		}
		out = append(out, name)
		if name == Root {
			break
		}
		name = a.Parent
	}
	return out
}

// Ascend calls fn with the areas in name order, starting at from, until fn returns false.
func (t *Tree) Ascend(from string, fn func(a Area) bool) {
	t.byName.Ascend(from, func(_ string, a Area) bool { return fn(a) })
}

// Children is like Ascend, for the direct children of parent.
func (t *Tree) Children(parent, from string, fn func(a Area) bool) {
	prefix := string(childKey(parent, ""))
	t.byParent.Ascend(prefix+from, func(k string, _ struct{}) bool {
		name, ok := strings.CutPrefix(k, prefix)
		if !ok {
			return false
		}
		a, _ := t.byName.Get(name)
		return fn(a)
	})
}

// Below returns the names of all descendants of an area.
func (t *Tree) Below(name string) (names []string) {
	t.Children(name, "", func(a Area) bool {
		names = append(append(names, a.Name), t.Below(a.Name)...)
		return true
	})
	return names
}

// index keeps a mutable Tree in sync with the tables.
type index struct{ t Tree }

func newIndex() *index {
	x := &index{}
	x.clear()
	return x
}

func (x *index) clear() {
	x.t = Tree{byName: btree.NewMap[string, Area](0), byParent: btree.NewMap[string, struct{}](0)}
	x.t.byName.Set(Root, Area{Name: Root})
}

// Rebuild recreates the index from the tables.
func (x *index) Rebuild(r state.Reader) {
	x.clear()
	state.FeedIndex(x, r, Areas, Meta)
}

// Change applies the change of one row. It skips a corrupt row, which the next applier that reads the row reports.
func (x *index) Change(t state.TableID, key, value []byte) {
	if t == Meta {
		if m, err := record.Decode[meta](value); err == nil {
			x.t.revision = m.revision
		}
		return
	}

	name := string(key)
	old, existed := x.t.byName.Get(name)
	if existed && name != Root {
		x.t.byParent.Delete(string(childKey(old.Parent, name)))
	}
	if value == nil {
		x.t.byName.Delete(name)
		return
	}
	a, err := record.Decode[Area](value)
	if err != nil {
		return
	}
	x.t.byName.Set(name, a)
	if name != Root {
		x.t.byParent.Set(string(childKey(a.Parent, name)), struct{}{})
	}
}

// Save returns a function that rolls the index back, for commands with several steps.
func (x *index) Save() func() {
	before := x.Freeze().(*Tree)
	return func() { x.t = *before }
}

// Freeze returns a copy-on-write snapshot.
func (x *index) Freeze() any {
	return &Tree{revision: x.t.revision, byName: x.t.byName.Copy(), byParent: x.t.byParent.Copy()}
}
