package table

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"nekoq/services/state"
)

// dumpBatchBytes limits the size of the records that Dump holds in memory at a time.
const dumpBatchBytes = 32 << 20

// Dump calls fn with every readable version in write order, until fn returns an error: first the records
// that were current at the compact revision, then all later changes, with tombstones for deletes. It
// omits system keys. The arguments of fn are valid only during the call. Compaction discards
// sub-revisions, so records up to the compact revision are renumbered in key order.
func Dump(r state.Reader, m Meta, fn func(rev uint64, sub uint32, key []byte, rec *Record) error) error {
	return dump(r, m, dumpBatchBytes, fn)
}

func dump(r state.Reader, m Meta, batchBytes int, fn func(rev uint64, sub uint32, key []byte, rec *Record) error) error {
	if m.Compact > 0 {
		if err := dumpBase(r, m, batchBytes, fn); err != nil {
			return err
		}
	}
	var fnErr error
	err := ReadChanges(r, m.Compact+1, m.Revision, func(l *LogRow) bool {
		return !bytes.HasPrefix(l.Key, systemPrefix)
	}, func(l *LogRow, rec *Record) bool {
		if rec != nil {
			fnErr = fn(l.Revision, l.Sub, l.Key, rec)
		}
		return fnErr == nil
	})
	return cmp.Or(fnErr, err)
}

// baseRecord is a record that was current at the compact revision.
type baseRecord struct {
	key []byte
	rec Record
}

// recordSize is the mod revision and size of a baseRecord.
type recordSize struct {
	mod  uint64
	size int
}

// dumpBase calls fn with the base records, sorted by mod revision. To bound memory, it first collects
// only their revisions and sizes, and then scans again for each batch.
func dumpBase(r state.Reader, m Meta, batchBytes int, fn func(rev uint64, sub uint32, key []byte, rec *Record) error) error {
	var sizes []recordSize
	err := forEachBaseRecord(r, m, 0, math.MaxUint64, func(key []byte, rec *Record) {
		sizes = append(sizes, recordSize{rec.ModRevision, len(key) + len(rec.Actor) + len(rec.Value)})
	})
	if err != nil {
		return err
	}

	slices.SortFunc(sizes, func(a, b recordSize) int { return cmp.Compare(a.mod, b.mod) })
	var batch []baseRecord
	for i := 0; i < len(sizes); {

		// Fill a batch without splitting a revision.
		from := i
		size := 0
		for ; i < len(sizes) && (size < batchBytes || sizes[i].mod == sizes[i-1].mod); i++ {
			size += sizes[i].size
		}

		batch = batch[:0]
		err := forEachBaseRecord(r, m, sizes[from].mod, sizes[i-1].mod, func(key []byte, rec *Record) {
			clone := *rec
			clone.Actor = bytes.Clone(rec.Actor)
			clone.Value = bytes.Clone(rec.Value)
			batch = append(batch, baseRecord{bytes.Clone(key), clone})
		})
		if err != nil {
			return err
		}

		slices.SortStableFunc(batch, func(a, b baseRecord) int { return cmp.Compare(a.rec.ModRevision, b.rec.ModRevision) })
		last := uint64(0)
		sub := uint32(0)

		for j := range batch {
			p := &batch[j]
			sub++
			if p.rec.ModRevision != last {
				last = p.rec.ModRevision
				sub = 0
			}
			if err := fn(last, sub, p.key, &p.rec); err != nil {
				return err
			}
		}
	}
	return nil
}

// forEachBaseRecord calls fn, in key order, with the base records whose mod revision is in [lo, hi].
func forEachBaseRecord(r state.Reader, m Meta, lo, hi uint64, fn func(key []byte, rec *Record)) error {
	return forEachVisible(nil, nil, func(start, end []byte) error {
		return Range(r, m, start, end, m.Compact, func(key []byte, rec *Record) bool {
			if lo <= rec.ModRevision && rec.ModRevision <= hi {
				fn(key, rec)
			}
			return true
		})
	})
}
