package table

import (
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
}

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

// Instances calls f for each persistent instance of a service in an area, in ID order.
func (d *Directory) Instances(area, lower string, f func(x *Instance)) {
	scanPrefix(d.instances, area+"\x00"+lower+"\x00", func(_ string, x *Instance) { f(x) })
}

// Edits calls f for each override of a service in an area, in ID order.
func (d *Directory) Edits(area, lower string, f func(id string, x *Edit)) {
	scanPrefix(d.edits, area+"\x00"+lower+"\x00", f)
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
	d.services.Scan(func(key string, x *Service) bool {
		area, lower, _ := strings.Cut(key, "\x00")
		f(area, lower, x)
		return true
	})
}

// AllInstances calls f with every persistent instance.
func (d *Directory) AllInstances(f func(area, lower string, x *Instance)) {
	d.instances.Scan(func(key string, x *Instance) bool {
		area, rest, _ := strings.Cut(key, "\x00")
		lower, _, _ := strings.Cut(rest, "\x00")
		f(area, lower, x)
		return true
	})
}

// AllEdits calls f with every override.
func (d *Directory) AllEdits(f func(name Name, x *Edit)) {
	d.edits.Scan(func(key string, x *Edit) bool {
		area, rest, _ := strings.Cut(key, "\x00")
		lower, id, _ := strings.Cut(rest, "\x00")
		f(Name{area, lower, id}, x)
		return true
	})
}

// index implements state.Index. It keeps a mutable Directory in sync with the tables.
type index struct{ d Directory }

func newIndex() *index {
	x := &index{}
	x.clear()
	return x
}

func (x *index) clear() {
	x.d = Directory{btree.NewMap[string, *Service](0), btree.NewMap[string, *Edit](0), btree.NewMap[string, *Instance](0)}
}

// Rebuild reloads the index from the tables.
func (x *index) Rebuild(r state.Reader) {
	x.clear()
	state.FeedIndex(x, r, Services, Edits, Instances)
}

// Change updates the index for one row. A nil value means that the row was deleted.
func (x *index) Change(t state.TableID, key, value []byte) {
	switch t {
	case Services:
		updateRow[Service](x.d.services, key, value)
	case Edits:
		updateRow[Edit](x.d.edits, key, value)
	case Instances:
		updateRow[Instance](x.d.instances, key, value)
	}
}

// updateRow stores or deletes a row in m. It ignores a value that cannot be decoded; the next applier
// that decodes the row reports the corruption.
func updateRow[T any, P record.Pointer[T]](m *btree.Map[string, *T], key, value []byte) {
	if value == nil {
		m.Delete(string(key))
		return
	}
	if row, err := record.Decode[T, P](value); err == nil {
		m.Set(string(key), &row)
	}
}

// Save returns a function that rolls the index back to its current state, for commands with several steps.
func (x *index) Save() func() {
	before := x.Freeze().(*Directory)
	return func() { x.d = *before }
}

// Freeze returns a copy-on-write snapshot, as a *Directory.
func (x *index) Freeze() any {
	return &Directory{x.d.services.Copy(), x.d.edits.Copy(), x.d.instances.Copy()}
}
