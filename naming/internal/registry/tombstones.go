package registry

import "time"

// Tombstones are kept for Options.TombstoneRetention. While they take more than Options.MaxTombstoneBytes, those that
// no node needs any more are dropped earlier.

const (
	// tombstoneMargin is how long a tombstone stays after all peers have agreed with this node. It covers the changes
	// that were in flight then, the peers' saving of their tables, and the readers that ask for recent removals.
	tombstoneMargin = 2 * time.Minute

	// tombstoneOverhead is the memory of an entry and its share of the index, without the ID.
	tombstoneOverhead = 72
	// serviceOverhead approximates the memory of a set with its Name and an empty Name.Cache, without the names.
	serviceOverhead = 512
)

// tombstoneRetention returns the age from which the tombstones of a set are dropped now.
func (r *Registry) tombstoneRetention(s *set, peers ClusterView) time.Duration {
	limit := r.opts.MaxTombstoneBytes
	if limit == 0 || r.counts.TombstoneBytes <= limit {
		return r.opts.TombstoneRetention
	}

	// The service would disappear with its last tombstone, and with it the last good list in Name.Cache.
	if s.live == 0 && peers.IsProtected != nil && peers.IsProtected(s.area, s.name.lower) {
		return r.opts.TombstoneRetention
	}
	return min(r.opts.TombstoneRetention, peers.SinceAgreement+tombstoneMargin)
}

// countTombstones updates s.tombstoneBytes, and returns by how much that grew. A set that has only tombstones counts itself too.
func (s *set) countTombstones() (growth int64) {
	var size int64
	dead := 0
	for i := range s.entries {
		if e := &s.entries[i]; e.dead {
			dead++
			size += tombstoneOverhead + int64(len(e.rec))
		}
	}
	if dead > 0 && dead == len(s.entries) {
		size += serviceOverhead + int64(len(s.area)+len(s.displayName)+len(s.name.lower))
	}

	growth = size - s.tombstoneBytes
	s.tombstoneBytes = size
	return growth
}
