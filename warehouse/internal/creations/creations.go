// Package creations applies the rule of package share to stored things that a node admits before it proposes them.
//
// The stored count does not show the creations that are still in flight, such as the earlier steps of a
// transaction. Without them, one transaction could pass the limit and take the room of all small holders.
package creations

import "nekoq/internal/share"

// InFlight counts the creations that this node has admitted, until they are applied or rejected. The zero value
// is ready for concurrent use.
type InFlight struct{ pending share.Counter }

// Admit reports whether one thing may be created for each of the holders, in addition to those that are stored.
// They are judged one by one, so a small holder cannot grow large with one request. count runs only at the limit.
// Release must follow a success.
func (f *InFlight) Admit(limit, stored int64, holders []string, count share.Count) bool {
	var holdings map[string]int64
	for i, holder := range holders {
		used := stored + f.pending.Used()
		if holdings == nil && !share.Fits(limit, used, 1) {
			holdings = count()
		}

		if !share.Allows(limit, used, holdings[holder]+f.pending.Held(holder), 1) {
			f.Release(holders[:i])
			return false
		}
		f.pending.Add(holder, 1)
	}
	return true
}

// Release ends the creations that Admit allowed.
func (f *InFlight) Release(holders []string) {
	for _, holder := range holders {
		f.pending.Release(holder, 1)
	}
}
