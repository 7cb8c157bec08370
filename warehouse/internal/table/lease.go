package table

import (
	"bytes"
	"slices"
	"strconv"

	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
)

// leasedKey is a key to delete because its lease has ended.
type leasedKey struct {
	lease uint64
	key   []byte
	old   []byte // current row; nil if there is nothing to delete
	prev  Record
	log   LogRow
}

// arenaSize is the size of allocations that the rows of many keys share.
const arenaSize = 4 << 10

// deleteLeasedKeys deletes the keys of ended leases, in one revision per lease. It reads and deletes rows
// in key order, because adjacent keys share pages and tree nodes, and writes the log in revision order.
func deleteLeasedKeys(tx *state.Tx, ends []leasetable.End) error {
	w, err := newHookWriter(tx, ends[0].Time, "")
	if err != nil {
		return err
	}

	var all []leasedKey
	for i := range ends {
		for _, k := range ends[i].Keys {
			all = append(all, leasedKey{lease: ends[i].Lease, key: k})
		}
	}
	byKey, err := loadLeasedKeys(tx, all)
	if err != nil {
		return err
	}

	// Write the log rows, lease by lease.
	w.changes = make([]Change, 0, len(all))
	firstRev := w.meta.Revision
	events := arena{minAlloc: arenaSize}
	rows := arena{minAlloc: arenaSize}
	from := 0
	for i := range ends {
		to := from + len(ends[i].Keys)
		w.logLeaseEnd(&events, &rows, &ends[i], all[from:to])
		from = to
	}

	if w.meta.Revision == firstRev {
		return nil
	}
	w.meta.Revision-- // logLeaseEnd advanced it past the last revision used

	// Delete the rows and write the checkpoints in key order.
	for _, lk := range byKey {
		if lk.old != nil {
			w.deleteLatest(&lk.log, &lk.prev)
		}
	}
	for _, lk := range byKey {
		if lk.old != nil {
			rows.reserve(checkpointSize(lk.key, lk.prev.links))
			w.writeCheckpoint(&rows, &lk.log, &lk.prev)
		}
	}

	w.finish()
	return nil
}

// loadLeasedKeys reads the keys' rows and returns the keys sorted. It leaves old nil if a key does not
// exist or is now attached to another lease.
func loadLeasedKeys(tx *state.Tx, all []leasedKey) ([]*leasedKey, error) {
	byKey := make([]*leasedKey, len(all))
	for i := range all {
		byKey[i] = &all[i]
	}
	slices.SortFunc(byKey, func(a, b *leasedKey) int { return bytes.Compare(a.key, b.key) })

	rows := tx.Lookup(TableKV)
	defer rows.Close()
	for _, lk := range byKey {
		v, ok := rows.Get(lk.key)
		if !ok {
			continue
		}

		rec, err := DecodeRecord(v)
		if err != nil {
			return nil, err
		}
		if rec.Lease == lk.lease {
			lk.old = v
			lk.prev = rec
		}
	}
	return byKey, nil
}

// logLeaseEnd writes the log rows and events for the deletion of a lease's keys. If there are any, it
// advances the revision.
func (w *writer) logLeaseEnd(events, rows *arena, e *leasetable.End, keys []leasedKey) {
	reason := "lease-revoked:"
	if e.Expired {
		reason = "lease-expired:"
	}
	w.actor = reason + strconv.FormatUint(e.Lease, 10)
	w.sub = 0

	for i := range keys {
		lk := &keys[i]
		if lk.old == nil {
			continue
		}
		lk.log = w.buildDeletion(events, lk.key, lk.old, &lk.prev)
		lk.log.Revision = w.meta.Revision
		lk.log.Sub = w.sub
		rows.reserve(historySize(lk.key, &lk.log, nil))
		w.writeLog(rows, &lk.log)
		w.emit(&lk.log, lk.log.tombstone)
	}

	if w.sub > 0 {
		w.meta.Revision++
	}
}
