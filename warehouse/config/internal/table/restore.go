package table

import (
	"bytes"

	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// releaseScale gives a line that rises by six releases a second at first, and by 30 an hour after a year.
const releaseScale = 100

// resumeReleases makes each item's next release pass those that were published after the backup, so that a
// number never stands for two contents. The current releases keep their numbers.
func resumeReleases(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	newest, known := statetable.Newest(tx, r)
	for _, key := range statetable.Keys(tx, Items, nil, nil, bytes.Clone) {
		row, _, err := RowAt(tx, key)
		if err != nil {
			return err
		}
		later, _, err := RowAt(newest, key)
		if err != nil {
			return err
		}

		past := resume.Counter{Created: row.Created.Time, Known: known, Reached: max(row.LastRelease, later.LastRelease)}
		var ok bool
		if row.LastRelease, ok = resume.Root(releaseScale).Resume(past, r.Now); !ok {
			r.Warnf("the release numbers of configuration item %s have no room to jump, and may repeat", row.Path())
		}
		tx.Put(Items, key, record.Encode(&row))
	}
	return nil
}
