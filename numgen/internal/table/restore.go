package table

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A restored state does not know which numbers and timestamps were issued after the backup. To avoid
// duplicates, counters jump far ahead or wait to be set, and workers start after the timestamps that the
// lost state may have granted.

const (
	// restoreTimeMargin is how far ahead of the clock ID timestamps may have been before the restore. It
	// is less than the clock drift that workers tolerate by default.
	restoreTimeMargin = 8 * time.Second
	// minSkipped is the least that a counter skips where it has no line to resume on.
	minSkipped = 1000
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
		if err := adoptLater(tx, r); err != nil {
			return err
		}
	}

	for _, other := range r.OtherCopies() {
		if err := passCopy(tx, r, other); err != nil {
			return err
		}
	}

	high := r.Now.Add(restoreTimeMargin).UnixMilli()
	tx.Put(Meta, restoredKey, record.AppendUints(nil, uint64(r.Now.Unix()), uint64(high)))

	if err := skipElements(tx, r); err != nil {
		return err
	}

	// Free blocks may have been leased since the backup, and the holders' leases are no longer valid.
	statetable.DeleteRange(tx, FreeBlocks, nil, nil)
	statetable.DeleteRange(tx, SegmentHolders, nil, nil)

	return resumeCounters(tx, r)
}

// skipElements passes the element numbers of the generators that were created after the backup.
func skipElements(tx *state.Tx, r *state.Restoration) error {
	e, err := readElementCounts(tx)
	if err != nil {
		return err
	}

	if tx.AtLeastVersion(clusterversion.Sites) {
		reached, err := statetable.Furthest(tx, r, lastElement)
		if err != nil {
			return err
		}
		var ok bool
		if e.last, ok = resume.Serial(reached.Value, reached.Time, r.Now); !ok {
			r.Warnf("the element numbers of ID generators have no room to jump, so another restore may assign the same ones")
		}
	} else {
		e.last = min(e.last+minSkipped, math.MaxUint32)
	}
	tx.Put(Meta, elementsKey, record.Encode(&e))
	return nil
}

func lastElement(r state.Reader) (uint64, error) {
	e, err := readElementCounts(r)
	return e.last, err
}

// passCopy raises the counters to those of another cluster. Its other generators are only named, because it may be
// no copy at all.
func passCopy(tx *state.Tx, r *state.Restoration, other state.Copy) error {
	generators, err := listAll(other.State)
	if err != nil {
		return err
	}

	var lacking []string
	for i := range generators {
		g := &generators[i]
		if _, exists := tx.Get(Generators, []byte(g.Name)); exists {
			if err := adoptCounter(tx, other.State, g); err != nil {
				return err
			}
		} else if next := NextNumber(other.State, g.Element); next != 0 {
			lacking = append(lacking, fmt.Sprintf("%s (%d)", g.Name, next))
		}
	}

	if len(lacking) > 0 {
		r.Warnf("cluster %s has ID generators that this copy lacks; if you create them again, start above these numbers: %s",
			other.Cluster, statetable.Abridge(lacking))
	}
	return nil
}

// adoptLater takes the element numbers, worker leases and counters from a later state of the same cluster.
func adoptLater(tx *state.Tx, r *state.Restoration) error {
	later := r.Later
	e, err := readElementCounts(tx)
	newest, laterErr := readElementCounts(later)
	if err := cmp.Or(err, laterErr); err != nil {
		return err
	}
	e.last = max(e.last, newest.last)

	for _, t := range []state.TableID{Workers, Holders} {
		copyRows(tx, later, t, nil, nil)
	}

	successors, err := listAll(later)
	if err != nil {
		return err
	}
	for i := range successors {
		g := &successors[i]
		if _, exists := tx.Get(Generators, []byte(g.Name)); exists {
			if err := adoptCounter(tx, later, g); err != nil {
				return err
			}
		} else if NextNumber(later, g.Element) != 0 {
			adoptGenerator(tx, later, g)
			e.count++
			r.Warnf("ID generator %q is newer than the restored moment, but is kept, because it would start over if it were created again", g.Name)
		}
	}
	tx.Put(Meta, elementsKey, record.Encode(&e))
	return nil
}

func listAll(r state.Reader) (all []Generator, err error) {
	err = List(r, "", "", func(g Generator) bool {
		all = append(all, g)
		return true
	})
	return all, err
}

func copyRows(tx *state.Tx, from state.Reader, t state.TableID, start, end []byte) {
	from.Scan(t, start, end, func(key, row []byte) bool {
		tx.Put(t, bytes.Clone(key), bytes.Clone(row))
		return true
	})
}

// adoptGenerator copies a generator with its counter from a later state.
func adoptGenerator(tx *state.Tx, later state.Reader, g *Generator) {
	if !tx.AtLeastVersion(clusterversion.SetCounters) { // the restored moment is before the upgrade
		g.Options.AfterRestore = ""
	}
	tx.Put(Generators, []byte(g.Name), record.Encode(g))
	countCreated(tx, g.Creator, 1)
	for _, t := range []state.TableID{Counters, Periods} {
		copyRows(tx, later, t, elementKey(g.Element), elementKey(g.Element+1))
	}
}

// adoptCounter raises a counter, in each of its periods, to that of the later generator with the same name.
// That may have been deleted and created again, but its users see one series of numbers.
func adoptCounter(tx *state.Tx, later state.Reader, successor *Generator) error {
	g, err := GetExisting(tx, successor.Name)
	if err != nil {
		return err
	}
	c, err := getCounter(tx, g.Element)
	newest, laterErr := getCounter(later, successor.Element)
	if err := cmp.Or(err, laterErr); errs.Has(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}

	// The choice is about restores, so the newest one applies to any restored moment.
	choice := successor.Options.AfterRestore
	if choice != "" && choice != g.Options.AfterRestore && tx.AtLeastVersion(clusterversion.SetCounters) {
		g.Options.AfterRestore = choice
		tx.Put(Generators, []byte(g.Name), record.Encode(&g))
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

// skipAtPeriodStart returns how many numbers to skip when a counter enters a new period. If the period
// began before the last restore, the lost state may have issued numbers in it. used is the count of the
// previous period. A restore moves counters into the present period, so this is left for copies that an earlier
// release has restored, and for clocks that go back.
func skipAtPeriodStart(r state.Reader, a *Allocation, used uint64) (uint64, error) {
	rec, ok, err := readRestoreRecord(r)
	if err != nil || !ok || a.PeriodStart > rec.at {
		return 0, err
	}

	skipped, err := readSkipped(r, a.Element)
	isExact := skipped.exactFrom != 0 && a.Period >= skipped.exactFrom
	if err != nil || isExact {
		return 0, err
	}
	return max(used, minSkipped), nil
}
