package state

import (
	"strconv"

	"github.com/zeebo/xxh3"

	"nekoq/services/errs"
	"nekoq/services/watch"
)

// Tx is one command's transaction over the newest state. It is valid until the
// applier returns and used by the applier's goroutine only.
type Tx struct {
	m            *Machine
	base         stack // the lower layers; base.active is unused, since the field below is newer
	active       *overlay
	wrote        bool
	stepsWrote   bool // a finished step of this command wrote, and has already advanced the revision
	events       []watch.Event
	notes        []Note // audit notes of the current command
	dirtyIndexes []bool // by index: changed since its last Freeze
	meter        meter

	usedIndexes uint64 // a bit for each index that this command may have changed
}

// Get returns the value of key, this command's own writes included.
func (tx *Tx) Get(t TableID, key []byte) ([]byte, bool) {
	return tx.get(tx.m.reg.slot(t), key)
}

func (tx *Tx) get(slot int, key []byte) ([]byte, bool) {
	if value, found := tx.active.get(slot, key); found {
		return value, value != nil
	}
	return tx.base.getOlder(slot, key)
}

// Scan calls fn for start <= key < end in key order until it returns false. fn may write; the scan still
// sees the rows as they were when it began.
func (tx *Tx) Scan(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	tx.scan(t, start, end, false /* reverse */, fn)
}

// ScanReverse is Scan from the greatest key down.
func (tx *Tx) ScanReverse(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	tx.scan(t, start, end, true /* reverse */, fn)
}

// Cursor returns an iterator over start <= key < end. It must be closed before the applier returns.
func (tx *Tx) Cursor(t TableID, start, end []byte) *Cursor {
	return newCursor(tx.layers(t), start, end)
}

func (tx *Tx) scan(t TableID, start, end []byte, reverse bool, fn func(k, v []byte) bool) {
	var m merge
	m.open(tx.layers(t), start, end, reverse)
	m.scan(fn)
}

func (tx *Tx) layers(t TableID) tableLayers {
	slot := tx.m.reg.slot(t)
	active := tx.active.trees[slot]
	if active != nil {
		active = active.snapshot() // so that the command's writes do not move the nodes under the iterator
	}
	return tableLayers{active: active, flushing: tx.base.flushing[slot], base: tx.base.base, slot: slot}
}

// Revision returns the store revision after the last finished command.
func (tx *Tx) Revision() uint64 { return tx.m.meta.revision }

// Time returns the command's time in Unix nanoseconds. Only ClockBack decreases it.
func (tx *Tx) Time() int64 { return tx.m.meta.time }

// ClusterVersion returns the replicated cluster version.
func (tx *Tx) ClusterVersion() uint32 { return tx.m.version }

// Next returns the store revision that this command gets if it changes something.
func (tx *Tx) Next() uint64 { return tx.m.meta.revision + 1 }

// RaiseRevision skips store revisions, if necessary, so that this command's exceeds floor. It counts as a
// change, and must be the command's first.
func (tx *Tx) RaiseRevision(floor uint64) {
	tx.m.meta.revision, tx.wrote = max(tx.m.meta.revision, floor), true
}

// Index returns the named in-memory index, up to date with this command's writes.
func (tx *Tx) Index(name string) Index {
	i := tx.m.reg.index(name)
	tx.usedIndexes |= 1 << i
	return tx.m.index(i)
}

// PeekIndex implements IndexReader.
func (tx *Tx) PeekIndex(name string) any {
	if i := tx.m.reg.findIndex(name); i >= 0 {
		return tx.m.index(i)
	}
	return nil
}

// Size limits of a row, so that bbolt can store it.
const (
	maxKeyBytes   = 32768
	maxValueBytes = 1 << 30
)

// Put writes a row. It retains key and value, so the caller must not modify them afterwards. Slices of
// cmd.Payload and slices returned by Get or Scan are safe to pass.
//
// A key must have 1 to 32,768 bytes, and a value at most 1 GiB. Otherwise Put does not return, and the
// command is undone and rejected.
func (tx *Tx) Put(t TableID, key, value []byte) {
	if len(key) == 0 || len(key) > maxKeyBytes || len(value) > maxValueBytes {
		panic(invalidRow{rejectRow(tx.m.reg.tables[tx.m.reg.slot(t)].name, len(key), len(value))})
	}
	if value == nil {
		value = []byte{}
	}
	tx.write(t, tx.m.reg.slot(t), key, value)
}

// rejectRow returns the error for a row whose key or value has an invalid size.
func rejectRow(table string, keyBytes, valueBytes int) *errs.Error {
	if keyBytes == 0 {
		return errs.New(errs.InvalidArgument, "the request needs a record in %s with an empty name; nothing was changed", table)
	}

	part, size, limit, help := "name", keyBytes, maxKeyBytes, "use shorter names, keys or headers"
	if keyBytes <= maxKeyBytes {
		part, size, limit, help = "content", valueBytes, maxValueBytes, "store less in it"
	}
	return errs.New(errs.TooLarge, "the request needs a record in %s whose %s has %d bytes, and the limit is %d: %s; nothing was changed",
		table, part, size, limit, help).
		With(errs.Detail{Field: table, Value: strconv.Itoa(size), Limit: strconv.Itoa(limit), Help: help})
}

// Delete removes a row, and retains key. Deleting a missing row is not a change.
func (tx *Tx) Delete(t TableID, key []byte) {
	slot := tx.m.reg.slot(t)
	if _, ok := tx.get(slot, key); ok {
		tx.write(t, slot, key, nil)
	}
}

// DeleteFound is Delete without the existence check. The command must have read the row and not deleted
// it since. It retains key.
func (tx *Tx) DeleteFound(t TableID, key []byte) { tx.write(t, tx.m.reg.slot(t), key, nil) }

// write puts a row, or a tombstone if value is nil, and updates the budget, the chain hash and the table's indexes.
func (tx *Tx) write(t TableID, slot int, key, value []byte) {
	tx.wrote = true

	key, value = tx.base.base.h.copyIfMapped(key), tx.base.base.h.copyIfMapped(value)
	tx.active.put(slot, key, value)
	tx.Spend(len(key) + len(value) + rowCost)
	tx.m.dirtyTables[slot] = true
	tx.m.hashChange(t, key, value)

	for _, i := range tx.m.reg.tables[slot].indexes {
		if x, ok := tx.m.indexes[i].(RowIndex); ok {
			x.ChangeRow(tx, t, key, value)
		} else if tx.m.indexes[i] != nil {
			tx.m.indexes[i].Change(t, key, value)
		}
		tx.dirtyIndexes[i] = true
		tx.usedIndexes |= 1 << i
	}
}

// Emit queues an event with this command's revision, to be published once the entry is visible. Emitting
// counts as a change. key and data are retained and must not be modified; data must not contain slices
// from Get or Scan.
func (tx *Tx) Emit(topic watch.Topic, key []byte, data any) {
	tx.wrote = true
	tx.events = append(tx.events, watch.Event{
		Topic: topic, Revision: tx.Next(), Key: tx.base.base.h.copyIfMapped(key), Data: data,
	})
}

// hashChange mixes one change into the chain hash. It uses only the table, the row and the command's
// revision, so the hash does not depend on how commands are grouped into entries.
func (m *Machine) hashChange(t TableID, key, value []byte) {
	h := xxh3.HashSeed(key, m.meta.chain+uint64(t))
	if value == nil {
		h = ^h
	} else {
		h = xxh3.HashSeed(value, h)
	}
	m.meta.chain = h ^ (m.meta.revision+1)*goldenRatio64
}

// goldenRatio64 is 2^64 divided by the golden ratio. Multiplying by it scatters consecutive numbers
// (Fibonacci hashing).
const goldenRatio64 = 0x9e3779b97f4a7c15
