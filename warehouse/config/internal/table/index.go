package table

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// IndexName is the name of the in-memory index. A view's frozen copy has the type *Index.
const IndexName = "conf"

// Index holds the metadata of all items, the groups and the scopes at one revision. It is immutable and
// may outlive its view.
type Index struct {
	Counters Counters
	items    *btree.Map[string, *Row]  // by ItemKey
	byName   *btree.Map[string, *Row]  // by nameKey, without deleted items
	perArea  *btree.Map[string, int64] // number of items in each area that has any
	groups   *btree.Map[string, api.Group]
	reviewed []string    // sorted names of the groups that require review; never modified in place
	scopes   []api.Scope // in matching order; never modified in place

	referenceEpoch *ReferenceEpoch
}

// Item returns an item. It reports false if the item is unknown or deleted.
func (x *Index) Item(a api.Address) (*Row, bool) {
	r, ok := x.items.Get(string(ItemKey(a)))
	return r, ok && !r.Deleted
}

// ItemAt is Item for a key of Items.
func (x *Index) ItemAt(key []byte) (*Row, bool) {
	r, ok := x.items.Get(string(key))
	return r, ok && !r.Deleted
}

// nameKey sorts the items of one group and key together.
func nameKey(a api.Address) string { return a.Group + "\x00" + a.Key + "\x00" + a.Area }

// Named iterates over the items of a group and key in all areas.
func (x *Index) Named(group, key string) iter.Seq[*Row] {
	prefix := nameKey(api.Address{Group: group, Key: key})
	return func(yield func(*Row) bool) {
		x.byName.Ascend(prefix, func(k string, r *Row) bool { return strings.HasPrefix(k, prefix) && yield(r) })
	}
}

// ItemsByArea yields each area that has items, with their number. Deleted items do not count.
func (x *Index) ItemsByArea(yield func(area string, items int64) bool) { x.perArea.Scan(yield) }

// Ascend calls fn for each item in key order, starting at from, until fn returns false. It includes deleted items.
func (x *Index) Ascend(from string, fn func(key string, r *Row) bool) { x.items.Ascend(from, fn) }

// AscendIn is Ascend restricted to an area and a group. An empty area or group matches all. It seeks past
// other groups instead of scanning them.
func (x *Index) AscendIn(area, group, from string, fn func(key string, r *Row) bool) {
	if area != "" {
		from = max(from, area+"\x00"+group)
	}

	for seek := true; seek; {
		seek = false
		x.items.Ascend(from, func(key string, r *Row) bool {
			switch {
			case area != "" && r.Area != area:
				return false
			case group == "" || r.Group == group:
				return fn(key, r)
			case r.Group < group:
				from = string(ItemKey(api.Address{Area: r.Area, Group: group}))
			default:
				from = r.Area + "\x01" // the next area
			}
			seek = true
			return false
		})
	}
}

// Group returns the settings of a group.
func (x *Index) Group(name string) (api.Group, bool) { return x.groups.Get(name) }

// Groups returns all groups that have settings.
func (x *Index) Groups() []api.Group { return x.groups.Values() }

// Reviewed returns the sorted names of the groups that require review. The caller must not modify the slice.
func (x *Index) Reviewed() []string { return x.reviewed }

// Scopes returns all scopes in the order in which they are matched: highest priority first, then by name.
// The caller must not modify the slice.
func (x *Index) Scopes() []api.Scope { return x.scopes }

// mutableIndex implements state.Index. It keeps an Index up to date as rows change.
type mutableIndex struct{ current Index }

// NewIndex returns an empty index, whose frozen copies have the type *Index.
func NewIndex() state.Index {
	i := &mutableIndex{}
	i.clear()
	return i
}

func (i *mutableIndex) clear() {
	i.current = Index{
		items:   btree.NewMap[string, *Row](0),
		byName:  btree.NewMap[string, *Row](0),
		perArea: btree.NewMap[string, int64](0),
		groups:  btree.NewMap[string, api.Group](0),

		referenceEpoch: new(ReferenceEpoch),
	}
}

// Rebuild reloads the index from the tables.
func (i *mutableIndex) Rebuild(r state.Reader) {
	i.clear()
	state.FeedIndex(i, r, Items, Groups, Scopes, Meta)
	i.current.referenceEpoch = new(ReferenceEpoch) // without the epochs of all those rows
}

// Change applies the change of one row; a nil value is a deletion. It ignores a row that cannot be
// decoded, and leaves the error to the next applier that reads that row.
func (i *mutableIndex) Change(t state.TableID, key, value []byte) {
	name := string(key)
	switch t {
	case Items:
		if value == nil {
			old, _ := i.current.items.Delete(name)
			i.count(old, -1)
			i.replaceByName(old, nil)
		} else if row, err := record.Decode[Row](value); err == nil {
			old, _ := i.current.items.Set(name, &row)
			i.count(&row, 1)
			i.count(old, -1)
			i.replaceByName(old, &row)
		}

	case Groups:
		if value == nil {
			i.current.groups.Delete(name)
		} else if g, err := record.Decode[Group](value); err == nil {
			i.current.groups.Set(name, api.Group(g))
		}
		i.updateReviewed(name)
		i.current.referenceEpoch = i.current.referenceEpoch.next(api.Address{})

	case Scopes:
		i.updateScope(name, value)

	case Meta:
		if !bytes.Equal(key, metaKey) {
			return
		}
		if c, err := record.Decode[Counters](value); err == nil {
			i.current.Counters = c
		}
	}
}

// replaceByName updates byName and the reference epoch. Either row may be nil.
func (i *mutableIndex) replaceByName(old, row *Row) {
	if old.HasReferences() || row.HasReferences() {
		i.current.referenceEpoch = i.current.referenceEpoch.next(cmp.Or(row, old).Address)
	}

	if old != nil {
		i.current.byName.Delete(nameKey(old.Address))
	}
	if row != nil && !row.Deleted {
		i.current.byName.Set(nameKey(row.Address), row)
	}
}

// count adds n to the number of items in the row's area, unless the row is nil or a deleted item.
func (i *mutableIndex) count(row *Row, n int64) {
	if row == nil || row.Deleted {
		return
	}

	items, _ := i.current.perArea.Get(row.Area)
	if items+n == 0 {
		i.current.perArea.Delete(row.Area)
		return
	}
	i.current.perArea.Set(row.Area, items+n)
}

// updateReviewed follows a change of a group. It copies the list, because frozen indexes share it.
func (i *mutableIndex) updateReviewed(name string) {
	g, _ := i.current.groups.Get(name)
	at, isListed := slices.BinarySearch(i.current.reviewed, name)
	switch {
	case g.RequiresReview() && !isListed:
		i.current.reviewed = slices.Insert(slices.Clone(i.current.reviewed), at, name)
	case !g.RequiresReview() && isListed:
		i.current.reviewed = slices.Delete(slices.Clone(i.current.reviewed), at, at+1)
	}
}

// updateScope sets or deletes a scope. It copies the list, because frozen indexes share it.
func (i *mutableIndex) updateScope(name string, value []byte) {
	list := slices.DeleteFunc(slices.Clone(i.current.scopes), func(s api.Scope) bool { return s.Name == name })
	if value != nil {
		if s, err := record.Decode[Scope](value); err == nil {
			list = append(list, api.Scope(s))
		}
	}
	slices.SortFunc(list, func(a, b api.Scope) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
	})
	i.current.scopes = list
}

// Save returns a function that restores the current index, to roll back a multi-step command.
func (i *mutableIndex) Save() func() {
	snapshot := i.Freeze().(*Index)
	return func() { i.current = *snapshot }
}

// Freeze returns a copy-on-write snapshot of the index.
func (i *mutableIndex) Freeze() any {
	frozen := i.current
	frozen.items = i.current.items.Copy()
	frozen.byName = i.current.byName.Copy()
	frozen.perArea = i.current.perArea.Copy()
	frozen.groups = i.current.groups.Copy()
	return &frozen
}
