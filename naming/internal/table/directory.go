package table

import (
	"strings"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName is the directory in memory; its frozen copy is a *Directory.
const IndexName = "naming"

// Directory is all rows at one moment. It is immutable.
type Directory struct {
	services  *btree.Map[string, *Service]
	edits     *btree.Map[string, *Edit]
	instances *btree.Map[string, *Instance]
}

// Service gives the definition of a service, nil for none.
func (d *Directory) Service(area, lower string) *Service {
	x, _ := d.services.Get(area + "\x00" + lower)
	return x
}

// Instance gives a persistent instance, nil for none.
func (d *Directory) Instance(area, lower, id string) *Instance {
	x, _ := d.instances.Get(area + "\x00" + lower + "\x00" + id)
	return x
}

// Edit gives the decision about an instance, nil for none.
func (d *Directory) Edit(area, lower, id string) *Edit {
	x, _ := d.edits.Get(area + "\x00" + lower + "\x00" + id)
	return x
}

// HasEdits tells whether there is any decision at all.
func (d *Directory) HasEdits() bool { return d.edits.Len() > 0 }

// Instances calls f with the persistent instances of a service in an area by their ids.
func (d *Directory) Instances(area, lower string, f func(x *Instance)) {
	within(d.instances, area+"\x00"+lower+"\x00", func(_ string, x *Instance) { f(x) })
}

// Edits calls f with the decisions about instances of a service in an area by their ids.
func (d *Directory) Edits(area, lower string, f func(id string, x *Edit)) {
	within(d.edits, area+"\x00"+lower+"\x00", f)
}

func within[T any](m *btree.Map[string, T], prefix string, f func(rest string, x T)) {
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

// AllEdits calls f with every decision.
func (d *Directory) AllEdits(f func(name Name, x *Edit)) {
	d.edits.Scan(func(key string, x *Edit) bool {
		area, rest, _ := strings.Cut(key, "\x00")
		lower, id, _ := strings.Cut(rest, "\x00")
		f(Name{area, lower, id}, x)
		return true
	})
}

// index is the Directory that follows the tables.
type index struct{ d Directory }

func newIndex() *index {
	x := &index{}
	x.clear()
	return x
}

func (x *index) clear() {
	x.d = Directory{btree.NewMap[string, *Service](0), btree.NewMap[string, *Edit](0), btree.NewMap[string, *Instance](0)}
}

// Rebuild starts anew from the tables.
func (x *index) Rebuild(r state.Reader) {
	x.clear()
	state.FeedIndex(x, r, Services, Edits, Instances)
}

// Change follows one row.
func (x *index) Change(t state.TableID, key, value []byte) {
	switch t {
	case Services:
		follow[Service](x.d.services, key, value)
	case Edits:
		follow[Edit](x.d.edits, key, value)
	case Instances:
		follow[Instance](x.d.instances, key, value)
	}
}

// follow leaves a row that cannot be read as it was: the applier of the next command on it
// reports the defect.
func follow[T any, P record.Pointer[T]](m *btree.Map[string, *T], key, value []byte) {
	if value == nil {
		m.Delete(string(key))
		return
	}
	if row, err := record.Decode[T, P](value); err == nil {
		m.Set(string(key), &row)
	}
}

// Save is for commands of several steps.
func (x *index) Save() func() {
	before := x.Freeze().(*Directory)
	return func() { x.d = *before }
}

// Freeze shares the nodes until one side writes.
func (x *index) Freeze() any {
	return &Directory{x.d.services.Copy(), x.d.edits.Copy(), x.d.instances.Copy()}
}
