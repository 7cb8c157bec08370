package table

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// IndexName is the index in memory; a view's frozen copy of it is an *Index.
const IndexName = "conf"

// Index is all items without their bytes, the groups and the scopes, as of one
// revision. It is immutable and may outlive the view that it came from.
type Index struct {
	Counters Counters
	items    *btree.Map[string, *Row] // by key in conf_items
	groups   *btree.Map[string, api.Group]
	scopes   []api.Scope // first asked first; never changed in place
}

// Item gives an item that is not deleted.
func (x *Index) Item(a api.Address) (*Row, bool) {
	r, ok := x.items.Get(string(ItemKey(a)))
	return r, ok && !r.Deleted
}

// Ascend calls fn with the items, deleted ones too, from key on until it returns
// false.
func (x *Index) Ascend(from string, fn func(key string, r *Row) bool) { x.items.Ascend(from, fn) }

// AscendIn calls fn with the items of an area and a group, deleted ones too, from a key on
// until it returns false. An empty area or group is every one; what does not belong to the
// group is jumped over.
func (x *Index) AscendIn(area, group, from string, fn func(key string, r *Row) bool) {
	if area != "" {
		from = max(from, area+"\x00"+group)
	}

	for jump := true; jump; {
		jump = false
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
			jump = true
			return false
		})
	}
}

// Group gives the settings of a group.
func (x *Index) Group(name string) (api.Group, bool) { return x.groups.Get(name) }

// Groups gives all groups that have settings.
func (x *Index) Groups() []api.Group { return x.groups.Values() }

// Scopes gives all scopes, first asked first. The slice is shared.
func (x *Index) Scopes() []api.Scope { return x.scopes }

type index struct{ x Index }

func newIndex() *index {
	i := &index{}
	i.clear()
	return i
}

func (i *index) clear() {
	i.x = Index{items: btree.NewMap[string, *Row](0), groups: btree.NewMap[string, api.Group](0)}
}

// Rebuild starts anew from the tables.
func (i *index) Rebuild(r state.Reader) {
	i.clear()
	state.FeedIndex(i, r, Items, Groups, Scopes, Meta)
}

// Change follows one row. A row that cannot be read is left as it was: the applier
// of the next command on it reports it.
func (i *index) Change(t state.TableID, key, value []byte) {
	name := string(key)
	switch t {
	case Items:
		if value == nil {
			i.x.items.Delete(name)
		} else if row, err := record.Decode[Row](value); err == nil {
			i.x.items.Set(name, &row)
		}
	case Groups:
		if value == nil {
			i.x.groups.Delete(name)
		} else if g, err := record.Decode[Group](value); err == nil {
			i.x.groups.Set(name, api.Group(g))
		}
	case Scopes:
		i.scope(name, value)
	case Meta:
		if c, err := record.Decode[Counters](value); err == nil {
			i.x.Counters = c
		}
	}
}

// scope copies the list, which frozen copies share.
func (i *index) scope(name string, value []byte) {
	list := slices.DeleteFunc(slices.Clone(i.x.scopes), func(s api.Scope) bool { return s.Name == name })
	if value != nil {
		if s, err := record.Decode[Scope](value); err == nil {
			list = append(list, api.Scope(s))
		}
	}
	slices.SortFunc(list, func(a, b api.Scope) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
	})
	i.x.scopes = list
}

// Save is for commands of several steps.
func (i *index) Save() func() {
	before := i.Freeze().(*Index)
	return func() { i.x = *before }
}

// Freeze shares the nodes until one side writes.
func (i *index) Freeze() any {
	return &Index{Counters: i.x.Counters, items: i.x.items.Copy(), groups: i.x.groups.Copy(), scopes: i.x.scopes}
}
