package table

import (
	"encoding/binary"
	"math"

	"nekoq/services/state"
)

// ReadMeta returns the meta row. An empty store is at revision 1.
func ReadMeta(r state.Reader) (Meta, error) {
	row, ok := r.Get(TableMeta, metaKey)
	if !ok {
		return Meta{Revision: 1}, nil
	}
	return decodeMeta(row)
}

// Latest returns a key's current record.
func Latest(r state.Reader, key []byte) (rec Record, ok bool, err error) {
	row, ok := r.Get(TableKV, key)
	if !ok {
		return Record{}, false, nil
	}
	rec, err = DecodeRecord(row)
	return rec, err == nil, err
}

// CheckRevision returns an error if rev is compacted or in the future.
func (m Meta) CheckRevision(rev uint64) error {
	if rev > m.Revision {
		return FutureRevision(rev, m.Revision)
	}
	if rev < m.Compact {
		return CompactedError(rev, m.Compact)
	}
	return nil
}

// At returns the record that a key had at revision rev. If the key had been deleted, that is its
// tombstone, and ok is true. The caller must have validated rev.
func At(r state.Reader, key []byte, rev uint64) (rec Record, ok bool, err error) {
	rec, ok, err = Latest(r, key)
	if err != nil || (ok && rec.ModRevision <= rev) {
		return rec, ok, err
	}
	if ok {
		chain := rec.chain()
		if v, found := chain.seek(rev); found || chain.err != nil {
			return v.load(r, key, chain.err)
		}
	}
	return readFromCheckpoints(r, key, rev)
}

// readFromCheckpoints implements At using the checkpoints around rev. The version chain of the next
// checkpoint leads to the record, unless the key was deleted in between.
func readFromCheckpoints(r state.Reader, key []byte, rev uint64) (rec Record, ok bool, err error) {
	cp, ok, err := firstCheckpoint(r, key, rev+1)
	if err != nil {
		return Record{}, false, err
	}
	if ok {
		chain := cp.chain()
		if v, found := chain.seek(rev); found || chain.err != nil {
			return v.load(r, key, chain.err)
		}
	}

	// The previous checkpoint shows whether the key still existed at rev.
	if cp, ok, err = lastCheckpoint(r, key, rev+1); err != nil || !ok {
		return Record{}, false, err
	}
	if cp.pos.revision > rev {
		return cp.pos.readRecord(r, key, cp.mod)
	}

	l, ok, err := cp.pos.readLog(r, key, cp.mod)
	switch {
	case err != nil || !ok:
		return Record{}, false, err
	case l.Kind != Delete:
		return Record{}, false, ErrRecord
	}
	return l.Written(r)
}

// load reads the record that a version chain led to. If err, the chain's error, is not nil, load returns it instead.
func (v *version) load(r state.Reader, key []byte, err error) (Record, bool, error) {
	if err != nil {
		return Record{}, false, err
	}
	return v.pos.readRecord(r, key, v.mod)
}

// Version returns the record, current or superseded, that was written to key exactly at revision rev.
func Version(r state.Reader, key []byte, rev uint64) (rec Record, ok bool, err error) {
	rec, ok, err = At(r, key, rev)
	if ok && rec.ModRevision != rev {
		return Record{}, false, nil
	}
	return rec, ok, err
}

// Superseded returns the record that the change (rev, sub) superseded. ok is false if there was none or
// it was compacted.
func Superseded(r state.Reader, rev uint64, sub uint32) (rec Record, ok bool, err error) {
	k := logKey(rev, sub)
	v, found := r.Get(TableLog, k)
	if !found {
		return Record{}, false, nil
	}
	l, err := decodeLog(k, v)
	if err != nil {
		return Record{}, false, err
	}
	return l.Superseded()
}

// Visit receives a key and its record, which are valid only during the call. It returns false to stop the scan.
type Visit func(key []byte, rec *Record) bool

// Range calls fn, in order, with the keys in [start, end) as of revision rev. A nil end is unbounded. The
// caller must have validated rev, and m must have been read from r.
func Range(r state.Reader, m Meta, start, end []byte, rev uint64, fn Visit) error {
	if rev >= m.Revision {
		return rangeLatest(r, start, end, fn)
	}
	return rangeAt(r, start, end, rev, fn)
}

func rangeLatest(r state.Reader, start, end []byte, fn Visit) error {
	var err error
	var rec Record // reused, because fn does not retain it
	r.Scan(TableKV, start, end, func(k, v []byte) bool {
		if rec, err = DecodeRecord(v); err != nil {
			return false
		}
		return fn(k, &rec)
	})
	return err
}

// histStart and histEnd convert the bounds of a key range to bounds in TableHist, whose rows start with
// the escaped key and its terminator.
func histStart(key []byte) []byte {
	if len(key) == 0 {
		return nil
	}
	return appendEscaped(nil, key)
}

func histEnd(key []byte) []byte {
	if key == nil {
		return nil
	}
	return appendEscaped(nil, key)
}

// Changes calls fn with the log rows of the revisions [from, to], in order, until fn returns false.
func Changes(r state.Reader, from, to uint64, fn func(l LogRow) bool) error {
	var err error
	r.Scan(TableLog, logKey(from, 0), binary.BigEndian.AppendUint64(nil, to+1), func(k, v []byte) bool {
		var l LogRow
		if l, err = decodeLog(k, v); err != nil {
			return false
		}
		return fn(l)
	})
	return err
}

// History calls fn with the versions of a key that are older than the revision before, until fn returns
// false. They come newest first and include tombstones.
func History(r state.Reader, key []byte, before uint64, fn func(rec *Record) bool) error {
	h := historyWalker{r: r, key: key, before: before, fn: fn}
	rec, ok, err := Latest(r, key)
	switch {
	case err != nil:
		return err
	case ok && rec.ModRevision < before:
		if !fn(&rec) {
			return nil
		}
	default: // skip newer versions by starting at the next checkpoint
		cp, found, err := firstCheckpoint(r, key, before)
		if err != nil {
			return err
		}
		if found {
			ok = true
			rec = Record{ModRevision: cp.mod, CreateRevision: cp.create, links: cp.links}
		}
	}

	if ok {
		h.chain = rec.chain()
		h.create = rec.CreateRevision
		if more, err := h.visitChain(); !more || err != nil {
			return err
		}
	}

	// Continue from checkpoint to checkpoint, across deletions of the key.
	for {
		cp, ok, err := h.nextCheckpoint()
		if err != nil || !ok {
			return err
		}
		h.chain = cp.chain()
		h.create = cp.create
		if more, err := h.visitChain(); !more || err != nil {
			return err
		}
	}
}

// historyWalker visits the versions of a key from newest to oldest.
type historyWalker struct {
	r      state.Reader
	key    []byte
	before uint64
	fn     func(rec *Record) bool

	chain   versionChain
	create  uint64 // create revision of the chain's records; 0 before the first chain
	lastPos logPos // position of the last record that the chain reached
}

// visit passes the record at pos to h.fn. It ends the walk at a compacted record, because all older
// records are compacted too.
func (h *historyWalker) visit(pos logPos, mod uint64) (more bool, err error) {
	rec, ok, err := pos.readRecord(h.r, h.key, mod)
	return err == nil && ok && h.fn(&rec), err
}

// visitChain visits the versions on the current chain.
func (h *historyWalker) visitChain() (more bool, err error) {
	for {
		pos, ok := h.chain.prev()
		if !ok {
			return h.chain.err == nil, h.chain.err
		}
		h.lastPos = pos
		if h.chain.mod >= h.before {
			continue
		}
		if more, err = h.visit(pos, h.chain.mod); !more || err != nil {
			return false, err
		}
	}
}

// nextCheckpoint returns the checkpoint at which the walk continues. Usually it belongs to the record
// where the chain ended. If that record created the key, or there was no chain, it belongs to the last
// record before an earlier deletion, and nextCheckpoint first visits the tombstone and that record.
func (h *historyWalker) nextCheckpoint() (cp checkpoint, ok bool, err error) {
	if h.create != 0 && h.chain.mod != h.create {
		cp, ok, err = lastCheckpoint(h.r, h.key, h.chain.mod+1)
		if ok = ok && cp.mod == h.chain.mod; !ok && err == nil {
			err = h.lastPos.checkCompacted(h.r)
		}
		return cp, ok, err
	}

	end := h.before
	if h.create != 0 {
		end = min(end, h.create)
	}
	if cp, ok, err = lastCheckpoint(h.r, h.key, end); err != nil || !ok {
		return cp, false, err
	}

	l, ok, err := cp.pos.readLog(h.r, h.key, cp.mod)
	switch {
	case err != nil || !ok:
		return cp, false, err
	case l.Kind != Delete:
		return cp, false, ErrRecord
	}

	if l.Revision < h.before {
		rec, _, err := l.Written(h.r)
		if err != nil || !h.fn(&rec) {
			return cp, false, err
		}
	}

	ok, err = h.visit(cp.pos, cp.mod)
	return cp, ok, err
}

// TimeOf returns the time of revision rev in Unix nanoseconds. The revision must not be compacted.
func TimeOf(r state.Reader, rev uint64) (at int64, err error) {
	// A revision that a restore or an import skipped has no changes. It takes the time of the next one
	// that has, or lies in the future.
	at = math.MaxInt64
	found := true
	err = Changes(r, rev, math.MaxInt64, func(l LogRow) bool {
		rec, ok, e := l.Written(r)
		at = rec.Modified
		found = e == nil && ok
		return false
	})
	if err == nil && !found {
		err = ErrRecord
	}
	return at, err
}
