package registry

import (
	"slices"
	"strings"
)

// sessions are the clients whose heartbeats keep instances alive. A heartbeat stores one
// number, and one pass over all numbers finds who is late: with a million sessions that takes
// 2 ms, where a heap or a wheel of timers would cost more at each heartbeat.
type sessions struct {
	of   map[string]uint32 // by client
	list []session         // by slot; 0 is none
	free []uint32
	used int

	heard []uint32 // by slot: when the client was last heard, in tenths since the start
	due   []uint32 // by slot: the silence after which something happens to its instances here

	ousted ousted
}

// session is one client.
type session struct {
	client string // "" for one that is its only instance's own
	first  uint32 // set that it has instances in
	more   []uint32
	live   uint32 // instances
	away   uint32 // of them those that are at home at another node
	// sum of the hashes of its versions: heartbeats name all of them, so one comparison tells
	// that this node knows what the client knows.
	sum uint64
	// silent: there are instances that are critical because nothing was heard.
	silent bool
}

func (x *sessions) init() {
	x.of, x.list, x.heard, x.due = map[string]uint32{}, make([]session, 1), make([]uint32, 1), []uint32{never}
}

// open gives the session of a client, a new one where there is none or the client is "".
func (r *Registry) open(client string) uint32 {
	x := &r.sessions
	if slot := x.of[client]; slot != 0 {
		return slot
	}

	var slot uint32
	if last := len(x.free) - 1; last >= 0 {
		slot = x.free[last]
		x.free = x.free[:last]
	} else {
		slot = uint32(len(x.list))
		x.list = append(x.list, session{})
		x.heard = append(x.heard, 0)
		x.due = append(x.due, never)
	}

	client = strings.Clone(client)
	x.list[slot] = session{client: client}
	x.heard[slot], x.due[slot] = r.now.tenths, never
	if client != "" {
		x.of[client] = slot
	}
	x.used++
	return slot
}

// closeUnused drops a session that got no instance.
func (r *Registry) closeUnused(slot uint32) {
	x := &r.sessions
	if s := &x.list[slot]; slot != 0 && s.live == 0 {
		if s.client != "" {
			delete(x.of, s.client)
		}
		*s = session{}
		x.due[slot] = never
		x.free = append(x.free, slot)
		x.used--
	}
}

// join counts an instance to its session.
func (r *Registry) join(s *set, e *entry) {
	if e.kind != instance {
		return
	}
	x := &r.sessions.list[e.slot]
	x.live++
	x.sum += r.version(e).hash()
	if e.status() == Critical {
		x.silent = true
	}
	switch {
	case x.first == s.number || slices.Contains(x.more, s.number):
	case x.first == 0:
		x.first = s.number
	default:
		x.more = append(x.more, s.number)
	}

	if e.home != self {
		x.away++
		return
	}
	due := &r.sessions.due[e.slot]
	*due = min(*due, r.parts.list[e.part].times.next(e.status()))
}

func (r *Registry) leave(s *set, e *entry) {
	if e.kind != instance {
		return
	}
	x := &r.sessions.list[e.slot]
	x.live--
	x.sum -= r.version(e).hash()
	if e.home != self {
		x.away--
	}
	if x.live == 0 {
		r.closeUnused(e.slot)
	}
}

// eachOf calls f with every living instance of a session. f may put it anew.
func (r *Registry) eachOf(slot uint32, f func(s *set, i int)) {
	x := &r.sessions.list[slot]
	sets := append(append(make([]uint32, 0, 8), x.first), x.more...)
	for _, number := range sets {
		s := r.sets[number]
		if s == nil {
			continue // it is gone, and the session does without it
		}
		for i := range s.entries {
			if e := &s.entries[i]; e.slot == slot && !e.dead && e.kind == instance {
				f(s, i)
			}
		}
	}
}
