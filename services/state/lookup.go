package state

import (
	"bytes"

	"github.com/tidwall/btree"
	bolt "go.etcd.io/bbolt"
)

// Lookup reads single rows of one table, as a command sees them at the moment. When
// the keys come in order it costs a third of Tx.Get: each search begins where the last
// one ended. It must be closed before the applier returns.
type Lookup struct {
	tx    *Tx
	slot  int
	hints [2]btree.PathHint // of the active and the flushing overlay

	cursor     *bolt.Cursor
	key, value []byte // where the cursor stands, as the file has it; nil at the end
}

// Lookup gives a Lookup.
func (tx *Tx) Lookup(t TableID) *Lookup { return &Lookup{tx: tx, slot: tx.m.reg.slot(t)} }

// Get is Tx.Get.
func (l *Lookup) Get(key []byte) ([]byte, bool) {
	for i, t := range [2]*tree{l.tx.active.tree(l.slot), l.tx.base.flushing[l.slot]} {
		if t == nil {
			continue
		}
		if r, ok := asBTree(t).GetHint(row{key: key}, &l.hints[i]); ok {
			return r.value, r.value != nil
		}
	}

	b := l.tx.base.base
	if !l.moveTo(b, key) {
		return nil, false
	}
	return b.rowValue(l.slot, l.key, l.value, false), true
}

// moveTo moves the cursor to the row, or to the first one after it, and tells whether it
// is there.
func (l *Lookup) moveTo(b *base, key []byte) bool {
	if l.cursor == nil {
		l.cursor = b.cursor(l.slot)
	}

	// The row is often one of the next few.
	for steps := 0; l.key != nil && steps <= nearRows; steps++ {
		switch c := bytes.Compare(l.key, key); {
		case c == 0:
			return true
		case c > 0 && steps > 0:
			return false // the row before is less
		case c > 0:
			steps = nearRows // it may be behind
		default:
			l.key, l.value = l.cursor.Next()
		}
	}

	l.key, l.value = l.cursor.Seek(key)
	return bytes.Equal(l.key, key)
}

// Close gives back what the Lookup took.
func (l *Lookup) Close() {
	if l.cursor != nil {
		l.tx.base.base.cursors[l.slot].Put(l.cursor)
	}
}
