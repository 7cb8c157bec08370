package registry

import "time"

// Others is what a node knows of the other nodes.
type Others struct {
	// Silent gives for how long nobody has heard a node.
	Silent func(node string) time.Duration
	// LostAfter is the silence after which its instances are hidden.
	LostAfter time.Duration
	// Takes tells whether this node looks after what a key names: all live nodes choose the
	// same one. Live is another number when other nodes live.
	Takes func(key uint64) bool
	Live  uint64
	// Logged tells whether an instance is in the replicated state, which the registry has
	// nothing of.
	Logged func(area, lower, id string) bool
}

const (
	// frozenAfter is how late a sweep must be, in tenths, to show that the process stood still:
	// it has heard nobody then, and it is not the clients who were silent.
	frozenAfter = 40
	// slowRounds is in how many sweeps every set is looked at once.
	slowRounds = 60
)

// Sweep does what time brings; it is called once a second.
func (r *Registry) Sweep(o Others) {
	r.lock()
	defer r.mu.Unlock()
	now := r.now.tenths
	if late := now - r.sweptAt; r.sweptAt != 0 && late > frozenAfter {
		for slot := range r.sessions.heard {
			r.sessions.heard[slot] = min(r.sessions.heard[slot]+late, now)
		}
	}
	r.sweptAt = now

	for slot, due := range r.sessions.due {
		if due != never && now-r.sessions.heard[slot] >= due {
			r.judge(uint32(slot), now-r.sessions.heard[slot])
		}
	}
	r.hide(o)
	r.sweepSets(o)
}

// judge ends the instances of a client that is silent for too long, or makes them critical.
// Only those that are at home here: a client that nobody hears here may be heard elsewhere.
func (r *Registry) judge(slot, silence uint32) {
	x := &r.sessions
	x.due[slot] = never
	left := uint32(never)
	r.eachOf(slot, func(s *set, i int) {
		e := s.entries[i]
		if e.home != self {
			return
		}

		times := r.parts.list[e.part].times
		switch {
		case times.Remove > 0 && silence >= times.Remove:
			e.dead = true
			r.put(s, i, true, e, source{})
			return
		case times.Unhealthy > 0 && silence >= times.Unhealthy && e.status() != Critical:
			e.setStatus(Critical)
			r.put(s, i, true, e, source{})
		}
		left = min(left, times.next(e.status()))
	})

	if x.list[slot].live > 0 {
		x.due[slot] = left
	}
}

// hide hides the instances of nodes that are lost, and takes over those that no heartbeat keeps
// alive: their clients would not come.
func (r *Registry) hide(o Others) {
	changed, lost := false, false
	for i, node := range r.nodes.list {
		if i == self {
			continue
		}
		hidden := o.Silent(node) > o.LostAfter
		if i >= len(r.hidden) {
			r.hidden = append(r.hidden, false)
		}
		changed = changed || hidden != r.hidden[i]
		lost = lost || hidden
		r.hidden[i] = hidden
	}

	if lost && (changed || r.swept%slowRounds == 0) {
		for _, s := range r.sets {
			r.takeOver(s, o)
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

func (r *Registry) takeOver(s *set, o Others) {
	if s == nil {
		return
	}
	for i := range s.entries {
		e := &s.entries[i]
		if e.dead || e.kind != instance || !r.hidden[e.home] || r.isHidden(e) || !o.Takes(s.keyHash(e.id(), instance)) {
			continue
		}
		// The client has as long as after a registration to be heard here.
		r.sessions.heard[e.slot] = r.now.tenths
		r.claim(s, i)
	}
}

// isHidden tells whether an instance lives by the heartbeats that a lost node hears.
func (r *Registry) isHidden(e *entry) bool {
	return int(e.home) < len(r.hidden) && r.hidden[e.home] && r.parts.list[e.part].times.Remove != 0
}

// sweepSets looks at a part of the sets, for what may wait a minute.
func (r *Registry) sweepSets(o Others) {
	r.swept++
	count := len(r.sets)
	for i := r.swept % slowRounds; i < count; i += slowRounds {
		if s := r.sets[i]; s != nil {
			r.sweepSet(s, o)
		}
	}
}

func (r *Registry) sweepSet(s *set, o Others) {
	for i, e := range s.entries {
		if !e.dead && e.kind == results && !s.hasInstance(e.id(), o) && r.opts.Now().Sub(TimeOf(e.clock)) > time.Minute {
			e.dead = true
			r.put(s, i, true, e, source{})
		}
	}

	kept := tenthsOf(r.opts.EndsKept)
	r.removeWhere(s, func(e *entry) bool {
		if e.dead {
			return r.sweptAt-min(e.slot, r.sweptAt) > kept
		}
		return e.kind == instance && r.isHidden(e) && o.Silent(r.nodes.list[e.home]) > r.opts.EndsKept
	})
	if len(s.entries) == 0 {
		r.dropSet(s)
	}
}

// hasInstance tells whether results belong to an instance that is there.
func (s *set) hasInstance(id string, o Others) bool {
	if e := s.findEntry(id, instance); e != nil && !e.dead {
		return true
	}
	return o.Logged != nil && o.Logged(s.area, s.name.lower, id)
}
