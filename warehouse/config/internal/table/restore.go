package table

import (
	"bytes"
	"slices"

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

	for _, key := range statetable.Keys(tx, Items, nil, nil, bytes.Clone) {
		row, _, err := RowAt(tx, key)
		if err != nil {
			return err
		}
		reached, err := statetable.Furthest(tx, r, func(s state.Reader) (uint64, error) {
			stored, _, err := RowAt(s, key)
			return stored.LastRelease, err
		})
		if err != nil {
			return err
		}

		past := resume.Counter{Created: row.Created.Time, Known: reached.Time, Reached: reached.Value}
		var ok bool
		if row.LastRelease, ok = resume.Root(releaseScale).Resume(past, r.Now); !ok {
			r.Warnf("the release numbers of configuration item %s have no room to jump, and may repeat", row.Path())
		}
		tx.Put(Items, key, record.Encode(&row))
	}
	return warnOfNewerItems(tx, r)
}

// warnOfNewerItems names the items that only a later state has, since their release numbers are forgotten.
func warnOfNewerItems(tx *state.Tx, r *state.Restoration) error {
	var paths []string
	for _, later := range r.LaterStates() {
		for _, key := range statetable.Keys(later, Items, nil, nil, bytes.Clone) {
			if _, exists := tx.Get(Items, key); exists {
				continue
			}
			row, _, err := RowAt(later, key)
			if err != nil {
				return err
			}
			if row.LastRelease > 0 {
				paths = append(paths, row.Path())
			}
		}
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)
	if len(paths) == 0 {
		return nil
	}

	r.Warnf("these configuration items are newer than the restored moment, and start at release 1 again if they are created again: %s",
		statetable.Abridge(paths))
	return nil
}
