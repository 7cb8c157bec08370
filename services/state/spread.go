package state

import (
	"bytes"
	"hash/maphash"
	"maps"

	"nekoq/services/state/internal/pages"
)

// spread tells over how many leaves the rows of commits lie. Leaves are known by the
// keys where they begin and end, since each commit moves them to other pages. Of a leaf
// that was split both halves are known.
type spread struct {
	most       int // leaves that are remembered
	seed       maphash.Seed
	known, now leaves // of the commits since it was begun anew, and of this one
}

// leaves are hashes of where leaves begin and end.
type leaves struct{ first, end map[uint64]struct{} }

func newLeaves() leaves { return leaves{map[uint64]struct{}{}, map[uint64]struct{}{}} }

// reach is which leaves a commit touches.
type reach struct {
	leaves    int // that were there before
	revisited int // of them, known ones
	known     int // leaves that were remembered until then
}

// reachOf gives the reach of rows that are about to be written over b. It reads branches only.
func (s *spread) reachOf(b *base, rows layer) reach {
	if s.now.first == nil {
		s.most = int(mostPages / b.h.pageSize)
		s.seed, s.known, s.now = maphash.MakeSeed(), newLeaves(), newLeaves()
	}

	clear(s.now.first)
	clear(s.now.end)
	r := reach{known: len(s.known.first)}
	for slot, t := range rows {
		if t == nil {
			continue
		}
		if tree := b.pages(slot); tree.Root != 0 { // else the table is so small that it lies within another page
			r.revisited += s.addLeaves(&tree, slot, t)
		}
	}

	r.leaves = len(s.now.first)
	// What a large commit tells about all leaves is not mixed with ever older ones.
	if r.known+r.leaves-r.revisited > s.most || r.leaves > r.known/2 && r.revisited > r.leaves*7/8 {
		s.known, s.now = s.now, s.known
		return r
	}
	maps.Copy(s.known.first, s.now.first)
	maps.Copy(s.known.end, s.now.end)
	return r
}

// addLeaves adds the leaves that t's rows touch to now, and gives how many are known.
func (s *spread) addLeaves(file *pages.Tree, slot int, t *tree) (again int) {
	var end []byte // where the leaf of the row before ends; nil is the end of the table
	begun := false
	asBTree(t).Scan(func(r row) bool {
		if begun && (end == nil || bytes.Compare(r.key, end) < 0) {
			return true
		}

		begun = true
		var first []byte
		first, end = file.Leaf(r.key)

		// The slot tells tables apart whose keys are alike.
		from := maphash.Bytes(s.seed, first) + uint64(slot)
		to := maphash.Bytes(s.seed, end) + uint64(slot)

		_, begins := s.known.first[from]
		_, ends := s.known.end[to]
		if begins || ends {
			again++
		}
		s.now.first[from], s.now.end[to] = struct{}{}, struct{}{}
		return true
	})
	return again
}
