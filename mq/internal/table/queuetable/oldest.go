package queuetable

import (
	"cmp"

	"nekoq/mq/internal/table/stored"
	"nekoq/services/state"
)

// maxSearchedForOldest limits the rows of one priority that OldestDue reads. If more messages than that have just
// become due, they hide an older one behind them until they are consumed, or are as old themselves.
const maxSearchedForOldest = 1_000

// DueAt returns when the message became deliverable in its group, in Unix milliseconds.
func (e *Entry) DueAt() uint64 { return cmp.Or(e.Due, e.Time) }

// OldestDue returns the earliest Entry.DueAt of a group's messages, whether or not a consumer has them.
func OldestDue(r state.Reader, group uint64) (due uint64, ok bool) {
	var entry Entry
	for _, rank := range ranksOf(r, group) {
		prefix := append(stored.GroupPrefix(group), rank)
		searched := 0
		r.Scan(Messages, prefix, stored.PrefixEnd(prefix), func(_, row []byte) bool {
			if err := entry.decode(row); err != nil {
				return false
			}
			if !ok || entry.DueAt() < due {
				due = entry.DueAt()
				ok = true
			}

			// The rows are in publish order, and no message is due before its publish.
			searched++
			return entry.Time < due && searched < maxSearchedForOldest
		})
	}
	return due, ok
}
