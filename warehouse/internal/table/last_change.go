package table

import (
	"bytes"

	"nekoq/services/state"
)

// initialSearchRows is the number of rows that LastChange reads from each table in its first round.
const initialSearchRows = 64

// LastChange returns the revision of the last change in [start, end) that the history records, or after
// if that is later. No existing key in the range may be newer than after, so the change is a deletion.
// System keys are skipped as in VisibleRange.
//
// Either the range's checkpoints or the end of the log has the answer, and either can be long. So both are
// searched with a growing limit, and the cost follows the shorter one.
func LastChange(r state.Reader, start, end []byte, after uint64) (uint64, error) {
	err := forEachVisible(start, end, func(start, end []byte) error {
		for rows := initialSearchRows; ; rows *= 4 {
			rev, complete, err := lastCheckpointIn(r, start, end, rows)
			after = max(after, rev)
			if complete || err != nil {
				return err
			}

			rev, complete, err = lastLogRowIn(r, start, end, after, rows)
			after = max(after, rev)
			if complete || err != nil {
				return err
			}
		}
	})
	return after, err
}

// IsUnchanged reports whether no key in [start, end) was put or deleted at revision from or later, which
// must be above the compact revision. It gives up and returns false after maxRows keys or checkpoints.
func IsUnchanged(r state.Reader, start, end []byte, from uint64, maxRows int) (unchanged bool, err error) {
	unchanged = true
	rows := 0
	state.ReadHeads(r, true /* heads */).Scan(TableKV, start, end, func(_, row []byte) bool {
		var mod uint64
		mod, _, _, err = decodeRevisions(row)
		rows++
		unchanged = err == nil && mod < from && rows < maxRows
		return unchanged
	})
	if !unchanged {
		return false, err
	}

	last, complete, err := lastCheckpointIn(r, start, end, maxRows)
	return err == nil && complete && last < from, err
}

// lastCheckpointIn returns the last revision that wrote a checkpoint in [start, end), as every deletion
// does. complete is false if it stopped after maxRows.
func lastCheckpointIn(r state.Reader, start, end []byte, maxRows int) (rev uint64, complete bool, err error) {
	oneKey := string(end) == string(start)+"\x00" // its checkpoints are sorted by revision
	r.ScanReverse(TableHist, histStart(start), histEnd(end), func(k, v []byte) bool {
		var cp checkpoint
		cp, err = decodeCheckpoint(k, v)
		rev = max(rev, cp.pos.revision)
		maxRows--
		return err == nil && maxRows > 0 && !oneKey
	})
	return rev, maxRows > 0, err
}

// lastLogRowIn returns the last revision above after that changed a key in [start, end), or 0. complete is
// false if it stopped after maxRows.
func lastLogRowIn(r state.Reader, start, end []byte, after uint64, maxRows int) (rev uint64, complete bool, err error) {
	r.ScanReverse(TableLog, logKey(after+1, 0), nil, func(k, v []byte) bool {
		var l LogRow
		if l, err = decodeLog(k, v); err != nil {
			return false
		}
		if bytes.Compare(l.Key, start) >= 0 && (end == nil || bytes.Compare(l.Key, end) < 0) {
			rev = l.Revision
			return false
		}
		maxRows--
		return maxRows > 0
	})
	return rev, maxRows > 0, err
}
