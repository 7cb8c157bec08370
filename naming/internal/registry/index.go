package registry

import (
	"hash/maphash"
	"iter"
	"math/bits"
)

// index finds the entries of a set by id and kind. It is a hash table with linear probing, at most
// three quarters full. A Go map would take three times the memory, and the collector would have to
// read it.
type index []cell

// cell has the hash of an entry, so that a search reads no entries but the one that it finds.
type cell struct {
	hash  uint32 // 0: the cell is free
	place uint32
}

// indexSeed keeps clients from choosing ids that collide.
var indexSeed = maphash.MakeSeed()

func hashID(id string, k kind) uint32 {
	return (uint32(maphash.String(indexSeed, id)) + uint32(k)) | 1<<31
}

// newIndex makes an index with room for count entries.
func newIndex(count int) index { return make(index, 1<<bits.Len(uint(count*4/3))) }

func (x index) add(c cell) {
	mask := uint32(len(x) - 1)
	at := c.hash & mask
	for x[at].hash != 0 {
		at = (at + 1) & mask
	}
	x[at] = c
}

// places gives where the entries with a hash stand.
func (x index) places(hash uint32) iter.Seq[int] {
	return func(yield func(int) bool) {
		mask := uint32(len(x) - 1)
		for at := hash & mask; len(x) > 0 && x[at].hash != 0; at = (at + 1) & mask {
			if x[at].hash == hash && !yield(int(x[at].place)) {
				return
			}
		}
	}
}

// seek gives the place of an entry, or the one that it would get.
func (s *set) seek(id string, k kind) (int, bool) {
	for i := range s.index.places(hashID(id, k)) {
		if e := &s.entries[i]; e.kind == k && e.id() == id {
			return i, true
		}
	}
	return len(s.entries), false
}

// findEntry gives an entry, nil for none.
func (s *set) findEntry(id string, k kind) *entry {
	if i, found := s.seek(id, k); found {
		return &s.entries[i]
	}
	return nil
}

// appendEntry adds an entry that is not there.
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

// rebuildIndex follows entries that have moved.
func (s *set) rebuildIndex() {
	s.index = newIndex(len(s.entries))
	for i := range s.entries {
		e := &s.entries[i]
		s.index.add(cell{hashID(e.id(), e.kind), uint32(i)})
	}
}
