package table

import (
	"strconv"

	"nekoq/internal/clusterversion"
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

// revisionGap is the range of revisions skipped by a restore. Both bounds are exclusive.
type revisionGap struct {
	from, to           uint64 // key revisions
	storeFrom, storeTo uint64 // store revisions
}

// skipRevisions advances the key revision along with the store revision, and records the gap.
func skipRevisions(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	w, err := newHookWriter(tx, tx.Time(), "internal:restore")
	if err != nil {
		return err
	}
	from := w.meta.Revision - 1
	skip, err := revisionsToSkip(tx, r, from)
	if err != nil {
		return err
	}
	w.meta.Revision += skip

	// A migration's copy keeps the source's revisions, and skips ahead when it is opened.
	imported, err := ReadImport(tx)
	if err != nil {
		return err
	}
	if imported.Active() {
		imported.prior = max(imported.prior, from) + skip
		imported.write(tx)
		return nil
	}

	old, prev, err := latestRow(tx, restoredKey)
	if err != nil {
		return err
	}
	w.put(restoredKey, strconv.AppendUint(nil, from, 10), 0, old, &prev)
	w.finish()
	revisionGap{from, w.meta.Revision, r.Revision, tx.Next()}.write(tx)
	return nil
}

// revisionsToSkip returns how far the key revision from must advance. It keeps at least the distance from
// each later state that the store revision has, also if a migration has made it grow faster than that.
func revisionsToSkip(tx *state.Tx, r *state.Restoration, from uint64) (uint64, error) {
	to := from + tx.Revision() - r.Revision
	for _, view := range r.LaterStates() {
		later, err := ReadMeta(view)
		if err != nil {
			return 0, err
		}
		distance := tx.Revision() - min(view.Revision(), tx.Revision())
		to = max(to, later.Revision+distance)
	}

	// The writes of other services leave the key revision behind, by an amount that differs between backups.
	if tx.AtLeastVersion(clusterversion.Sites) {
		to = max(to, tx.Revision())
	}
	return to - from, nil
}

func (g revisionGap) write(tx *state.Tx) {
	tx.Put(TableMeta, gapKey, record.AppendUints(nil, g.from, g.to, g.storeFrom, g.storeTo))
}

func readGap(r state.Reader) (g revisionGap, err error) {
	if row, ok := r.Get(TableMeta, gapKey); ok {
		err = record.DecodeUints("the last restore of the store", row, &g.from, &g.to, &g.storeFrom, &g.storeTo)
	}
	return g, err
}

// findGap returns the newest gap that matches. Only the last gap has a row; the earlier ones follow from
// the history of restoredKey, until that is compacted.
func findGap(r state.Reader, match func(revisionGap) bool) (g revisionGap, found bool, err error) {
	if g, err = readGap(r); err != nil || g.to == 0 {
		return g, false, err
	}
	if match(g) {
		return g, true, nil
	}

	err = History(r, restoredKey, g.to, func(rec *Record) bool {
		from, parseErr := strconv.ParseUint(string(rec.Value), 10, 64)
		if parseErr != nil {
			return true // not written by a restore
		}
		skipped := min(rec.ModRevision-from, rec.StoreRevision) // the store revision skipped no more
		g = revisionGap{from: from, to: rec.ModRevision, storeFrom: rec.StoreRevision - skipped, storeTo: rec.StoreRevision}
		found = match(g)
		return !found
	})
	return g, found, err
}

// CheckNotLost returns a compaction error for a revision that a restore skipped.
func CheckNotLost(r state.Reader, revision uint64) error {
	g, lost, err := findGap(r, func(g revisionGap) bool { return revision > g.from && revision < g.to })
	if lost {
		return CompactedError(revision, g.to)
	}
	return err
}
