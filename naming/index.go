package naming

import (
	"sync/atomic"
)

// hashBits is the number of low bits of an index that hold the content hash.
const hashBits = 20

// indexGenerator gives responses their indexes. The zero value is ready, and safe for concurrent use.
type indexGenerator struct {
	floor atomic.Uint64 // the greatest index that was dropped from a cache
}

// retire is called for a response that a cache forgets, so that its successor still gets a greater index.
func (g *indexGenerator) retire(index uint64) { storeMax(&g.floor, index) }

// forUnknown returns the index of the empty response for an unknown service.
func (g *indexGenerator) forUnknown() uint64 { return max(g.floor.Load(), 1) }

// next returns the index of a response, which watchers compare to detect changes. Its high bits are
// newest, the Unix milliseconds of the latest change to a listed instance. Its low bits are the content
// hash, so different contents have different indexes even across nodes. The time is raised if necessary,
// so that the index never decreases on this node.
func (g *indexGenerator) next(newest int64, hash uint64, old *cachedResponse) uint64 {
	prevIndex := g.floor.Load()
	if old != nil {
		if old.hash == hash {
			return old.index
		}
		prevIndex = max(old.index, 1)
	}

	hash &= 1<<hashBits - 1 // after the comparison, where so few bits would hide one change in a million
	index := uint64(max(newest, 1))<<hashBits | hash
	if index <= prevIndex {
		index = (prevIndex>>hashBits+1)<<hashBits | hash
	}
	return index
}

func storeMax(to *atomic.Uint64, v uint64) {
	for {
		current := to.Load()
		if current >= v || to.CompareAndSwap(current, v) {
			return
		}
	}
}
