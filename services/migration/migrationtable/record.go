// Package migrationtable is the replicated part of migrations from other systems: one record for each
// system, the objects that a migration tracks, and the fence that the import commands of all services carry.
//
// It follows the determinism rules of internal/table packages, and the appliers of any service may import it.
package migrationtable

import (
	"cmp"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables of migrations.
const (
	Records state.TableID = 0x1e0 // system → Record
	Objects state.TableID = 0x1e1 // system, 0, type, 0, name → data
)

// The systems whose migration replaces the contents of the key-value store.
const (
	Etcd   = "etcd"
	Consul = "consul"
)

// RabbitMQ is the system whose migration imports queues.
const RabbitMQ = "rabbitmq"

// The phases of a migration. Package api describes them.
const (
	Copying  = "copying"
	Frozen   = "frozen"
	Opening  = "opening"
	Open     = "open"
	Aborting = "aborting"
)

// Record is the state of the migration from one system.
type Record struct {
	Source   string // identifies the source, whatever its address
	Address  string
	Phase    string
	Token    uint64 // the store revision at which the latest command took over
	Batch    uint64 // the last batch under Token
	Position string

	Started, Updated     int64 // Unix nanoseconds
	Objects, ObjectBytes uint64

	KeysPending, KeysIncomplete bool // see Fence.CommitKeys
}

// Fields defines the stored encoding.
func (m *Record) Fields(c *record.Codec) {
	c.String(&m.Source)
	c.String(&m.Address)
	c.String(&m.Phase)
	c.Uint(&m.Token)
	c.Uint(&m.Batch)
	c.String(&m.Position)
	c.Int(&m.Started)
	c.Int(&m.Updated)
	c.Uint(&m.Objects)
	c.Uint(&m.ObjectBytes)
	if c.More(m.KeysPending) {
		c.Bool(&m.KeysPending)
		c.Bool(&m.KeysIncomplete)
	}
}

// Get returns the record of a system. Its Phase is empty if there is none.
func Get(r state.Reader, system string) (Record, error) {
	m, _, err := statetable.Read[Record](r, Records, []byte(system))
	return m, err
}

// InProgress reports whether the migration has begun, and NekoQ is not yet open.
func (m *Record) InProgress() bool { return m.Phase != "" && m.Phase != Open }

func (m *Record) put(tx *state.Tx, system string) {
	m.Updated = tx.Time()
	tx.Put(Records, []byte(system), record.Encode(m))
}

// Fence is part of every command that a migration submits. It rejects the commands of a process that
// another has replaced, applies a retried batch once, and stores the position in the same entry as the data.
type Fence struct {
	System   string
	Token    uint64
	Batch    uint64 // increases, and may skip numbers
	Position string // empty keeps the position
}

// Fields defines the stored encoding.
func (f *Fence) Fields(c *record.Codec) {
	c.String(&f.System)
	c.Uint(&f.Token)
	c.Uint(&f.Batch)
	c.String(&f.Position)
}

// Check returns an error unless the batch may be applied. If repeat is true, it was applied before, and the
// applier must succeed without writing.
func (f *Fence) Check(r state.Reader) (repeat bool, err error) {
	_, repeat, err = f.load(r)
	return repeat, err
}

func (f *Fence) load(r state.Reader) (m Record, repeat bool, err error) {
	m, err = Get(r, f.System)
	switch {
	case err != nil:
	case m.Phase == "":
		err = errs.New(errs.StaleToken, "no migration from %.20q is in progress", f.System)
	case m.Token != f.Token:
		err = errs.New(errs.StaleToken, "another command has taken over the migration from %s", f.System)
	case f.Batch == 0 || f.Batch < m.Batch:
		err = errs.New(errs.Conflict, "batch: got %d, but the migration from %s needs a number above %d", f.Batch, f.System, m.Batch)
	case f.Batch == m.Batch:
		repeat = true
	case m.Phase == Open:
		err = errs.New(errs.FailedPrecond, "the migration from %s is finished, and imports nothing more", f.System)
	}
	return m, repeat, err
}

// Commit records the batch and its position. Check must have accepted it.
func (f *Fence) Commit(tx *state.Tx) {
	m, _ := Get(tx, f.System) // Check has decoded it
	f.commit(tx, &m)
}

func (f *Fence) commit(tx *state.Tx, m *Record) {
	m.Batch = f.Batch
	m.Position = cmp.Or(f.Position, m.Position)
	m.put(tx, f.System)
}
