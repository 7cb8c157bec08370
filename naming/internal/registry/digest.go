package registry

// Digest summarizes the table as one hash for each bucket of entries. Tables with equal digests have the
// same live entries. It is updated with each change and never recomputed.
type Digest [Buckets]uint64

const (
	bucketBits = 10
	// Buckets is the number of buckets in a Digest.
	Buckets = 1 << bucketBits
)

// Digest returns a copy of the current digest.
func (r *Registry) Digest() Digest {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.digest
}
