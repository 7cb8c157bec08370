package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// The base of a draft, a scheduled release or a canary release is the release that it was prepared from.
// A draft records its base. That of the others is the release that was current at their stamp, unless
// Row.Bases has an older one.

// WhichScheduled is the key of the scheduled release in Row.Bases.
const WhichScheduled = "scheduled"

// WhichCanary returns the key of a canary release in Row.Bases.
func WhichCanary(name string) string { return "gray:" + name }

// maxBaseSearch limits the releases that the search for a base reads.
const maxBaseSearch = 1000

// BaseOf returns the base of the content that which names and that has the given stamp. It is 0 if there was
// no release, or if the history no longer has it.
func BaseOf(r state.Reader, row *Row, which string, stamp api.Stamp) (base uint64, err error) {
	if base, recorded := row.Bases[which]; recorded {
		return base, nil
	}
	if row.Release == nil || row.Release.Revision <= stamp.Revision {
		return row.releaseNumber(), nil
	}

	read := 0
	err = Releases(r, row.ID, 0, func(rel api.Release) bool {
		if rel.Revision <= stamp.Revision {
			base = rel.Number
		}
		read++
		return base == 0 && read < maxBaseSearch
	})
	return base, err
}

// releaseNumber returns the number of the current release, or 0 if there is none.
func (r *Row) releaseNumber() uint64 {
	if r.Release == nil {
		return 0
	}
	return r.Release.Number
}

// setBase records the base of a content that gets a new stamp.
func (w *writer) setBase(row *Row, which string, base uint64) {
	if base == row.releaseNumber() || w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		delete(row.Bases, which)
		return
	}
	if row.Bases == nil {
		row.Bases = map[string]uint64{}
	}
	row.Bases[which] = base
}

// keptBase returns the base that a content keeps when it gets a new stamp or becomes the draft.
func (w *writer) keptBase(row *Row, which string, stamp api.Stamp) (uint64, error) {
	if w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		return row.releaseNumber(), nil
	}
	return BaseOf(w.tx, row, which, stamp)
}
