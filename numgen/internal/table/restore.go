package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"math/bits"
	"time"

	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A restored state does not know which numbers and timestamps were issued after the backup. To avoid
// duplicates, counters jump far ahead, and workers start after the timestamps that the lost state may
// have granted.

const (
	// restoreTimeMargin is how far ahead of the clock ID timestamps may have been before the restore. It
	// is less than the clock drift that workers tolerate by default.
	restoreTimeMargin = 8 * time.Second
	// skippedElements is how many element numbers are skipped, to cover generators created after the backup.
	skippedElements = 1000
	// A counter skips skipFactor times what it would have issued since the backup at its average rate,
	// and at least minSkipped numbers.
	minSkipped = 1000
	skipFactor = 10
)

var restoredKey = []byte("restored")

// restoreRecord is the row of Meta that describes the last restore.
type restoreRecord struct {
	at   uint64 // Unix seconds
	high int64  // latest timestamp that earlier IDs may have, Unix ms
}

// readRestoreRecord returns the zero record if there was no restore.
func readRestoreRecord(r state.Reader) (rec restoreRecord, ok bool, err error) {
	row, ok := r.Get(Meta, restoredKey)
	if !ok {
		return rec, false, nil
	}
	var high uint64
	err = record.DecodeUints("the restore record of the ID service", row, &rec.at, &high)
	rec.high = int64(high)
	return rec, err == nil, err
}

// skipAfterRestore advances timestamps, element numbers and counters past the values that may have been
// issued since the backup.
func skipAfterRestore(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}
	if r.Later != nil {
		if err := adoptLater(tx, r.Later); err != nil {
			return err
		}
	}

	high := r.Now.Add(restoreTimeMargin).UnixMilli()
	tx.Put(Meta, restoredKey, record.AppendUints(nil, uint64(r.Now.Unix()), uint64(high)))

	e, err := readElementCounts(tx)
	if err != nil {
		return err
	}
	e.last = min(e.last+skippedElements, math.MaxUint32)
	tx.Put(Meta, elementsKey, record.Encode(&e))

	// Free blocks may have been leased since the backup, and the holders' leases are no longer valid.
	statetable.DeleteRange(tx, FreeBlocks, nil, nil)
	statetable.DeleteRange(tx, SegmentHolders, nil, nil)

	var all []Generator
	if err := List(tx, "", "", func(g Generator) bool { all = append(all, g); return true }); err != nil {
		return err
	}
	for i := range all {
		if err := skipNumbers(tx, &all[i], r); err != nil {
			return err
		}
	}
	return nil
}

// adoptLater takes the element numbers, worker leases and counters from a later state of the same cluster.
func adoptLater(tx *state.Tx, later state.Reader) error {
	e, err := readElementCounts(tx)
	newest, laterErr := readElementCounts(later)
	if err := cmp.Or(err, laterErr); err != nil {
		return err
	}
	e.last = max(e.last, newest.last)
	tx.Put(Meta, elementsKey, record.Encode(&e))

	for _, t := range []state.TableID{Workers, Holders} {
		later.Scan(t, nil, nil, func(key, row []byte) bool {
			tx.Put(t, bytes.Clone(key), bytes.Clone(row))
			return true
		})
	}

	listErr := List(later, "", "", func(g Generator) bool {
		err = adoptCounter(tx, later, &g)
		return err == nil
	})
	return cmp.Or(err, listErr)
}

// adoptCounter raises a counter, in each of its periods, to that of the later generator with the same name.
// That may have been deleted and created again, but its users see one series of numbers.
func adoptCounter(tx *state.Tx, later state.Reader, successor *Generator) error {
	g, ok, err := Get(tx, successor.Name)
	if err != nil || !ok {
		return err
	}
	c, err := getCounter(tx, g.Element)
	newest, laterErr := getCounter(later, successor.Element)
	if err := cmp.Or(err, laterErr); errs.Has(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}

	if g.Options.Reset != successor.Options.Reset { // their periods cannot be compared
		c.next = max(c.next, newest.next)
		c.put(tx, g.Element)
		return nil
	}

	// raise records that a period has reached at least next, and returns what it has reached.
	raise := func(period, next uint64) uint64 {
		if row, ok := tx.Get(Periods, freeKey(g.Element, period)); ok {
			next = max(next, binary.BigEndian.Uint64(row))
		}
		counter{period: period, next: next}.leavePeriod(tx, g.Element)
		return next
	}
	later.Scan(Periods, elementKey(successor.Element), elementKey(successor.Element+1), func(key, next []byte) bool {
		raise(binary.BigEndian.Uint64(key[4:]), binary.BigEndian.Uint64(next))
		return true
	})
	if newest.period != c.period {
		raise(c.period, c.next)
		c.period = newest.period
		c.next = raise(newest.period, c.start)
	}
	c.next = max(c.next, newest.next)
	c.put(tx, g.Element)
	return nil
}

// skipNumbers advances the counter of g, if it has one, by at most half of its remaining numbers.
func skipNumbers(tx *state.Tx, g *Generator, r *state.Restoration) error {
	c, err := getCounter(tx, g.Element)
	if errs.Has(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}

	// The average rate is issued/age, and gap is the time since the backup, in seconds. The rate of a
	// counter that resets is unknown, so its estimate uses only the count of the current period.
	issued := c.next - c.start
	minSkip := uint64(minSkipped)
	gap := uint64(1)
	age := uint64(1)
	if c.period == 0 {
		known := counterKnownUntil(g, r)
		gap = uint64(max(r.Now.Sub(known), 0)/time.Second) + 1
		age = uint64(max(known.Unix()-g.Created/int64(time.Second), 0)) + 1
	}
	if g.underlyingKind() == idgen.Segment { // each node and client leases a block at a time
		minSkip = 100 * max(uint64(g.Options.MinStep), minSkipped)
	}

	overflow, skip := bits.Mul64(issued/age+1, skipFactor*gap)
	if overflow > 0 {
		skip = math.MaxUint64
	}
	if c.next < MaxNumber {
		c.next += min(max(skip, minSkip), (MaxNumber-c.next)/2)
	}
	c.put(tx, g.Element)
	return nil
}

// counterKnownUntil returns the time of the newest state that has the counter of g.
func counterKnownUntil(g *Generator, r *state.Restoration) time.Time {
	if r.Later != nil && NextNumber(r.Later, g.Element) != 0 {
		return time.Unix(0, r.Later.Time())
	}
	return r.Taken
}

// skipAtPeriodStart returns how many numbers to skip when a counter enters a new period. If the period
// began before the last restore, the lost state may have issued numbers in it. used is the count of the
// previous period.
func skipAtPeriodStart(r state.Reader, periodStart, used uint64) (uint64, error) {
	rec, ok, err := readRestoreRecord(r)
	if err != nil || !ok || periodStart > rec.at {
		return 0, err
	}
	return max(used, minSkipped), nil
}
