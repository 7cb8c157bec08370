package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"nekoq/services/state"
)

// forwardCursor looks up rows of a table with a single cursor. Keys must be requested in ascending order.
type forwardCursor struct {
	r          state.Reader
	table      state.TableID
	cursor     *state.Cursor
	key, value []byte // the current row
	atEnd      bool
}

func (f *forwardCursor) find(key []byte) (value []byte, ok bool) {
	f.seek(key)
	return f.value, !f.atEnd && bytes.Equal(f.key, key)
}

// seek advances to the first row at or after key.
func (f *forwardCursor) seek(key []byte) {
	switch {
	case f.cursor == nil:
		f.cursor = f.r.Cursor(f.table, key, nil)
		f.next()
	case !f.atEnd && bytes.Compare(f.key, key) < 0:
		f.cursor.Seek(key)
		f.next()
	}
}

func (f *forwardCursor) next() {
	var ok bool
	f.key, f.value, ok = f.cursor.Next()
	f.atEnd = !ok
}

func (f *forwardCursor) close() {
	if f.cursor != nil {
		f.cursor.Close()
	}
}

// pendingChange is a change whose record has yet to be read.
type pendingChange struct {
	log     LogRow
	wanted  bool
	written version
}

// ReadChanges calls fn with the log rows of the revisions [from, to], in order, until fn returns false.
// If want accepts a row, rec is the record that the change wrote, which is a tombstone for a delete.
// Otherwise rec is nil. l and rec are valid only during the call, but their slices are valid as long as
// any slice read from r. Records are read ahead in batches, in storage order.
func ReadChanges(r state.Reader, from, to uint64, want func(l *LogRow) bool, fn func(l *LogRow, rec *Record) bool) error {
	c := r.Cursor(TableLog, logKey(from, 0), binary.BigEndian.AppendUint64(nil, to+1))
	defer c.Close()
	var changes []pendingChange
	var rec Record     // reused, because fn does not retain it
	histFirst := false // most puts of the last batch were superseded

	for batchSize := initialBatch; ; batchSize = min(2*batchSize, maxChangeBatch) {
		changes = changes[:0]
		for len(changes) < batchSize {
			k, v, ok := c.Next()
			if !ok {
				break
			}
			l, err := decodeLog(k, v)
			if err != nil {
				return err
			}
			changes = append(changes, pendingChange{log: l, wanted: want(&l)})
		}

		// Read the records in storage order, then call fn in log order.
		var err error
		if histFirst, err = readWritten(r, changes, histFirst); err != nil {
			return err
		}

		for i := range changes {
			ch := &changes[i]
			var recOrNil *Record
			if ch.wanted {
				if rec, err = DecodeRecord(ch.written.row); err != nil {
					return err
				}
				recOrNil = &rec
			}
			if !fn(&ch.log, recOrNil) {
				return nil
			}
		}

		if len(changes) < batchSize {
			return nil
		}
	}
}

// maxChangeBatch limits the read-ahead of ReadChanges. It is roughly one step of a watch on small values.
const maxChangeBatch = 1024

// readWritten loads the rows that the wanted changes wrote. A current row is in TableKV. A superseded row
// is in TableLog, and is located through TableKV or TableHist. histFirst selects which of the two to try
// first, and mostlySuperseded is that hint for the next batch.
func readWritten(r state.Reader, changes []pendingChange, histFirst bool) (mostlySuperseded bool, err error) {
	var puts []*pendingChange
	for i := range changes {
		ch := &changes[i]
		switch {
		case !ch.wanted:
		case ch.log.Kind == Delete:
			ch.written = version{mod: ch.log.Revision, row: ch.log.tombstone}
		default:
			puts = append(puts, ch)
		}
	}

	if len(puts) == 0 {
		return histFirst, nil
	}

	compare := func(a, b *pendingChange) int {
		return cmp.Or(bytes.Compare(a.log.Key, b.log.Key), cmp.Compare(a.log.Revision, b.log.Revision))
	}
	if !slices.IsSortedFunc(puts, compare) {
		slices.SortFunc(puts, compare)
	}

	f := versionFinder{kv: forwardCursor{r: r, table: TableKV}, hist: forwardCursor{r: r, table: TableHist}}
	defer f.kv.close()
	defer f.hist.close()

	var reads []logRead
	for _, ch := range puts {
		ch.written.mod = ch.log.Revision
		found := f.find(ch, histFirst) || f.find(ch, !histFirst)
		if f.err != nil || !found {
			return false, cmp.Or(f.err, ErrRecord)
		}
		if ch.written.row == nil {
			reads = append(reads, logRead{ch.log.Key, &ch.written})
		}
	}

	return len(reads) > len(puts)/2, readFromLog(r, reads)
}

// versionFinder locates the versions that changes wrote. The changes must be sorted by key and revision.
type versionFinder struct {
	kv, hist forwardCursor
	keyBuf   []byte
	err      error
}

// find stores the row that ch wrote, or its position in the log, in ch.written, and reports whether it
// succeeded. It starts from a checkpoint if inHist is set, and from the key's current row otherwise.
func (f *versionFinder) find(ch *pendingChange, inHist bool) bool {
	want := ch.written.mod
	if !inHist {
		row, ok := f.kv.find(ch.log.Key)
		if !ok || f.err != nil {
			return false
		}
		mod, _, links, err := decodeRevisions(row)
		if err == nil && mod == want {
			ch.written.row = row
			return true
		}
		return f.follow(versionChain{mod: mod, links: links, err: err}, ch)
	}

	// Seek the key's first checkpoint at or after the change.
	f.keyBuf = appendHistKey(f.keyBuf[:0], ch.log.Key, want)
	f.hist.seek(f.keyBuf)
	prefix := f.keyBuf[:len(f.keyBuf)-8]
	if f.hist.atEnd || f.err != nil || len(f.hist.key) != len(f.keyBuf) || !bytes.HasPrefix(f.hist.key, prefix) {
		return false
	}

	cp, err := decodeCheckpoint(f.hist.key, f.hist.value)
	if err == nil && cp.mod == want {
		ch.written.pos = cp.pos
		return true
	}

	chain := cp.chain()
	chain.err = err
	return f.follow(chain, ch)
}

// follow searches a version chain for the version that ch wrote.
func (f *versionFinder) follow(chain versionChain, ch *pendingChange) bool {
	v, ok := chain.seek(ch.written.mod)
	f.err = chain.err
	if !ok || v.mod != ch.written.mod {
		return false
	}
	ch.written.pos = v.pos
	return true
}

// ChangedSince calls fn once for each key that changed after storeRevision, newest first. ok is false if
// the list may be incomplete: the log does not reach back that far, the revision was lost in a restore,
// or more than maxRows log rows would have to be read.
func ChangedSince(r state.Reader, storeRevision uint64, maxRows int, fn func(key []byte, deleted bool)) (ok bool, err error) {
	meta, err := ReadMeta(r)
	if err != nil {
		return false, err
	}
	_, lost, err := findGap(r, func(g revisionGap) bool { return storeRevision > g.storeFrom && storeRevision < g.storeTo })
	if err != nil || lost {
		return false, err
	}

	seen := map[string]bool{}
	rows := 0
	reached := false
	r.ScanReverse(TableLog, nil, nil, func(k, v []byte) bool {
		var l LogRow
		if l, err = decodeLog(k, v); err != nil {
			return false
		}
		if rows++; rows > maxRows {
			return false
		}
		if seen[string(l.Key)] {
			return true
		}

		// This is the key's newest change, so it wrote either the tombstone or the current row.
		row := l.tombstone
		if l.Kind != Delete {
			row, _ = r.Get(TableKV, l.Key)
		}
		var rec Record
		if rec, err = DecodeRecord(row); err != nil {
			return false
		}
		if reached = rec.StoreRevision <= storeRevision; reached {
			return false
		}
		seen[string(l.Key)] = true
		fn(l.Key, l.Kind == Delete)
		return true
	})
	return err == nil && (reached || (meta.Compact == 0 && rows <= maxRows)), err
}
