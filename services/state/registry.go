package state

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"nekoq/services/command"
	"nekoq/services/record"
)

// TableID identifies a table, which is stored as a bbolt bucket. IDs are only ever added. The ranges
// start at 1 for state, 0x10 for peer, lease and maintenance, 0x20 for access, 0x38 for audit and reseal,
// 0x40 for numgen, 0x80 for warehouse, 0xc0 for naming, 0x100 for scheduling, 0x140 for mq, 0x180 for
// hosts, 0x1a0 for pipelines, 0x1c0 for traces, 0x1d0 for alerts, 0x1e0 for migrations, 0x1f0 for manifests
// and 0x200 for mq again.
type TableID uint16

// maxTableID bounds the length of Registry.slots.
const maxTableID = 0x0fff

// maxIndexes is the number of bits in Tx.usedIndexes.
const maxIndexes = 64

// Applier executes one kind of command. It must be deterministic and read only tx and cmd. To reject the
// command it returns an *errs.Error, and must not have written anything. Any other error stops the node.
// DESIGN.md lists all rules.
//
// The returned bytes are the command's result. They are cached for retries, so they should be small. cmd
// is valid until the applier returns; its Payload stays valid and is immutable.
type Applier func(tx *Tx, cmd *command.Command) ([]byte, error)

// Registry holds the tables, appliers and indexes of all services. Every node
// registers all of them, whatever services it serves. Duplicates panic. It is
// filled before the first Open and not changed afterwards.
type Registry struct {
	tables  []table
	slots   []int16 // by TableID: 1 + index in tables; 0 for none
	kinds   map[command.Kind]*kind
	indexes []indexDef
	current []int // positions in indexes of those declared with Current
	auditor Auditor

	restoreHooks   []func(*Tx, *Restoration) error
	resumeHooks    []func(*Tx) error
	upgradeHooks   []upgradeHook
	clockBackHooks []func(tx *Tx, from int64)
	clockStepHooks []func(tx *Tx, from int64)
}

type table struct {
	id      TableID
	name    string
	bucket  []byte
	indexes []int // positions in Registry.indexes of the indexes over this table

	versionOf func(r Reader, row []byte) (any, error) // set by Versioned
}

// kind is the registration of one command kind.
type kind struct {
	kind      command.Kind
	name      string
	since     uint32
	apply     Applier
	guard     bool // set by HandleGuard
	quiet     bool // set by Quiet
	audit     byte // auditUndeclared, audited or unaudited
	checkStep Judge
	// wraps replaces apply for a kind that carries another command and returns its result.
	wraps func(m *Machine, cmd *command.Command) (Result, error)
	// describe is set by AuditedAs.
	describe func(tx *Tx, cmd *command.Command)
	// feature, if set, replaces name in version_too_old errors.
	feature string
	// fieldsSince returns the cluster version that the fields of a payload need. Payload sets it.
	fieldsSince func(payload []byte) (uint32, error)

	// classify is set by Classify.
	classify Classifier
	// feeds is set by Feeds.
	feeds Feeder

	periodic, afterHandover, essential bool // set by the Registry's methods of these names
}

type indexDef struct {
	name     string
	newIndex func() Index
}

// Index is an in-memory structure derived from tables, for queries that a scan in key order cannot serve
// quickly. Each implementation needs a test that Rebuild and incremental changes produce the same index.
// The machine never calls its methods concurrently.
type Index interface {
	// Rebuild discards the content and rebuilds it from r. It must not retain slices from r, which point
	// into file pages that will be reused. FeedIndex copies them.
	Rebuild(r Reader)
	// Change updates the index after a row was put, or deleted if value is nil. Key and value are immutable.
	Change(t TableID, key, value []byte)
	// Freeze returns an immutable copy for views. It may be called after every entry that changed the
	// index, so it must be cheap (copy on write).
	Freeze() any
	// Save is called before a Steps command. The returned function reverts all changes since then. It is
	// called at most once, when a step is rejected.
	Save() (restore func())
}

// FeedIndex calls x.Change with a copy of every row of the tables. The index may retain the copies.
func FeedIndex(x Index, r Reader, tables ...TableID) {
	for _, t := range tables {
		r.Scan(t, nil, nil, func(key, value []byte) bool {
			x.Change(t, bytes.Clone(key), bytes.Clone(value))
			return true
		})
	}
}

// RowIndex is an Index that reads the tables during an update, so that it need not keep every row in
// memory. ChangeRow is called instead of Change, and r already includes the write.
type RowIndex interface {
	Index
	ChangeRow(r Reader, t TableID, key, value []byte)
}

// NewRegistry returns a registry with the state's own tables and commands.
func NewRegistry() *Registry {
	r := &Registry{slots: make([]int16, maxTableID+1), kinds: make(map[command.Kind]*kind)}
	registerBuiltins(r)
	return r
}

// Table declares a table.
func (r *Registry) Table(id TableID, name string) {
	if id == 0 || id > maxTableID {
		panic(fmt.Sprintf("state: table id %#x of %q; want 1 to %#x", id, name, maxTableID))
	}
	if name == "" || name[0] == '_' {
		panic(fmt.Sprintf("state: table %#x has the reserved name %q", id, name))
	}

	for _, t := range r.tables {
		if t.id == id || t.name == name {
			panic(fmt.Sprintf("state: table %#x %q is already declared as %#x %q", id, name, t.id, t.name))
		}
	}

	r.tables = append(r.tables, table{id: id, name: name, bucket: []byte(name)})
	r.slots[id] = int16(len(r.tables))
}

// Handle declares the applier of k. since is the cluster version from which
// the kind may be proposed (1 at first); below it CheckVersion rejects the command.
func (r *Registry) Handle(k command.Kind, name string, since uint32, a Applier) {
	if k == 0 || a == nil {
		panic(fmt.Sprintf("state: kind %#x %q needs a number and an applier", k, name))
	}
	if old := r.kinds[k]; old != nil {
		panic(fmt.Sprintf("state: kind %#x %q is already handled by %q", k, name, old.name))
	}
	r.kinds[k] = &kind{kind: k, name: name, since: since, apply: a}
}

// Judge checks the result of a command that ran as one of several Steps, and returns an *errs.Error to
// reject them all. It is for commands that report failure in their result rather than by an error. It
// must depend only on cmd and result.
type Judge func(cmd *command.Command, result []byte) error

// JudgeStep sets the Judge of a registered kind.
func (r *Registry) JudgeStep(k command.Kind, check Judge) { r.kinds[k].checkStep = check }

// AddIndex declares an in-memory index over tables that are already declared. Each Machine creates its
// own instance with newIndex.
func (r *Registry) AddIndex(name string, tables []TableID, newIndex func() Index) {
	for _, d := range r.indexes {
		if d.name == name {
			panic(fmt.Sprintf("state: index %q is already declared", name))
		}
	}
	if len(r.indexes) == maxIndexes {
		panic(fmt.Sprintf("state: index %q exceeds the maximum of %d", name, maxIndexes))
	}
	r.indexes = append(r.indexes, indexDef{name: name, newIndex: newIndex})
	for _, id := range tables {
		t := &r.tables[r.slot(id)]
		t.indexes = append(t.indexes, len(r.indexes)-1)
	}
}

// Current makes a declared index available through Machine.Current. The index is then frozen after every
// entry that changes it, even if no view is taken. It suits data that every request reads and few
// commands change.
func (r *Registry) Current(name string) { r.current = append(r.current, r.index(name)) }

// KindName returns the name of k for logs and metrics, or its number if k is unknown.
func (r *Registry) KindName(k command.Kind) string {
	if h := r.kinds[k]; h != nil {
		return h.name
	}
	return fmt.Sprintf("%#x", uint16(k))
}

// CommandName returns the KindName of cmd, after unwrapping any idempotency key and guard.
func (r *Registry) CommandName(cmd *command.Command) string {
	kind, payload := cmd.Kind, cmd.Payload
	if kind == KindIdempotent {
		if k, err := record.Decode[keyedPayload](payload); err == nil {
			kind, payload = k.Kind, k.Data
		}
	}
	if h := r.kinds[kind]; h != nil && h.guard {
		if _, inner, _, err := command.Guarded(payload); err == nil {
			kind = inner
		}
	}
	return r.KindName(kind)
}

// Name pairs the ID of a kind or a table with its name in logs and golden files.
type Name[ID command.Kind | TableID] struct {
	ID   ID
	Name string
}

// Tables returns all tables, ordered by ID.
func (r *Registry) Tables() []Name[TableID] {
	var all []Name[TableID]
	for _, slot := range r.slots {
		if slot > 0 {
			t := &r.tables[slot-1]
			all = append(all, Name[TableID]{t.id, t.name})
		}
	}
	return all
}

// Kinds returns all kinds in ascending order.
func (r *Registry) Kinds() []Name[command.Kind] {
	var all []Name[command.Kind]
	for _, k := range slices.Sorted(maps.Keys(r.kinds)) {
		all = append(all, Name[command.Kind]{k, r.kinds[k].name})
	}
	return all
}

// slot returns the table's position in r.tables, which indexes all per-table slices. It panics if the
// table is not declared.
func (r *Registry) slot(id TableID) int {
	if id > maxTableID || r.slots[id] == 0 {
		panic(fmt.Sprintf("state: table %#x is not declared", id))
	}
	return int(r.slots[id] - 1)
}

func (r *Registry) index(name string) int {
	if i := r.findIndex(name); i >= 0 {
		return i
	}
	panic(fmt.Sprintf("state: index %q is not declared", name))
}

func (r *Registry) findIndex(name string) int {
	return slices.IndexFunc(r.indexes, func(d indexDef) bool { return d.name == name })
}
