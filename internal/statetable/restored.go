package statetable

import (
	"time"

	"nekoq/services/state"
)

// Newest returns the newest state of the original that a restore hook knows, and the time of that state.
// A counter must resume from its value there.
func Newest(tx *state.Tx, r *state.Restoration) (newest state.Reader, known time.Time) {
	if r.Later != nil && r.Later.Revision() >= r.Revision {
		return r.Later, time.Unix(0, r.Later.Time())
	}
	return tx, r.Taken
}
