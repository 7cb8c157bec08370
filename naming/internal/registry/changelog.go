package registry

import "nekoq/internal/wake"

// changeLog is a ring buffer of recent changes, for replication. A change only refers to its entry, which
// is read when it is sent, so an entry that changed several times is sent once.
type changeLog struct {
	list     []change
	next     uint64 // position of the next change
	capacity int
	added    wake.Broadcast // notified by each change
}

// change refers to a changed entry. It has no pointers, so the garbage collector does not scan the log.
type change struct {
	set  uint32
	pos  uint32 // the entry's position in its set at the time of the change
	hash uint32 // the entry's hash in the set's index
	from uint16 // the node from which the change was received
}

func (l *changeLog) init(size int) { l.capacity = max(size, 1) }

func (l *changeLog) add(c change) {
	if len(l.list) < l.capacity {
		l.list = append(l.list, c)
	} else {
		l.list[l.next%uint64(l.capacity)] = c
	}
	l.next++
	l.added.Notify()
}

func (l *changeLog) oldest() uint64 { return l.next - uint64(len(l.list)) }

// Position returns the position that the next change will have in the change log.
func (r *Registry) Position() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.changeLog.next
}

// Wait returns a channel that is closed once there is a change at or after pos.
func (r *Registry) Wait(pos uint64) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changeLog.next > pos {
		done := make(chan struct{})
		close(done)
		return done
	}
	return r.changeLog.added.Next()
}

// Changes returns the changes starting at pos, as a chunk of about limit bytes for the peer named to. It
// omits changes received from that peer and from the nodes in direct, which the peer follows itself.
// chunk is nil if there is nothing to send. ok is false if pos is outside the log; the peer then needs a
// copy.
func (r *Registry) Changes(pos uint64, to string, direct []string, limit int) (chunk []byte, next uint64, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	l := &r.changeLog
	if pos > l.next || pos < l.oldest() {
		return nil, l.next, false
	}

	skip := make([]bool, len(r.nodes.list))
	for _, node := range append([]string{to}, direct...) {
		if i, known := r.nodes.byValue[node]; known && i != self {
			skip[i] = true
		}
	}
	w := r.newChunkWriter()
	for ; pos < l.next && w.size() < limit; pos++ {
		c := &l.list[pos%uint64(l.capacity)]
		s := r.sets[c.set]
		if skip[c.from] || s == nil {
			continue
		}
		if e := s.findChanged(c, uint32(pos)); e != nil {
			w.add(s, e)
		}
	}
	return w.chunk(), pos, true
}

// findChanged returns the entry of the change at log position seq. It returns nil if the entry was
// removed or has changed again, in which case the later change sends it.
func (s *set) findChanged(c *change, seq uint32) *entry {
	if i := int(c.pos); i < len(s.entries) && s.entries[i].seq == seq {
		return &s.entries[i]
	}

	// Removals may have moved the entry.
	for i := range s.index.positions(c.hash) {
		if s.entries[i].seq == seq {
			return &s.entries[i]
		}
	}
	return nil
}
