package table

import (
	"cmp"
	"sort"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// KeyRevisionAt returns the key revision that was current at a store revision. Both rise together, so it
// searches the log for the first change that came later.
func KeyRevisionAt(v *state.View, storeRevision uint64) (uint64, error) {
	if storeRevision > v.Revision() {
		return 0, errs.New(errs.FutureRevision, "store_revision: %d is ahead of the store, which is at store revision %d", storeRevision, v.Revision())
	}
	m, metaErr := ReadMeta(v)
	_, lost, err := findGap(v, func(g revisionGap) bool { return storeRevision > g.storeFrom && storeRevision < g.storeTo })

	oldest := max(m.Compact, 2) - 1
	rev := oldest + uint64(sort.Search(int(m.Revision-oldest), func(i int) bool {
		isLater := true
		v.Scan(TableLog, logKey(oldest+uint64(i)+1, 0), nil, func(k, row []byte) bool {
			l, logErr := decodeLog(k, row)
			rec, ok, readErr := l.Written(v)
			isLater = !ok || rec.StoreRevision > storeRevision
			err = cmp.Or(err, logErr, readErr)
			return false
		})
		return isLater
	}))

	if err = cmp.Or(metaErr, err); err == nil && (lost || rev < m.Compact) {
		err = errs.New(errs.Compacted, "store_revision: the history of keys no longer has store revision %d; choose a later one", storeRevision)
	}
	return rev, err
}
