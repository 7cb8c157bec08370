package registry

import (
	"slices"
	"strings"
	"time"
)

// source is the origin of a change. The zero value means this node.
type source struct {
	node   uint16
	isCopy bool // the change is part of a bulk copy, and stays out of the history
}

// put stores e at position i of the set; i and found are the results of seek. It also updates the digest,
// counters, sessions, change log and history, and notifies watchers.
func (r *Registry) put(s *set, i int, found bool, e entry, from source) {
	var old entry
	if found {
		old = s.entries[i]
	}

	// Replace the old entry's contribution to the digest.
	key := s.keyHash(e.id(), e.kind)
	bucket := &r.digest[key>>(64-bucketBits)]
	if found {
		*bucket -= r.digestHash(key, &old)
	}
	*bucket += r.digestHash(key, &e)

	wasAlive, isAlive := found && !old.dead, !e.dead
	r.updateCounts(s, &e, wasAlive, isAlive)
	if wasAlive && r.heads.list[old.head].hasChecks {
		s.checked--
	}
	if isAlive && r.heads.list[e.head].hasChecks {
		s.checked++
	}
	e.seq = uint32(r.changeLog.next)
	r.clock = max(r.clock, e.clock)

	// The new entry joins its session before the old one leaves, so that a session that stays
	// is not closed in between.
	if isAlive {
		r.heads.retain(e.head)
		r.joinSession(s, &e)
	} else {
		e.slot, e.head = r.now.tenths, 0
		if id := 1 + int(e.rec[0]); len(e.rec) > id {
			e.rec = strings.Clone(e.rec[:id])
		}
	}
	e.saved = r.shouldSave(s, &e, found && old.saved)
	if wasAlive && needsClient(s, &old) {
		r.unsavedSum.Add(-key)
	}
	if isAlive && needsClient(s, &e) {
		r.unsavedSum.Add(key)
	}
	if found {
		s.entries[i] = e
	} else {
		s.appendEntry(&e)
	}
	if isAlive && r.heads.list[e.head].hasChecks {
		s.syncResultsSaved(&e)
	}
	r.changeLog.add(change{set: s.number, pos: uint32(i), hash: hashID(e.id(), e.kind), from: from.node})

	if isVisibleChange(&old, &e, wasAlive, isAlive) {
		s.summary = nil
		if e.saved || old.saved {
			r.savedChanges.Add(1)
		}
		if !from.isCopy {
			r.recordHistory(s, &old, &e, wasAlive, isAlive)
		}
		r.notifyEntryChanged(s, &e)
	}
	if wasAlive {
		r.leaveSession(s, &old, isAlive && e.slot == old.slot)
		r.heads.release(old.head)
	}
}

func (r *Registry) updateCounts(s *set, e *entry, wasAlive, isAlive bool) {
	if e.kind != kindInstance {
		return
	}
	if isAlive && !wasAlive {
		s.live++
		r.counts.Instances++
		r.byArea[s.area]++
	}
	if wasAlive && !isAlive {
		s.live--
		r.counts.Instances--
		r.byArea[s.area]--
		if r.byArea[s.area] == 0 {
			delete(r.byArea, s.area)
		}
	}
}

// isVisibleChange reports whether queries can see the difference between old and e. They do not see the
// home node, which behind a load balancer can change with every heartbeat.
func isVisibleChange(old, e *entry, wasAlive, isAlive bool) bool {
	if !wasAlive && !isAlive {
		return false
	}
	return wasAlive != isAlive || old.clock != e.clock || old.run != e.run || old.status() != e.status()
}

// KeepOnly removes the live entries whose key hashes are not in seen, the keys that a peer has. It is for
// a node that was isolated for so long that its peers have dropped the tombstones it missed. Instances
// that send heartbeats to this node are kept, and so are entries created since isolatedSince.
func (r *Registry) KeepOnly(seen map[uint64]bool, isolatedSince time.Time) {
	r.lock()
	defer r.mu.Unlock()
	for _, s := range r.sets {
		if s == nil {
			continue
		}
		r.removeWhere(s, func(e *entry) bool {
			heartbeatsHere := e.home == self && r.heads.list[e.head].timeouts.Remove != 0 // would have expired if its client had stopped
			return !e.dead && !heartbeatsHere && !seen[s.keyHash(e.id(), e.kind)] && TimeOf(e.clock).Before(isolatedSince)
		})
	}
}

// removeWhere removes the matching entries without leaving tombstones. The other entries keep their order.
func (r *Registry) removeWhere(s *set, shouldRemove func(e *entry) bool) {
	kept := 0
	for i := range s.entries {
		e := &s.entries[i]
		if shouldRemove(e) {
			r.releaseEntry(s, e)
			continue
		}
		s.entries[kept] = *e
		kept++
	}

	if kept < len(s.entries) {
		s.entries = slices.Delete(s.entries, kept, len(s.entries))
		if kept < cap(s.entries)/4 {
			s.entries = slices.Clone(s.entries) // releases the unused space
		}
		s.rebuildIndex()
	}
}

// releaseEntry updates the digest, counters and sessions for an entry that is being removed, and notifies watchers.
func (r *Registry) releaseEntry(s *set, old *entry) {
	if old.dead {
		return
	}

	key := s.keyHash(old.id(), old.kind)
	r.digest[key>>(64-bucketBits)] -= r.digestHash(key, old)
	if r.heads.list[old.head].hasChecks {
		s.checked--
	}
	r.leaveSession(s, old, false /* replaced */)
	r.heads.release(old.head)
	r.updateCounts(s, old, true /* wasAlive */, false /* isAlive */)
	if old.saved {
		r.savedChanges.Add(1)
	}
	if needsClient(s, old) {
		r.unsavedSum.Add(-key)
	}

	s.summary = nil
	r.notifyEntryChanged(s, old)
}
