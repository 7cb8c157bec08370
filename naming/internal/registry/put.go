package registry

import (
	"slices"
	"strings"
	"time"
)

// source says who told of a change: the peer's number, or self.
type source struct {
	node uint16
	copy bool // as a part of a whole copy: nothing for people to see
}

// put stores an entry in place of the one at i, which is the same instance if found. It keeps
// all that is counted beside the entries.
func (r *Registry) put(s *set, i int, found bool, e entry, from source) {
	var old entry
	if found {
		old = s.entries[i]
	}

	// The digest counts what is alive.
	key := s.keyHash(e.id(), e.kind)
	bucket := &r.digest[key>>(64-bucketBits)]
	if found {
		*bucket -= r.hashOf(key, &old)
	}
	*bucket += r.hashOf(key, &e)

	wasAlive, isAlive := found && !old.dead, !e.dead
	r.count(s, &e, wasAlive, isAlive, found)
	if wasAlive && r.parts.list[old.part].checked {
		s.checked--
	}
	if isAlive && r.parts.list[e.part].checked {
		s.checked++
	}
	e.seq = uint32(r.ring.next)
	r.clock = max(r.clock, e.clock)

	// The new entry joins its session before the old one leaves, so that a session that stays
	// is not closed in between.
	if isAlive {
		r.parts.keep(e.part)
		r.join(s, &e)
	} else {
		e.slot, e.part = r.tenths(), 0
		if id := 1 + int(e.rec[0]); len(e.rec) > id {
			e.rec = strings.Clone(e.rec[:id])
		}
	}
	e.saved = r.isSaved(s, i, &e, found && old.saved)
	if found {
		s.entries[i] = e
	} else {
		s.entries = slices.Insert(s.entries, i, e)
	}
	r.ring.add(change{set: s.number, place: uint32(i), from: from.node, kind: e.kind, id: e.id()})

	if visible(&old, &e, wasAlive, isAlive) {
		s.summary = nil
		if e.saved || old.saved {
			r.toSave.Add(1)
		}
		if !from.copy {
			r.remember(s, &old, &e, wasAlive, isAlive)
		}
		r.changed(s.name)
	}
	if wasAlive {
		r.leave(s, &old)
		r.parts.release(old.part)
	}
}

func (r *Registry) count(s *set, e *entry, was, is, found bool) {
	if e.kind != instance {
		return
	}
	if is && !was {
		s.live++
		r.counts.Instances++
	}
	if was && !is {
		s.live--
		r.counts.Instances--
	}
	if !is && (was || !found) {
		r.counts.Ends++
	}
	if is && !was && found {
		r.counts.Ends--
	}
}

// visible tells whether queries can see the difference. Who is home of an instance is none of
// their business: behind a balancer it changes with each heartbeat.
func visible(old, e *entry, was, is bool) bool {
	if !was && !is {
		return false
	}
	return was != is || old.clock != e.clock || old.maker != e.maker || old.status() != e.status()
}

// KeepOnly forgets what another node does not have, after a long time alone: it has ended there,
// and nobody remembers that. seen are the keys that the other node has. What is at home here
// stays, and so does what came since the node was alone.
func (r *Registry) KeepOnly(seen map[uint64]bool, alone time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sets {
		if s == nil {
			continue
		}
		for i := len(s.entries) - 1; i >= 0; i-- {
			e := &s.entries[i]
			lives := e.home == self && r.parts.list[e.part].times.Remove != 0 // its client would be silent by now
			if !e.dead && !lives && !seen[s.keyHash(e.id(), e.kind)] && TimeOf(e.clock).Before(alone) {
				r.remove(s, i)
			}
		}
	}
}

// remove forgets an entry without a trace.
func (r *Registry) remove(s *set, i int) {
	old := s.entries[i]
	if old.dead {
		if old.kind == instance {
			r.counts.Ends--
		}
		s.entries = slices.Delete(s.entries, i, i+1)
		return
	}

	key := s.keyHash(old.id(), old.kind)
	r.digest[key>>(64-bucketBits)] -= r.hashOf(key, &old)
	if r.parts.list[old.part].checked {
		s.checked--
	}
	r.leave(s, &old)
	r.parts.release(old.part)
	if old.kind == instance {
		s.live--
		r.counts.Instances--
	}
	if old.saved {
		r.toSave.Add(1)
	}
	s.entries = slices.Delete(s.entries, i, i+1)
	s.summary = nil
	r.changed(s.name)
}
