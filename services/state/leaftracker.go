package state

import (
	"bytes"
	"hash/maphash"
	"maps"

	"nekoq/services/state/internal/pages"
)

// leafTracker counts, for the pacer, the bbolt leaf pages that a commit touches and how many of them
// recent commits touched too. A leaf is identified by its boundary keys, because each commit moves it to
// another page. Either boundary is enough for a match, so both halves of a split leaf are recognized.
type leafTracker struct {
	maxKnown       int // limits the number of leaves in known
	seed           maphash.Seed
	known, current leafSet // the leaves of earlier commits since the last reset, and of this commit
}

// leafSet holds the hashes of the lower and upper boundary keys of leaves.
type leafSet struct{ first, end map[uint64]struct{} }

func newLeafSet() leafSet { return leafSet{map[uint64]struct{}{}, map[uint64]struct{}{}} }

// leafCounts describes the leaf pages that one commit touches.
type leafCounts struct {
	leaves    int // existing leaves that the commit touches
	revisited int // touched leaves that were already known
	known     int // leaves that the tracker knew before the commit
}

// countLeaves counts and remembers the leaves of b that committing rows will touch. It searches only branch pages.
func (s *leafTracker) countLeaves(b *base, rows layer) leafCounts {
	if s.current.first == nil {
		s.maxKnown = int(hotSetTargetBytes / b.h.pageSize)
		s.seed, s.known, s.current = maphash.MakeSeed(), newLeafSet(), newLeafSet()
	}

	clear(s.current.first)
	clear(s.current.end)
	r := leafCounts{known: len(s.known.first)}
	for slot, t := range rows {
		if t == nil {
			continue
		}
		if tree := b.pages(slot); tree.Root != 0 { // 0 is an inline bucket, which has no pages of its own
			r.revisited += s.addLeaves(&tree, slot, t)
		}
	}

	r.leaves = len(s.current.first)
	// Discard the older samples if the set would grow too large, or if this commit alone covers most of
	// the working set.
	if r.known+r.leaves-r.revisited > s.maxKnown || (r.leaves > r.known/2 && r.revisited > r.leaves*7/8) {
		s.known, s.current = s.current, s.known
		return r
	}
	maps.Copy(s.known.first, s.current.first)
	maps.Copy(s.known.end, s.current.end)
	return r
}

// addLeaves adds the leaves that the rows of t touch to s.current, and returns how many of them were already known.
func (s *leafTracker) addLeaves(file *pages.Tree, slot int, t *tree) (revisited int) {
	var end []byte // upper bound of the previous row's leaf; nil is the end of the table
	started := false
	for r := range t.scan {
		if started && (end == nil || bytes.Compare(r.key, end) < 0) {
			continue
		}

		started = true
		var first []byte
		first, end = file.Leaf(r.key)

		// Adding the slot distinguishes equal keys in different tables.
		firstHash := maphash.Bytes(s.seed, first) + uint64(slot)
		endHash := maphash.Bytes(s.seed, end) + uint64(slot)

		_, firstKnown := s.known.first[firstHash]
		_, endKnown := s.known.end[endHash]
		if firstKnown || endKnown {
			revisited++
		}
		s.current.first[firstHash], s.current.end[endHash] = struct{}{}, struct{}{}
	}
	return revisited
}
