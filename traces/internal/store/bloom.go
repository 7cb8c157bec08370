package store

import "math/bits"

// With these parameters, about one lookup in 1,700 is a false positive. The probes are part of the format of the index.
const (
	bloomBytesPerHash = 2
	bloomProbes       = 8
)

// bloom is a Bloom filter of hashes, which is read in place. An empty one admits everything.
type bloom []byte

func newBloom(hashes map[uint64]struct{}) bloom {
	b := make(bloom, bloomBytesPerHash*len(hashes))
	for hash := range hashes {
		for range bloomProbes {
			i, mask := b.probe(&hash)
			b[i] |= mask
		}
	}
	return b
}

// lacks reports whether the hash is certainly not in the filter.
func (b bloom) lacks(hash uint64) bool {
	if len(b) == 0 {
		return false
	}
	for range bloomProbes {
		if i, mask := b.probe(&hash); b[i]&mask == 0 {
			return true
		}
	}
	return false
}

// probe remixes a hash by Fibonacci hashing, and returns the bit that it then selects.
func (b bloom) probe(hash *uint64) (i uint64, mask byte) {
	*hash *= 0x9e3779b97f4a7c15
	bit, _ := bits.Mul64(*hash, 8*uint64(len(b)))
	return bit / 8, 1 << (bit % 8)
}
