package state

import (
	"bytes"

	bolt "go.etcd.io/bbolt"
)

// Lookup reads individual rows of one table, including the command's own writes. Each search starts where
// the previous one ended, so for ascending keys it costs a third of Tx.Get. It must be closed before the
// applier returns.
type Lookup struct {
	tx       *Tx
	slot     int
	flushing treeCursor

	cursor     *bolt.Cursor
	key, value []byte // the raw row at the cursor; nil at the end of the table
}

// Lookup returns a Lookup for table t.
func (tx *Tx) Lookup(t TableID) *Lookup { return &Lookup{tx: tx, slot: tx.m.reg.slot(t)} }

// Get returns the value of key, like Tx.Get.
func (l *Lookup) Get(key []byte) ([]byte, bool) {
	value, found := l.tx.active.get(l.slot, key)
	if t := l.tx.base.flushing[l.slot]; !found && t != nil {
		value, found = l.flushing.get(t, key)
	}
	if found {
		return value, value != nil
	}

	b := l.tx.base.base
	if !l.moveTo(b, key) {
		return nil, false
	}
	return b.rowValue(l.slot, l.key, l.value, false /* skipLargeChecksum */), true
}

// moveTo moves the cursor to the first row at or after key, and reports whether key exists in the file.
func (l *Lookup) moveTo(b *base, key []byte) bool {
	if l.cursor == nil {
		l.cursor = b.cursor(l.slot)
	}

	// The row is often one of the next few.
	for steps := 0; l.key != nil && steps <= maxLinearSteps; steps++ {
		switch c := bytes.Compare(l.key, key); {
		case c == 0:
			return true
		case c > 0 && steps > 0:
			return false // the cursor stepped over the key's position
		case c > 0:
			steps = maxLinearSteps // the key is before the cursor; fall back to Seek
		default:
			l.key, l.value = l.cursor.Next()
		}
	}

	l.key, l.value = l.cursor.Seek(key)
	return bytes.Equal(l.key, key)
}

// Close returns the cursor to its pool.
func (l *Lookup) Close() {
	if l.cursor != nil {
		l.tx.base.base.cursors[l.slot].Put(l.cursor)
	}
}
