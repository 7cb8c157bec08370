package migrationtable

import (
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// indexGuard names the index that spares each write of a key the lookups in Records.
const indexGuard = "migration_guard"

// guard holds the system whose migration of keys is in progress, or "". There is at most one.
type guard struct{ system string }

func (g *guard) Rebuild(r state.Reader) {
	g.system = ""
	state.FeedIndex(g, r, Records)
}

func (g *guard) Change(_ state.TableID, key, row []byte) {
	system := string(key)
	if g.system == system {
		g.system = ""
	}
	if row == nil || !HasKeys(system) {
		return
	}

	m, err := record.Decode[Record](row)
	if err != nil {
		panic(err) // a damaged row halts the node
	}
	if m.InProgress() {
		g.system = system
	}
}

func (g *guard) Freeze() any { return &guard{g.system} }

func (g *guard) Save() func() {
	before := *g
	return func() { *g = before }
}

// HasKeys reports whether a migration from the system replaces the contents of the key-value store.
func HasKeys(system string) bool { return system == Etcd || system == Consul }

// CheckKeysWritable returns an error while a migration of keys is in progress.
func CheckKeysWritable(r state.IndexReader) error {
	g, ok := r.PeekIndex(indexGuard).(*guard)
	if !ok || g.system == "" {
		return nil
	}
	return errs.New(errs.FailedPrecond, "keys, locks and leases are read-only during the migration from %s; "+
		"finish it with `nekoq migrate %s URL --cut-over`, or end it with --abort", g.system, g.system)
}

// CommitKeys is Commit for a batch of the key-value store, whose position is stored even if it is empty.
// pending says whether the store holds a copy that it has neither opened nor discarded, and incomplete
// whether that copy cannot be opened yet.
func (f *Fence) CommitKeys(tx *state.Tx, pending, incomplete bool) {
	m, _ := Get(tx, f.System) // Check has decoded it
	m.KeysPending = pending
	m.KeysIncomplete = incomplete
	m.Position = ""
	f.commit(tx, &m)
}

// errKeysPending keeps writes away from an unfinished copy, whose revisions they would contradict.
var errKeysPending = errs.New(errs.FailedPrecond, "the migration cannot end before its copy of the keys is opened or discarded")
