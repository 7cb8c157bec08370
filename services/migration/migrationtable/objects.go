package migrationtable

import (
	"bytes"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Limits of the objects of one migration. One command can delete that many.
const (
	MaxObjects     = 100_000
	MaxObjectBytes = 32 << 20
)

// Object is something that a migration has created in NekoQ, or must restore in the source. Only the
// migrating command interprets it.
type Object struct {
	Type    string // without a zero byte
	Name    string
	Data    []byte
	Deleted bool // in an Update: stop tracking it
}

// Fields defines the stored encoding.
func (o *Object) Fields(c *record.Codec) {
	c.String(&o.Type)
	c.String(&o.Name)
	c.Bytes(&o.Data)
	c.Bool(&o.Deleted)
}

func (o *Object) key(system string) []byte { return []byte(system + "\x00" + o.Type + "\x00" + o.Name) }

// ScanObjects calls fn with the objects of a system from a cursor on, until fn returns false. The data and
// the cursor point into the state.
func ScanObjects(r state.Reader, system string, from []byte, fn func(o Object, cursor []byte) bool) {
	r.Scan(Objects, append([]byte(system+"\x00"), from...), []byte(system+"\x01"), func(key, data []byte) bool {
		cursor := key[len(system)+1:]
		objectType, name, _ := bytes.Cut(cursor, []byte{0})
		return fn(Object{Type: string(objectType), Name: string(name), Data: data}, cursor)
	})
}

// countObjects updates the counts of m for the changes, and checks the limits. It writes nothing.
func (m *Record) countObjects(r state.Reader, system string, changes []Object) error {
	seen := map[string]bool{}
	for _, o := range changes {
		key := o.key(system)
		if seen[string(key)] {
			return errs.Invalid("objects", o.Name, "each object once")
		}
		seen[string(key)] = true

		if old, ok := r.Get(Objects, key); ok {
			m.Objects--
			m.ObjectBytes -= uint64(len(key) + len(old))
		}
		if !o.Deleted {
			m.Objects++
			m.ObjectBytes += uint64(len(key) + len(o.Data))
		}
	}

	if m.Objects > MaxObjects || m.ObjectBytes > MaxObjectBytes {
		return errs.New(errs.FailedPrecond, "the migration would track %d objects of %d bytes, and the limits are %d and %d; "+
			"delete unused users, queues, streams or services in the source", m.Objects, m.ObjectBytes, MaxObjects, MaxObjectBytes)
	}
	return nil
}

func writeObjects(tx *state.Tx, system string, changes []Object) {
	for _, o := range changes {
		if o.Deleted {
			tx.Delete(Objects, o.key(system))
		} else {
			tx.Put(Objects, o.key(system), append([]byte{}, o.Data...))
		}
	}
}

func deleteObjects(tx *state.Tx, system string) {
	var keys [][]byte
	ScanObjects(tx, system, nil, func(o Object, _ []byte) bool {
		keys = append(keys, o.key(system))
		return true
	})

	for _, key := range keys {
		tx.DeleteFound(Objects, key)
	}
}
