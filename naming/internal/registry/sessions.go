package registry

import (
	"slices"
	"strings"
)

// sessions tracks the clients whose heartbeats keep instances alive. A heartbeat stores one timestamp,
// and Sweep scans all timestamps for timeouts. The scan takes 2 ms for a million sessions; a heap or
// timer wheel would make every heartbeat more expensive.
type sessions struct {
	byClient map[string]uint32 // client → slot
	list     []session         // by slot; 0 is unused
	free     []uint32
	used     int

	lastHeartbeat []uint32 // by slot, in tenths of a second since Registry.start
	timeout       []uint32 // by slot: the shortest pending timeout of the instances homed on this node

	conflicts conflicts
}

// session is the state of one client.
type session struct {
	client   string // empty for an instance that is its own client
	firstSet uint32 // with moreSets, the sets in which the client has registered instances
	moreSets []uint32
	live     uint32 // live instances
	remote   uint32 // live instances homed on another node
	// versionSum is the sum of the hashes of the instances' versions. A heartbeat lists all versions, so
	// one comparison shows whether this node and the client agree.
	versionSum uint64
	// timedOut means that some instances are critical for lack of heartbeats.
	timedOut bool
}

func (ss *sessions) init() {
	ss.byClient, ss.list, ss.lastHeartbeat, ss.timeout = map[string]uint32{}, make([]session, 1), make([]uint32, 1), []uint32{never}
}

// openSession returns the slot of a client's session. It creates a session if the client has none or is "".
func (r *Registry) openSession(client string) uint32 {
	ss := &r.sessions
	if slot := ss.byClient[client]; slot != 0 {
		return slot
	}

	var slot uint32
	if last := len(ss.free) - 1; last >= 0 {
		slot = ss.free[last]
		ss.free = ss.free[:last]
	} else {
		slot = uint32(len(ss.list))
		ss.list = append(ss.list, session{})
		ss.lastHeartbeat = append(ss.lastHeartbeat, 0)
		ss.timeout = append(ss.timeout, never)
	}

	client = strings.Clone(client)
	ss.list[slot] = session{client: client}
	ss.lastHeartbeat[slot], ss.timeout[slot] = r.now.tenths, never
	if client != "" {
		ss.byClient[client] = slot
	}
	ss.used++
	return slot
}

func (r *Registry) closeSessionIfEmpty(slot uint32) {
	ss := &r.sessions
	if s := &ss.list[slot]; slot != 0 && s.live == 0 {
		if s.client != "" {
			delete(ss.byClient, s.client)
		}
		*s = session{}
		ss.timeout[slot] = never
		ss.free = append(ss.free, slot)
		ss.used--
	}
}

// joinSession adds a live instance to its session.
func (r *Registry) joinSession(s *set, e *entry) {
	if e.kind != kindInstance {
		return
	}
	sess := &r.sessions.list[e.slot]
	sess.live++
	sess.versionSum += r.version(e).hash()
	if e.status() == Critical {
		sess.timedOut = true
	}
	switch {
	case sess.firstSet == s.number || slices.Contains(sess.moreSets, s.number):
	case sess.firstSet == 0:
		sess.firstSet = s.number
	default:
		sess.moreSets = append(sess.moreSets, s.number)
	}

	if e.home != self {
		sess.remote++
		return
	}
	timeout := &r.sessions.timeout[e.slot]
	*timeout = min(*timeout, r.heads.list[e.head].timeouts.nextTimeout(e.status()))
}

// leaveSession removes an instance from its session, and closes the session if it was the last.
func (r *Registry) leaveSession(s *set, e *entry) {
	if e.kind != kindInstance {
		return
	}
	sess := &r.sessions.list[e.slot]
	sess.live--
	sess.versionSum -= r.version(e).hash()
	if e.home != self {
		sess.remote--
	}
	if sess.live == 0 {
		r.closeSessionIfEmpty(e.slot)
	}
}

// eachInSession calls f for every live instance of a session. f may replace the entry with put.
func (r *Registry) eachInSession(slot uint32, f func(s *set, i int)) {
	sess := &r.sessions.list[slot]
	sets := append(append(make([]uint32, 0, 8), sess.firstSet), sess.moreSets...)
	for _, number := range sets {
		s := r.sets[number]
		if s == nil {
			continue // the set has been dropped
		}
		for i := range s.entries {
			if e := &s.entries[i]; e.slot == slot && !e.dead && e.kind == kindInstance {
				f(s, i)
			}
		}
	}
}
