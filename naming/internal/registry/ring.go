package registry

// ring has the last changes by the place of their instance. Their contents are read when they
// are sent, so an instance that changes often goes out once.
type ring struct {
	list []change
	next uint64 // number of the next change
	max  int
	wake chan struct{} // closed with the next change; nil while nobody waits
}

// change has no pointer, so that the collector does not read the ring.
type change struct {
	set   uint32
	place uint32 // of its entry at that time
	hash  uint32 // of its entry in the index of the set
	from  uint16 // node that told it
}

func (g *ring) init(size int) { g.max = max(size, 1) }

func (g *ring) add(c change) {
	if len(g.list) < g.max {
		g.list = append(g.list, c)
	} else {
		g.list[g.next%uint64(g.max)] = c
	}
	g.next++
	if g.wake != nil {
		close(g.wake)
		g.wake = nil
	}
}

func (g *ring) oldest() uint64 { return g.next - uint64(len(g.list)) }

// Position is the number of the next change.
func (r *Registry) Position() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.ring.next
}

// Wait gives a channel that is closed when there are changes from a position on.
func (r *Registry) Wait(at uint64) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ring.next > at {
		done := make(chan struct{})
		close(done)
		return done
	}
	if r.ring.wake == nil {
		r.ring.wake = make(chan struct{})
	}
	return r.ring.wake
}

// Changes gives what has changed from a position on, in a chunk of about limit bytes, for a
// node that hears the nodes in has itself. chunk is nil where there is nothing for it. Not ok:
// the changes do not reach back that far, and it needs a whole copy.
func (r *Registry) Changes(at uint64, to string, has []string, limit int) (chunk []byte, next uint64, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	g := &r.ring
	if at > g.next || at < g.oldest() {
		return nil, g.next, false
	}

	skip := make([]bool, len(r.nodes.list))
	for _, node := range append([]string{to}, has...) {
		if i, known := r.nodes.of[node]; known && i != self {
			skip[i] = true
		}
	}
	w := r.newWriter()
	for ; at < g.next && w.size() < limit; at++ {
		c := &g.list[at%uint64(g.max)]
		s := r.sets[c.set]
		if skip[c.from] || s == nil {
			continue
		}
		if e := s.findChanged(c, uint32(at)); e != nil {
			w.add(s, e)
		}
	}
	return w.chunk(), at, true
}

// findChanged gives the entry of the change with the number seq. It is nil when the instance has
// changed again, since the later change has the same contents.
func (s *set) findChanged(c *change, seq uint32) *entry {
	if i := int(c.place); i < len(s.entries) && s.entries[i].seq == seq {
		return &s.entries[i]
	}

	// It may have moved.
	for i := range s.index.places(c.hash) {
		if s.entries[i].seq == seq {
			return &s.entries[i]
		}
	}
	return nil
}
