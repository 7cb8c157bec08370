package registry

import (
	"hash/maphash"
	"iter"
	"math/bits"
)

// index finds the entries of a set by ID and kind. It is a hash table with linear probing, at most three
// quarters full. A Go map would take three times the memory, and the garbage collector would have to scan
// it.
type index []cell

// cell holds an entry's position in set.entries and its hash, so that a lookup reads only entries whose hash matches.
type cell struct {
	hash uint32 // 0: the cell is free
	pos  uint32
}

// indexSeed prevents clients from choosing IDs that collide.
var indexSeed = maphash.MakeSeed()

func hashID(id string, k kind) uint32 {
	return (uint32(maphash.String(indexSeed, id)) + uint32(k)) | 1<<31
}

// newIndex returns an index with capacity for count entries.
func newIndex(count int) index { return make(index, 1<<bits.Len(uint(count*4/3))) }

func (x index) add(c cell) {
	mask := uint32(len(x) - 1)
	at := c.hash & mask
	for x[at].hash != 0 {
		at = (at + 1) & mask
	}
	x[at] = c
}

// positions yields the positions of the entries with the given hash.
func (x index) positions(hash uint32) iter.Seq[int] {
	return func(yield func(int) bool) {
		mask := uint32(len(x) - 1)
		for at := hash & mask; len(x) > 0 && x[at].hash != 0; at = (at + 1) & mask {
			if x[at].hash == hash && !yield(int(x[at].pos)) {
				return
			}
		}
	}
}

// seek returns the position of an entry and true, or the position at which it would be appended and false.
func (s *set) seek(id string, k kind) (int, bool) {
	for i := range s.index.positions(hashID(id, k)) {
		if e := &s.entries[i]; e.kind == k && e.id() == id {
			return i, true
		}
	}
	return len(s.entries), false
}

// findEntry returns an entry, which may be a tombstone, or nil.
func (s *set) findEntry(id string, k kind) *entry {
	if i, found := s.seek(id, k); found {
		return &s.entries[i]
	}
	return nil
}

// appendEntry adds an entry that is not yet in the set.
func (s *set) appendEntry(e *entry) {
	if count := len(s.entries) + 1; count*4 > len(s.index)*3 {
		grown := newIndex(count)
		for _, c := range s.index {
			if c.hash != 0 {
				grown.add(c)
			}
		}
		s.index = grown
	}

	s.index.add(cell{hashID(e.id(), e.kind), uint32(len(s.entries))})
	s.entries = append(s.entries, *e)
}

// rebuildIndex must be called after entries have moved, because the index stores their positions.
func (s *set) rebuildIndex() {
	s.index = newIndex(len(s.entries))
	for i := range s.entries {
		e := &s.entries[i]
		s.index.add(cell{hashID(e.id(), e.kind), uint32(i)})
	}
}
