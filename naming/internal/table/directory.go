package table

import (
	"cmp"
	"maps"
	"strings"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName is the name of the in-memory index of the tables. Its snapshot is a *Directory.
const IndexName = "naming"

// Directory is an immutable snapshot of all rows. The parameter lower of its methods is a service name in lower case.
type Directory struct {
	services  *btree.Map[string, *Service]
	edits     *btree.Map[string, *Edit]
	instances *btree.Map[string, *Instance]

	rows     *btree.Map[string, *Rows]     // by service
	byArea   *btree.Map[string, int]       // the number of instances
	bySuffix *btree.Map[string, *Instance] // the instances with "@" in their ID, by suffixKey, service and ID
}

// Rows counts the rows of one service in all areas.
type Rows struct{ Definitions, Edits, Instances int }

// Rows returns nil if a service has no rows. Otherwise the pointer changes whenever one of them does.
func (d *Directory) Rows(lower string) *Rows {
	rows, _ := d.rows.Get(lower)
	return rows
}

// Names returns the services that have rows, in lower case.
func (d *Directory) Names() []string { return d.rows.Keys() }

// Service returns the definition of a service, or nil.
func (d *Directory) Service(area, lower string) *Service {
	x, _ := d.services.Get(area + "\x00" + lower)
	return x
}

// Instance returns a persistent instance, or nil.
func (d *Directory) Instance(area, lower, id string) *Instance {
	x, _ := d.instances.Get(area + "\x00" + lower + "\x00" + id)
	return x
}

// Edit returns the override of an instance, or nil.
func (d *Directory) Edit(area, lower, id string) *Edit {
	x, _ := d.edits.Get(area + "\x00" + lower + "\x00" + id)
	return x
}

// HasEdits reports whether any override exists.
func (d *Directory) HasEdits() bool { return d.edits.Len() > 0 }

// InstanceCount returns the number of persistent instances.
func (d *Directory) InstanceCount() int { return d.instances.Len() }

// InstancesByArea returns the number of persistent instances in each area that has any.
func (d *Directory) InstancesByArea() map[string]int { return maps.Collect(d.byArea.Scan) }

// Instances calls f for each persistent instance of a service in an area, in ID order.
func (d *Directory) Instances(area, lower string, f func(x *Instance)) {
	scanPrefix(d.instances, area+"\x00"+lower+"\x00", func(_ string, x *Instance) { f(x) })
}

// Members calls f for each persistent instance in an area whose ID ends with "@" and head.
func (d *Directory) Members(area, head string, f func(x *Instance)) {
	scanPrefix(d.bySuffix, suffixKey(area, head), func(_ string, x *Instance) {
		if strings.HasSuffix(x.ID, "@"+head) {
			f(x)
		}
	})
}

// suffixKey joins an area and the part of an ID after its last "@".
func suffixKey(area, id string) string {
	return area + "\x00" + id[strings.LastIndexByte(id, '@')+1:] + "\x00"
}

func scanPrefix[T any](m *btree.Map[string, T], prefix string, f func(rest string, x T)) {
	m.Ascend(prefix, func(key string, x T) bool {
		rest, ok := strings.CutPrefix(key, prefix)
		if ok {
			f(rest, x)
		}
		return ok
	})
}

// AllServices calls f with every definition.
func (d *Directory) AllServices(f func(area, lower string, x *Service)) {
	scanPrefix(d.services, "", func(key string, x *Service) {
		area, lower, _ := strings.Cut(key, "\x00")
		f(area, lower, x)
	})
}

// AllInstances calls f with every persistent instance.
func (d *Directory) AllInstances(f func(area, lower string, x *Instance)) {
	scanPrefix(d.instances, "", func(key string, x *Instance) {
		area, rest, _ := strings.Cut(key, "\x00")
		lower, _, _ := strings.Cut(rest, "\x00")
		f(area, lower, x)
	})
}

// AllEdits calls f with every override.
func (d *Directory) AllEdits(f func(name Name, x *Edit)) {
	scanPrefix(d.edits, "", func(key string, x *Edit) {
		area, rest, _ := strings.Cut(key, "\x00")
		lower, id, _ := strings.Cut(rest, "\x00")
		f(Name{area, lower, id}, x)
	})
}

// index implements state.Index. It keeps a mutable Directory in sync with the tables.
type index struct{ d Directory }

func newIndex() *index {
	return &index{Directory{
		services: btree.NewMap[string, *Service](0), edits: btree.NewMap[string, *Edit](0), instances: btree.NewMap[string, *Instance](0),
		rows: btree.NewMap[string, *Rows](0), byArea: btree.NewMap[string, int](0), bySuffix: btree.NewMap[string, *Instance](0),
	}}
}

// Rebuild reloads the index from the tables.
func (x *index) Rebuild(r state.Reader) {
	*x = *newIndex()
	state.FeedIndex(x, r, Services, Edits, Instances)
}

// Change updates the index for one row. A nil value means that the row was deleted.
func (x *index) Change(t state.TableID, key, value []byte) {
	name := string(key)
	area, rest, _ := strings.Cut(name, "\x00")
	lower, id, _ := strings.Cut(rest, "\x00")
	rows := *cmp.Or(x.d.Rows(lower), &Rows{})

	switch t {
	case Services:
		rows.Definitions += updateRow(x.d.services, name, value)
	case Edits:
		rows.Edits += updateRow(x.d.edits, name, value)
	case Instances:
		added := updateRow(x.d.instances, name, value)
		rows.Instances += added

		inArea, _ := x.d.byArea.Get(area)
		inArea += added
		setOrDelete(x.d.byArea, area, inArea, inArea > 0)

		if strings.Contains(id, "@") {
			instance, exists := x.d.instances.Get(name)
			setOrDelete(x.d.bySuffix, suffixKey(area, id)+rest, instance, exists)
		}
	}
	setOrDelete(x.d.rows, lower, &rows, rows != Rows{})
}

func setOrDelete[T any](m *btree.Map[string, T], key string, value T, set bool) {
	if set {
		m.Set(key, value)
	} else {
		m.Delete(key)
	}
}

// updateRow stores or deletes a row in m, and returns the change in the number of rows. It ignores a value
// that cannot be decoded; the next applier that decodes the row reports the corruption.
func updateRow[T any, P record.Pointer[T]](m *btree.Map[string, *T], key string, value []byte) int {
	before := m.Len()
	if value == nil {
		m.Delete(key)
	} else if row, err := record.Decode[T, P](value); err == nil {
		m.Set(key, &row)
	}
	return m.Len() - before
}

// Save returns a function that rolls the index back to its current state, for commands with several steps.
func (x *index) Save() func() {
	before := x.Freeze().(*Directory)
	return func() { x.d = *before }
}

// Freeze returns a copy-on-write snapshot, as a *Directory.
func (x *index) Freeze() any {
	return &Directory{x.d.services.Copy(), x.d.edits.Copy(), x.d.instances.Copy(), x.d.rows.Copy(), x.d.byArea.Copy(), x.d.bySuffix.Copy()}
}
