package registry

import "time"

// ClusterView describes the rest of the cluster to Sweep.
type ClusterView struct {
	// Silent returns the time since any node last had contact with the given node.
	Silent func(node string) time.Duration
	// LostAfter is the time without contact after which a node is lost, and its instances are hidden.
	LostAfter time.Duration
	Removed   func(node string) bool // reports whether a node was removed from the cluster; may be nil
	// Owns reports whether this node is responsible for a key; all live nodes choose the same node. LiveHash
	// is a hash of the set of live peers.
	Owns     func(key uint64) bool
	LiveHash uint64
	// IsPersistent reports whether an instance is persistent, and so is in the replicated state instead of the registry.
	IsPersistent func(area, lower, id string) bool
	// IsProtected reports whether a service has a protection threshold. It may be nil.
	IsProtected func(area, lower string) bool
	// SinceAgreement is the age of the oldest removal that a peer may not know of.
	SinceAgreement time.Duration
}

const (
	// pauseThreshold is the gap between sweeps, in tenths of a second, above which the process is assumed
	// to have been paused. It could not receive heartbeats then, so the gap does not count against
	// clients.
	pauseThreshold = 40
	// sweepsPerCycle is the number of sweeps in which sweepSets visits every set once.
	sweepsPerCycle = 60
)

// Sweep applies heartbeat timeouts, detects lost nodes and drops old tombstones. Call it once a second.
func (r *Registry) Sweep(peers ClusterView) {
	r.lock()
	defer r.mu.Unlock()
	now := r.now.tenths
	if elapsed := now - r.sweptAt; r.sweptAt != 0 && elapsed > pauseThreshold {
		for slot := range r.sessions.lastHeartbeat {
			r.sessions.lastHeartbeat[slot] = min(r.sessions.lastHeartbeat[slot]+elapsed, now)
		}
	}
	r.sweptAt = now

	for slot, timeout := range r.sessions.timeout {
		if timeout != never && now-r.sessions.lastHeartbeat[slot] >= timeout {
			r.applyTimeouts(uint32(slot), now-r.sessions.lastHeartbeat[slot])
		}
	}
	r.updateLostNodes(peers)
	r.sweepSets(peers)
}

// applyTimeouts expires a session's instances or marks them critical, after silence tenths of a second
// without a heartbeat. It skips instances homed on another node, which may be receiving their heartbeats.
func (r *Registry) applyTimeouts(slot, silence uint32) {
	ss := &r.sessions
	ss.timeout[slot] = never
	nextTimeout := uint32(never)
	r.eachInSession(slot, func(s *set, i int) {
		e := s.entries[i]
		if e.home != self {
			return
		}

		timeouts := r.heads.list[e.head].timeouts
		switch {
		case timeouts.Remove > 0 && silence >= timeouts.Remove:
			e.dead = true
			r.put(s, i, true /* found */, e, source{})
			return
		case timeouts.Unhealthy > 0 && silence >= timeouts.Unhealthy && e.status() != Critical:
			e.setStatus(Critical)
			r.put(s, i, true /* found */, e, source{})
		}
		nextTimeout = min(nextTimeout, timeouts.nextTimeout(e.status()))
	})

	if ss.list[slot].live > 0 {
		ss.timeout[slot] = nextTimeout
	}
}

// updateLostNodes records which nodes are lost, which hides their instances. Instances that need no
// heartbeats are taken over instead, because no client would move them to a new home.
func (r *Registry) updateLostNodes(peers ClusterView) {
	changed, anyLost := false, false
	for i, node := range r.nodes.list {
		if i == self {
			continue
		}
		isLost, isRemoved := peers.Silent(node) > peers.LostAfter, peers.Removed != nil && peers.Removed(node)
		if i >= len(r.lost) {
			r.lost, r.removed = append(r.lost, false), append(r.removed, false)
		}
		changed = changed || isLost != r.lost[i] || isRemoved != r.removed[i]
		anyLost = anyLost || isLost || isRemoved
		r.lost[i], r.removed[i] = isLost, isRemoved
	}

	if anyLost && (changed || r.sweeps%sweepsPerCycle == 0) {
		for _, s := range r.sets {
			r.takeOver(s, peers)
		}
	}
	if changed {
		for _, s := range r.sets {
			if s != nil {
				s.summary = nil
			}
		}
		r.touchAll()
	}
}

// takeOver claims this node's share of the instances that never expire and whose home is lost. Of a removed
// node it claims all passing instances, which then time out unless their clients come to another node.
func (r *Registry) takeOver(s *set, peers ClusterView) {
	if s == nil {
		return
	}
	for i := range s.entries {
		e := &s.entries[i]
		orphaned := r.lost[e.home] || (r.removed[e.home] && e.status() == Passing)
		if e.dead || e.kind != kindInstance || !orphaned || r.isHidden(e) || !peers.Owns(s.keyHash(e.id(), kindInstance)) {
			continue
		}
		// Restart the heartbeat timeout, as a registration does.
		r.sessions.lastHeartbeat[e.slot] = r.now.tenths
		r.claim(s, i)
	}
}

// isHidden reports whether an instance depends on heartbeats and its home node is lost.
func (r *Registry) isHidden(e *entry) bool {
	return int(e.home) < len(r.lost) && r.lost[e.home] && r.heads.list[e.head].timeouts.Remove != 0
}

// sweepSets cleans up a fraction of the sets, so that each is visited once a minute.
func (r *Registry) sweepSets(peers ClusterView) {
	r.sweeps++
	count := len(r.sets)
	for i := r.sweeps % sweepsPerCycle; i < count; i += sweepsPerCycle {
		if s := r.sets[i]; s != nil {
			r.sweepSet(s, peers)
		}
	}
}

// sweepSet removes orphaned check results, old tombstones, and the hidden instances of nodes lost for
// longer than TombstoneRetention.
func (r *Registry) sweepSet(s *set, peers ClusterView) {
	for i, e := range s.entries {
		if !e.dead && e.kind == kindResults && !s.hasInstance(e.id(), peers) && r.opts.Now().Sub(TimeOf(e.clock)) > time.Minute {
			e.dead = true
			r.put(s, i, true /* found */, e, source{})
		}
	}

	retention := tenthsOf(r.tombstoneRetention(s, peers))
	r.removeWhere(s, func(e *entry) bool {
		if e.dead {
			return r.sweptAt-min(e.slot, r.sweptAt) > retention
		}
		return e.kind == kindInstance && r.isHidden(e) && peers.Silent(r.nodes.list[e.home]) > r.opts.TombstoneRetention
	})
	r.counts.TombstoneBytes += s.countTombstones()
	if len(s.entries) == 0 {
		r.dropSet(s)
	}
}

// hasInstance reports whether a live ephemeral or a persistent instance has the given ID.
func (s *set) hasInstance(id string, peers ClusterView) bool {
	if e := s.findEntry(id, kindInstance); e != nil && !e.dead {
		return true
	}
	return peers.IsPersistent != nil && peers.IsPersistent(s.area, s.name.lower, id)
}
