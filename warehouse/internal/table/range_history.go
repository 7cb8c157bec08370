package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"nekoq/services/state"
)

// version locates the record that a key had at some revision: either its row of TableKV or a position in TableLog.
type version struct {
	mod uint64 // mod revision; 0 if the key did not exist
	row []byte // for a superseded record, nil until readFromLog loads it
	pos logPos
}

// record decodes the row. It returns nil if the key did not exist.
func (v *version) record() (*Record, error) {
	if v.mod == 0 {
		return nil, nil
	}
	rec, err := DecodeRecord(v.row)
	return &rec, err
}

// maxScanRows is the number of one key's checkpoints that brackets scans before it seeks instead. Seeking
// costs as much as 20 to 40 cursor steps.
const maxScanRows = 32

// maxSkipRows is the maximum of histCursor.skipLimit.
const maxSkipRows = 8

// histCursor iterates over the checkpoints in TableHist key by key, alongside a scan of TableKV. The
// package comment describes both tables.
type histCursor struct {
	r      state.Reader
	cursor *state.Cursor
	rowKey []byte // key of the current row; nil at the end
	value  []byte // value of the current row
	err    error

	// skipLimit is the number of checkpoints newer than the requested revisions that brackets steps over
	// before it seeks to the next key. It halves after a key that needed a seek, and doubles after any
	// other.
	skipLimit int

	prefix []byte // the escaped key and terminator, which start its rows; nil at the end
	key    []byte // the unescaped key
	unread bool   // the visited key has checkpoints that brackets has not consumed

	prefixEnd []byte // reused buffer for the upper bound of the key's rows
}

// walkKeys calls fn, in order, with each key of [start, end) that is in TableKV or TableHist, until fn
// returns false. row is the key's row of TableKV, or nil. If h.unread is set, fn may call h.brackets
// once. Keys are valid as long as any slice read from r.
func walkKeys(r state.Reader, start, end []byte, fn func(h *histCursor, key, row []byte) bool) error {
	h := histCursor{r: r, skipLimit: maxSkipRows, cursor: r.Cursor(TableHist, histStart(start), histEnd(end))}
	defer h.cursor.Close()
	h.next()
	h.loadKey()

	more := true
	visit := func(key, row []byte, hasCheckpoints bool) {
		h.unread = hasCheckpoints
		more = fn(&h, key, row)
		if !hasCheckpoints {
			return
		}
		if h.unread {
			h.brackets(0, 0)
		}
		h.loadKey()
	}

	// Merge in the deleted keys, which are only in TableHist.
	r.Scan(TableKV, start, end, func(k, v []byte) bool {
		for more && h.prefix != nil && bytes.Compare(h.key, k) < 0 {
			visit(h.key, nil, true /* hasCheckpoints */)
		}
		if more && h.err == nil {
			visit(k, v, h.prefix != nil && bytes.Equal(h.key, k))
		}
		return more && h.err == nil
	})

	for more && h.prefix != nil {
		visit(h.key, nil, true /* hasCheckpoints */)
	}
	return h.err
}

func (h *histCursor) next() {
	var ok bool
	if h.rowKey, h.value, ok = h.cursor.Next(); !ok {
		h.rowKey = nil
	}
}

// loadKey sets h.prefix and h.key from the current row.
func (h *histCursor) loadKey() {
	h.prefix = nil
	h.key = nil
	if h.rowKey == nil || h.err != nil {
		return
	}
	n := len(h.rowKey) - 8
	if n >= 2 && bytes.IndexByte(h.rowKey[:n], 0) == n-2 && h.rowKey[n-1] == 1 {
		h.prefix = h.rowKey[:n]
		h.key = h.rowKey[:n-2] // nothing is escaped
		return
	}
	if h.key, _, h.err = splitHistKey(nil, h.rowKey); h.err == nil {
		h.prefix = h.rowKey[:n]
	}
}

// onKey reports whether the current row belongs to h.key.
func (h *histCursor) onKey() bool {
	return len(h.rowKey) == len(h.prefix)+8 && bytes.HasPrefix(h.rowKey, h.prefix)
}

// bracket holds a key's two checkpoints around a revision: the last at or before it, and the first after
// it. row is the key in TableHist, or nil if there is no such checkpoint.
type bracket struct{ below, above struct{ row, value []byte } }

func (b *bracket) add(h *histCursor, mod, rev uint64) {
	if mod <= rev {
		b.below.row = h.rowKey
		b.below.value = h.value
	} else if b.above.row == nil {
		b.above.row = h.rowKey
		b.above.value = h.value
	}
}

// brackets advances past the current key's checkpoints, and returns the checkpoints around the revisions
// lo and hi. A revision is 0 if its result is not needed; otherwise lo <= hi.
func (h *histCursor) brackets(lo, hi uint64) (then, now bracket) {
	h.unread = false
	rows := 0
	newer := 0
	for ; h.onKey(); h.next() {
		mod := binary.BigEndian.Uint64(h.rowKey[len(h.prefix):])
		then.add(h, mod, lo)
		now.add(h, mod, hi)
		rows++
		if mod > max(lo, hi) {
			newer++
		}

		if rows < maxScanRows && newer < h.skipLimit {
			continue
		}

		// The key has many checkpoints, so seeking is cheaper than scanning.
		h.prefixEnd = append(h.prefixEnd[:0], h.prefix...)
		h.prefixEnd[len(h.prefixEnd)-1]++ // the terminator 0x00 0x01 becomes 0x00 0x02, below any 0x00 0xff
		if mod <= lo {
			h.seekBracket(&then, lo)
		}
		if mod <= hi {
			h.seekBracket(&now, hi)
		}
		h.cursor.Seek(h.prefixEnd)
		h.next()
		h.skipLimit = max(h.skipLimit/2, 1)
		return then, now
	}

	h.skipLimit = min(2*h.skipLimit, maxSkipRows)
	return then, now
}

// seekBracket looks up the checkpoints around rev, which must not precede the current row.
func (h *histCursor) seekBracket(b *bracket, rev uint64) {
	next := binary.BigEndian.AppendUint64(bytes.Clone(h.prefix), rev+1)
	h.r.ScanReverse(TableHist, h.rowKey, next, func(k, v []byte) bool {
		b.below.row = k
		b.below.value = v
		return false
	})
	h.r.Scan(TableHist, next, h.prefixEnd, func(k, v []byte) bool {
		b.above.row = k
		b.above.value = v
		return false
	})
}

// versionAt returns the key's version at rev. It is used when the key's row of TableKV does not lead there.
func (b *bracket) versionAt(rev uint64) (version, error) {
	if b.above.row != nil {
		above, err := decodeCheckpoint(b.above.row, b.above.value)
		if err != nil {
			return version{}, err
		}
		chain := above.chain()
		if v, ok := chain.seek(rev); ok || chain.err != nil {
			return v, chain.err
		}
	}

	if b.below.row == nil {
		return version{}, nil
	}

	below, err := decodeCheckpoint(b.below.row, b.below.value)
	if err != nil || below.pos.revision <= rev { // the key was already deleted at rev
		return version{}, err
	}
	return version{mod: below.mod, pos: below.pos}, nil
}

// existedAt reports whether the key existed at rev. It is used when the key is now deleted or was created after rev.
func (b *bracket) existedAt(rev uint64) (bool, error) {
	if b.above.row != nil {
		if above, err := decodeCheckpoint(b.above.row, b.above.value); err != nil || above.create <= rev {
			return true, err
		}
	}
	if b.below.row == nil {
		return false, nil
	}
	below, err := decodeCheckpoint(b.below.row, b.below.value)
	return below.pos.revision > rev, err
}

// walkVersions calls fn, in order, with each key of [start, end) that existed at revision lo or hi, until
// fn returns false. then and now are its versions at lo and hi, where lo <= hi. It makes a single pass
// over TableKV and TableHist.
func walkVersions(r state.Reader, start, end []byte, lo, hi uint64, fn func(key []byte, then, now version) bool) error {
	return walkKeys(r, start, end, func(h *histCursor, key, row []byte) bool {
		var then, now version

		// The revisions still to resolve; 0 once resolved.
		from := lo
		to := hi

		if row != nil {
			var err error
			if then, now, err = versionsFromRow(row, lo, hi); err != nil {
				h.err = err
				return false
			}
			if then.mod != 0 {
				from = 0
			}
			if now.mod != 0 {
				to = 0
			}
		}

		// Resolve the remaining revisions from the checkpoints.
		if h.unread && (from != 0 || to != 0) {
			before, after := h.brackets(from, to)
			if from != 0 && h.err == nil {
				then, h.err = before.versionAt(from)
			}
			if to != 0 && h.err == nil {
				now, h.err = after.versionAt(to)
			}
		}

		return h.err == nil && ((then.mod == 0 && now.mod == 0) || fn(key, then, now))
	})
}

// versionsFromRow returns a key's versions at lo and hi, where lo <= hi, from its row of TableKV. A
// version is zero if the row's chain does not reach it.
func versionsFromRow(row []byte, lo, hi uint64) (then, now version, err error) {
	mod, _, links, err := decodeRevisions(row)
	if err != nil {
		return then, now, err
	}

	latest := version{mod: mod, row: row}
	if mod <= lo {
		return latest, latest, nil
	}

	chain := versionChain{mod: mod, links: links}
	now = latest
	if mod > hi {
		now, _ = chain.seek(hi)
	}
	then = now
	if chain.mod > lo {
		then, _ = chain.seek(lo)
	}

	return then, now, chain.err
}

// Superseded records are read in batches sorted by log position, because keys written at about the same
// time share pages. Batches start small and double, because a limit may end the range early.
const (
	initialBatch = 32 // keys
	maxBatch     = 4096
)

// versionPair holds a key's versions at two revisions.
type versionPair struct {
	key       []byte
	then, now version
}

// pairBatch buffers version pairs, loads their rows together, and passes them to fn.
type pairBatch struct {
	r     state.Reader
	fn    func(k *versionPair) (more bool, err error)
	keys  []versionPair
	limit int
	reads []logRead
	more  bool
	err   error
}

// forEachPair is like walkVersions, but also loads the rows. It stops when fn returns false or an error.
// If lo equals hi, only k.then is set. Otherwise it skips keys that have the same version at both
// revisions.
func forEachPair(r state.Reader, start, end []byte, lo, hi uint64, fn func(k *versionPair) (more bool, err error)) error {
	b := pairBatch{r: r, fn: fn, limit: initialBatch, more: true}

	err := walkVersions(r, start, end, lo, hi, func(key []byte, then, now version) bool {
		if lo == hi {
			now = version{}
		} else if then.mod == now.mod {
			return true
		}

		if b.keys = append(b.keys, versionPair{key, then, now}); len(b.keys) == b.limit {
			b.flush()
			b.limit = min(2*b.limit, maxBatch)
		}
		return b.more && b.err == nil
	})

	if err == nil && b.more && b.err == nil {
		b.flush()
	}
	return cmp.Or(err, b.err)
}

func (b *pairBatch) flush() {
	b.reads = b.reads[:0]
	for i := range b.keys {
		for _, v := range [...]*version{&b.keys[i].then, &b.keys[i].now} {
			if v.mod != 0 && v.row == nil {
				b.reads = append(b.reads, logRead{b.keys[i].key, v})
			}
		}
	}
	b.err = readFromLog(b.r, b.reads)
	for i := 0; i < len(b.keys) && b.more && b.err == nil; i++ {
		b.more, b.err = b.fn(&b.keys[i])
	}
	b.keys = b.keys[:0]
}

// logRead is a version whose row must be read from TableLog.
type logRead struct {
	key []byte
	v   *version
}

// readFromLog loads the rows of the given versions in log order.
func readFromLog(r state.Reader, reads []logRead) error {
	if len(reads) == 0 {
		return nil
	}

	compare := func(a, b logRead) int {
		return cmp.Or(cmp.Compare(a.v.pos.revision, b.v.pos.revision), cmp.Compare(a.v.pos.sub, b.v.pos.sub))
	}
	if !slices.IsSortedFunc(reads, compare) {
		slices.SortFunc(reads, compare)
	}

	f := forwardCursor{r: r, table: TableLog}
	defer f.close()
	var key []byte
	for _, read := range reads {
		key = appendLogKey(key[:0], read.v.pos.revision, read.v.pos.sub)
		row, ok := f.find(key)
		if !ok {
			return ErrRecord
		}

		l, err := decodeLog(key, row)
		if err != nil {
			return err
		}
		if len(l.old) == 0 || !l.supersedes(read.key, read.v.mod) {
			return ErrRecord
		}
		read.v.row = l.old
	}
	return nil
}

// rangeAt implements Range for a past revision.
func rangeAt(r state.Reader, start, end []byte, rev uint64, fn Visit) error {
	var rec Record // reused, because fn does not retain it
	return forEachPair(r, start, end, rev, rev, func(k *versionPair) (more bool, err error) {
		rec, err = DecodeRecord(k.then.row)
		return err == nil && fn(k.key, &rec), err
	})
}

// countAt counts the keys that rangeAt would visit, without reading superseded records.
func countAt(r state.Reader, start, end []byte, rev uint64) (n uint64, err error) {
	err = walkKeys(r, start, end, func(h *histCursor, _, row []byte) bool {
		existed := false
		if row != nil {
			var create uint64
			if _, create, _, h.err = decodeRevisions(row); h.err != nil {
				return false
			}
			existed = create <= rev
		}

		if !existed && h.unread {
			b, _ := h.brackets(rev, 0)
			existed, h.err = b.existedAt(rev)
		}

		if existed {
			n++
		}
		return h.err == nil
	})
	return n, err
}
