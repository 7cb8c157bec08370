package table

import (
	"strconv"

	"nekoq/services/record"
	"nekoq/services/state"
)

// A restored store keeps its history, but continues with revisions far above those of the backup, because
// clients may have seen later revisions that are now lost. A client that presents a revision from this
// gap has seen changes that no longer exist, and must read its keys again.

var (
	gapKey = []byte("restored") // in TableMeta
	// restoredKey is written by each restore, so that the first revision after the gap has a change like
	// every other revision.
	restoredKey = []byte(SystemPrefix + "restored")
)

// revisionGap is the range of revisions skipped by the last restore. Both bounds are exclusive.
type revisionGap struct {
	from, to           uint64 // key revisions
	storeFrom, storeTo uint64 // store revisions
}

// skipRevisions advances the key revision by as much as the restore advanced the store revision, and records the gap.
func skipRevisions(tx *state.Tx, r *state.Restoration) error {
	w, err := newWriter(tx, tx.Time(), "internal:restore")
	if err != nil {
		return err
	}
	from := w.meta.Revision - 1
	w.meta.Revision += tx.Revision() - r.Revision

	old, prev, err := latestRow(tx, restoredKey)
	if err != nil {
		return err
	}
	before := &prev
	if old == nil {
		before = nil
	}
	w.put(restoredKey, strconv.AppendUint(nil, from, 10), 0, old, before)
	w.finish()
	tx.Put(TableMeta, gapKey, record.AppendUints(nil, from, w.meta.Revision, r.Revision, tx.Next()))
	return nil
}

func readGap(r state.Reader) (g revisionGap, err error) {
	if row, ok := r.Get(TableMeta, gapKey); ok {
		err = record.DecodeUints("the last restore of the store", row, &g.from, &g.to, &g.storeFrom, &g.storeTo)
	}
	return g, err
}

// CheckNotLost returns a compaction error for a revision in the gap left by the last restore.
func CheckNotLost(r state.Reader, revision uint64) error {
	g, err := readGap(r)
	if err == nil && revision > g.from && revision < g.to {
		err = CompactedError(revision, g.to)
	}
	return err
}
