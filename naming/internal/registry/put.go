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
		e.slot, e.part = r.now.tenths, 0
		if id := 1 + int(e.rec[0]); len(e.rec) > id {
			e.rec = strings.Clone(e.rec[:id])
		}
	}
	e.saved = r.isSaved(s, &e, found && old.saved)
	if found {
		s.entries[i] = e
	} else {
		s.appendEntry(&e)
	}
	if isAlive && r.parts.list[e.part].checked {
		s.saveResultsLike(&e)
	}
	r.ring.add(change{set: s.number, place: uint32(i), hash: hashID(e.id(), e.kind), from: from.node})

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
	r.lock()
	defer r.mu.Unlock()
	for _, s := range r.sets {
		if s == nil {
			continue
		}
		r.removeWhere(s, func(e *entry) bool {
			lives := e.home == self && r.parts.list[e.part].times.Remove != 0 // its client would be silent by now
			return !e.dead && !lives && !seen[s.keyHash(e.id(), e.kind)] && TimeOf(e.clock).Before(alone)
		})
	}
}

// removeWhere forgets entries without a trace. The others keep their order.
func (r *Registry) removeWhere(s *set, unwanted func(e *entry) bool) {
	kept := 0
	for i := range s.entries {
		e := &s.entries[i]
		if unwanted(e) {
			r.uncount(s, e)
			continue
		}
		s.entries[kept] = *e
		kept++
	}

	if kept < len(s.entries) {
		s.entries = slices.Delete(s.entries, kept, len(s.entries))
		s.rebuildIndex()
	}
}

// uncount takes an entry out of all that is counted beside the entries.
func (r *Registry) uncount(s *set, old *entry) {
	if old.dead {
		if old.kind == instance {
			r.counts.Ends--
		}
		return
	}

	key := s.keyHash(old.id(), old.kind)
	r.digest[key>>(64-bucketBits)] -= r.hashOf(key, old)
	if r.parts.list[old.part].checked {
		s.checked--
	}
	r.leave(s, old)
	r.parts.release(old.part)
	if old.kind == instance {
		s.live--
		r.counts.Instances--
	}
	if old.saved {
		r.toSave.Add(1)
	}

	s.summary = nil
	r.changed(s.name)
}
