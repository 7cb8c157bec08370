// Package table is the replicated state of areas: the tables, their appliers, and the in-memory index of the tree.
//
// It defines the encoding of rows, payloads and results. A new field requires a new command kind with a
// newer cluster version (see services/state/DESIGN.md). Appliers read only the transaction, the command and
// constants, and validate before they write. Only package areas imports this package.
package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Topic is the event topic for changes of areas.
const Topic watch.Topic = 0x90

// The tables.
const (
	Areas    state.TableID = 0x90 // name → Area; the root has no row until it gets a description
	Children state.TableID = 0x91 // childKey(parent, name) → empty
	Meta     state.TableID = 0x92 // "tree" → meta
)

// The command kinds and their payloads. Each returns the created, updated or deleted Area.
const (
	KindCreate command.Kind = 0x2040 // Create
	KindUpdate command.Kind = 0x2041 // Update
	KindDelete command.Kind = 0x2042 // Delete
)

// Root is the name of the area at the top. It always exists.
const Root = "default"

// MaxDepth is the maximum number of levels in the tree, including the root.
const MaxDepth = 16

// Area is a row of Areas.
type Area struct {
	Name, Parent, Description string
	CreatedRevision, Revision uint64 // store revisions of the creation and the last change
	Created, Updated          int64  // Unix nanoseconds; may be 0 for the root
	Actor                     string // author of the last change
}

// Fields defines the stored format.
func (a *Area) Fields(c *record.Codec) {
	c.String(&a.Name)
	c.String(&a.Parent)
	c.String(&a.Description)
	c.Uint(&a.CreatedRevision)
	c.Uint(&a.Revision)
	c.Int(&a.Created)
	c.Int(&a.Updated)
	c.String(&a.Actor)
}

// Create is the payload that creates an area below Parent.
type Create struct{ Name, Parent, Description string }

// Fields defines the stored format.
func (p *Create) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Parent)
	c.String(&p.Description)
}

// Update is the payload that changes an area's parent, description or both. Nil fields remain unchanged.
type Update struct {
	Name                string
	Parent, Description *string
	IfRevision          *uint64 // required revision of the area, if set
}

// Fields defines the stored format.
func (p *Update) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.Optional(c, &p.Parent, (*record.Codec).String)
	record.Optional(c, &p.Description, (*record.Codec).String)
	record.Optional(c, &p.IfRevision, (*record.Codec).Uint)
}

// Delete is the payload that removes an empty area.
type Delete struct {
	Name       string
	IfRevision *uint64 // required revision of the area, if set
}

// Fields defines the stored format.
func (p *Delete) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.Optional(c, &p.IfRevision, (*record.Codec).Uint)
}

// Event notifies watchers of a changed area. Its key is the area's name.
type Event struct {
	Area    Area
	Deleted bool
}

// Hooks holds the hooks of the services that use areas. Services add
// them during registration, identically on all nodes.
type Hooks struct {
	checks           []usageCheck
	onCreateOrDelete []func(tx *state.Tx, area string)
	onTreeChange     func(tx *state.Tx) error
}

type usageCheck struct {
	name string
	uses func(r state.Reader, area string) bool
}

// Add prevents an area from being deleted while uses reports that it contains resources. name describes
// them in the error, such as "config items". uses runs in the applier and must read only r.
func (h *Hooks) Add(name string, uses func(r state.Reader, area string) bool) {
	h.checks = append(h.checks, usageCheck{name: name, uses: uses})
}

// OnCreateOrDelete adds a function that appliers call when they create or delete an area.
func (h *Hooks) OnCreateOrDelete(f func(tx *state.Tx, area string)) {
	h.onCreateOrDelete = append(h.onCreateOrDelete, f)
}

func (h *Hooks) notifyCreateOrDelete(tx *state.Tx, area string) {
	for _, f := range h.onCreateOrDelete {
		f(tx, area)
	}
}

// OnTreeChange sets the function that appliers call after an area is created, moved or deleted. It exists
// because access rules on an area also apply to its descendants.
func (h *Hooks) OnTreeChange(f func(tx *state.Tx) error) { h.onTreeChange = f }

func (h *Hooks) notifyTreeChange(tx *state.Tx) error {
	if h.onTreeChange == nil {
		return nil
	}
	return h.onTreeChange(tx)
}

// Register declares tables, appliers and index.
func Register(reg *state.Registry) *Hooks {
	hooks := &Hooks{}
	reg.Table(Areas, "areas")
	reg.Table(Children, "area_children")
	reg.Table(Meta, "area_meta")

	reg.Handle(KindCreate, "area_create", 1, statetable.WithCommand(hooks.applyCreate))
	reg.Handle(KindUpdate, "area_update", 1, statetable.WithCommand(hooks.applyUpdate))
	reg.Handle(KindDelete, "area_delete", 1, statetable.WithCommand(hooks.applyDelete))
	reg.Audited(KindCreate, KindUpdate, KindDelete)
	reg.Essential(KindDelete)
	reg.AddIndex(IndexName, []state.TableID{Areas, Meta}, func() state.Index { return newIndex() })
	reg.Current(IndexName) // requests read it without a view
	return hooks
}

var metaKey = []byte("tree")

// meta is the row of Meta.
type meta struct{ revision uint64 } // revision of the tree's last change

func (m *meta) Fields(c *record.Codec) { c.Uint(&m.revision) }

// Get reads an area; the root exists without a row.
func Get(r state.Reader, name string) (a Area, ok bool, err error) {
	b, ok := r.Get(Areas, []byte(name))
	if !ok {
		return Area{Name: name}, name == Root, nil
	}
	a, err = record.Decode[Area](b)
	return a, err == nil, err
}

// Exists reports whether an area exists.
func Exists(r state.Reader, name string) bool {
	if name == Root {
		return true
	}
	_, ok := r.Get(Areas, []byte(name))
	return ok
}

// Levels returns an area followed by its ancestors, or nil if it does not exist.
func Levels(r state.Reader, name string) ([]string, error) {
	var levels []string
	for len(levels) <= MaxDepth {
		a, ok, err := Get(r, name)
		if err != nil || !ok {
			return nil, err
		}
		levels = append(levels, name)
		if name == Root {
			return levels, nil
		}
		name = a.Parent
	}
	return nil, errs.Damaged("the area tree", "%q is more than %d levels deep", name, MaxDepth)
}

func childKey(parent, name string) []byte {
	return append(append([]byte(parent), 0), name...)
}

// children returns the names of parent's direct children.
func children(r state.Reader, parent string) []string {
	start := childKey(parent, "")
	end := append([]byte(parent), 1)
	return statetable.Keys(r, Children, start, end, func(k []byte) string { return string(k[len(start):]) })
}

// height returns the number of levels in the subtree of name, including name. It descends at most maxLevels levels.
func height(r state.Reader, name string, maxLevels int) int {
	tallest := 0
	if maxLevels > 0 {
		for _, child := range children(r, name) {
			tallest = max(tallest, height(r, child, maxLevels-1))
		}
	}
	return tallest + 1
}

// NotFound returns the error for an unknown area.
func NotFound(field, name string) error {
	return errs.New(errs.NotFound, "%s: area %q not found", field, name).With(errs.Detail{Field: field, Value: name})
}
