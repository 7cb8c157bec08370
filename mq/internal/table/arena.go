package table

// arena allocates the small keys and values of one command in blocks. The blocks double in size, so a
// command that writes few rows retains little unused memory.
type arena struct{ block []byte }

const maxArenaBlock = 4 << 10

// alloc returns an empty slice with capacity n.
func (a *arena) alloc(n int) []byte {
	if cap(a.block)-len(a.block) < n {
		a.block = make([]byte, 0, max(n, min(2*cap(a.block), maxArenaBlock)))
	}
	start := len(a.block)
	a.block = a.block[:start+n]
	return a.block[start : start : start+n]
}

func (a *arena) clone(b []byte) []byte { return append(a.alloc(len(b)), b...) }

func (a *arena) entryKey(at location) []byte { return at.appendKey(a.alloc(entryKeyBytes), at.group) }

func (a *arena) bodyKey(topic uint64, id ID) []byte {
	return appendBodyKey(a.alloc(bodyKeyBytes), topic, id)
}
