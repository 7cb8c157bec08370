package state

import (
	"bytes"

	bolt "go.etcd.io/bbolt"
)

// stack is a consistent state made of three layers. From newest to oldest they are the active overlay,
// the flushing overlay and the file.
type stack struct {
	active, flushing layer
	base             *base
}

func (s *stack) get(slot int, key []byte) ([]byte, bool) {
	if t := s.active[slot]; t != nil {
		if value, found := t.get(key); found {
			return value, value != nil
		}
	}
	return s.getOlder(slot, key)
}

// getOlder is get without the active overlay.
func (s *stack) getOlder(slot int, key []byte) ([]byte, bool) {
	if t := s.flushing[slot]; t != nil {
		if value, found := t.get(key); found {
			return value, value != nil
		}
	}
	return s.base.getRow(slot, key)
}

// source is one sorted input of a merge: an iterator over an overlay's tree or, if cursor is set, over a
// bbolt bucket.
type source struct {
	tree   *tree
	iter   treeCursor
	cursor *bolt.Cursor
	row    row
	valid  bool
}

func (s *source) seekTree(t *tree, start, end []byte, reverse bool) {
	s.tree = t
	switch {
	case !reverse:
		s.iter.find(t, start)
	case end != nil:
		s.iter.find(t, end)
	default:
		s.iter.seekEnd(t)
	}
	s.advance(reverse)
}

func (s *source) seekBucket(c *bolt.Cursor, start, end []byte, reverse bool) {
	s.cursor = c
	var k, v []byte
	switch {
	case !reverse && start == nil:
		k, v = s.cursor.First()
	case !reverse:
		k, v = s.cursor.Seek(start)
	case end != nil:
		if k, _ = s.cursor.Seek(end); k != nil {
			k, v = s.cursor.Prev()
		} else {
			k, v = s.cursor.Last()
		}
	default:
		k, v = s.cursor.Last()
	}

	s.row, s.valid = row{k, v}, k != nil
}

// maxLinearSteps is the number of rows to step over before falling back to a tree search, which costs
// about ten steps.
const maxLinearSteps = 3

// seekKey advances to the first row at or after key.
func (s *source) seekKey(key []byte) {
	for steps := 0; ; steps++ {
		if !s.valid || bytes.Compare(s.row.key, key) >= 0 {
			return
		}
		if steps == maxLinearSteps {
			break
		}
		s.advance(false /* reverse */)
	}

	if s.cursor != nil {
		s.row.key, s.row.value = s.cursor.Seek(key)
		s.valid = s.row.key != nil
		return
	}
	s.iter.find(s.tree, key)
	s.advance(false /* reverse */)
}

func (s *source) advance(reverse bool) {
	if s.cursor != nil {
		if reverse {
			s.row.key, s.row.value = s.cursor.Prev()
		} else {
			s.row.key, s.row.value = s.cursor.Next()
		}
		s.valid = s.row.key != nil
		return
	}

	if reverse {
		s.row, s.valid = s.iter.previous(s.tree)
	} else {
		s.row, s.valid = s.iter.next(s.tree)
	}
}

// merge is a merging iterator over the layers of one table, which are in src from newest to oldest. For
// equal keys the newest layer wins, and a tombstone hides the key.
type merge struct {
	src               [3]source
	n                 int
	start, end        []byte
	reverse           bool
	base              *base
	slot              int
	skipLargeChecksum bool // see ReadHeads
	cancel            *scanCancel
	rowsSinceCheck    uint32 // rows returned since the last check for cancellation
}

// cancelCheckRows is the number of rows between two checks for cancellation.
const cancelCheckRows = 256

// tableLayers is one table as a reader sees it, newest layer first.
type tableLayers struct {
	active, flushing *tree
	base             *base
	slot             int
	cancel           *scanCancel
}

// open positions m before the first row of a range. The caller must call close, which returns the bbolt
// cursor to its pool.
func (m *merge) open(table tableLayers, start, end []byte, reverse bool) {
	m.start, m.end, m.reverse, m.base, m.slot = start, end, reverse, table.base, table.slot
	m.cancel, m.rowsSinceCheck = table.cancel, cancelCheckRows-1 // check at the first row, in case of many short scans

	for _, t := range [2]*tree{table.active, table.flushing} {
		if t != nil && t.len > 0 {
			m.src[m.n].seekTree(t, start, end, reverse)
			m.n++
		}
	}
	m.src[m.n].seekBucket(m.base.cursor(m.slot), start, end, reverse)
	m.n++
}

func (m *merge) close() { m.base.cursors[m.slot].Put(m.src[m.n-1].cursor) }

// nextRow returns the next live row. ok is false at the end of the range, or if the scan was cancelled.
func (m *merge) nextRow() (r row, ok bool) {
	if m.cancel != nil {
		if m.rowsSinceCheck++; m.rowsSinceCheck == cancelCheckRows {
			m.rowsSinceCheck = 0
			if m.cancel.shouldStop() {
				return row{}, false
			}
		}
	}

	sources := m.src[:m.n]
	for {
		best := 0
		if len(sources) > 1 {
			best = pickFirst(sources, m.reverse)
		}
		if best < 0 || !sources[best].valid {
			return row{}, false
		}

		r = sources[best].row
		fromFile := sources[best].cursor != nil
		if (!m.reverse && m.end != nil && bytes.Compare(r.key, m.end) >= 0) ||
			(m.reverse && m.start != nil && bytes.Compare(r.key, m.start) < 0) {
			return row{}, false
		}

		// Skip the shadowed rows with the same key. best is the newest source that has the key, so only
		// later sources can have it too.
		sources[best].advance(m.reverse)
		for i := best + 1; i < len(sources); i++ {
			if sources[i].valid && bytes.Equal(sources[i].row.key, r.key) {
				sources[i].advance(m.reverse)
			}
		}

		if fromFile {
			r.value = m.base.rowValue(m.slot, r.key, r.value, m.skipLargeChecksum)
		}
		if r.value != nil {
			return r, true
		}
	}
}

// skipTo advances to the first row at or after key.
func (m *merge) skipTo(key []byte) {
	for i := range m.src[:m.n] {
		m.src[i].seekKey(key)
	}
}

// scan calls fn for the rows of m until it returns false, and closes m.
func (m *merge) scan(fn func(k, v []byte) bool) {
	for {
		r, ok := m.nextRow()
		if !ok || !fn(r.key, r.value) {
			break
		}
	}
	m.close()
}

// Cursor iterates over a range of rows in key order. Unlike Scan, it lets the caller interleave several
// tables and skip rows. It is not safe for concurrent use, is valid as long as the slices of its Reader,
// and must be closed.
type Cursor struct{ m *merge }

func newCursor(table tableLayers, start, end []byte) *Cursor {
	both := new(struct { // one allocation
		cursor Cursor
		merge  merge
	})
	both.merge.open(table, start, end, false /* reverse */)
	both.cursor.m = &both.merge
	return &both.cursor
}

// Next returns the next row. ok is false at the end.
func (c *Cursor) Next() (key, value []byte, ok bool) {
	r, ok := c.m.nextRow()
	return r.key, r.value, ok
}

// Seek skips the rows before key. It never moves backwards.
func (c *Cursor) Seek(key []byte) { c.m.skipTo(key) }

// Close releases the cursor.
func (c *Cursor) Close() { c.m.close() }

// pickFirst returns the index of the source whose row is next in scan order, preferring the newest source
// for equal keys. It returns -1 if all sources are exhausted.
func pickFirst(sources []source, reverse bool) int {
	best := -1
	for i := range sources {
		if !sources[i].valid {
			continue
		}
		if best < 0 {
			best = i
			continue
		}

		c := bytes.Compare(sources[i].row.key, sources[best].row.key)
		if reverse {
			c = -c
		}
		if c < 0 {
			best = i
		}
	}
	return best
}
