package registry

import (
	"strings"

	"github.com/tidwall/btree"
)

// sessions tracks the clients whose heartbeats keep instances alive. A heartbeat stores one timestamp,
// and Sweep scans all timestamps for timeouts. The scan takes 2 ms for a million sessions; a heap or
// timer wheel would make every heartbeat more expensive.
type sessions struct {
	byClient btree.Map[string, uint32] // client → slot
	members  *btree.BTreeG[member]
	list     []session // by slot; 0 is unused
	free     []uint32
	used     int

	lastHeartbeat []uint32 // by slot, in tenths of a second since Registry.start
	timeout       []uint32 // by slot: the shortest pending timeout of the instances homed on this node

	conflicts conflicts
}

// session is the state of one client.
type session struct {
	client string // see ClientKey; empty for an instance that is its own client and has no owner
	live   uint32 // live instances
	remote uint32 // live instances homed on another node
	// versionSum is the sum of the hashes of the instances' versions. A heartbeat lists all versions, so
	// one comparison shows whether this node and the client agree.
	versionSum uint64
	// timedOut means that some instances are critical for lack of heartbeats.
	timedOut bool
}

// member links a session to one of its live instances.
type member struct {
	slot, set uint32
	id        string
}

func (m member) less(other member) bool {
	if m.slot != other.slot {
		return m.slot < other.slot
	}
	if m.set != other.set {
		return m.set < other.set
	}
	return m.id < other.id
}

func (ss *sessions) init() {
	ss.list, ss.lastHeartbeat, ss.timeout = make([]session, 1), make([]uint32, 1), []uint32{never}
	ss.members = btree.NewBTreeGOptions(member.less, btree.Options{NoLocks: true})
}

// slotOf returns the slot of a client's session, or 0.
func (ss *sessions) slotOf(client string) uint32 {
	slot, _ := ss.byClient.Get(client)
	return slot
}

// nextSet returns the lowest number above after of a set in which a session has instances, or 0.
func (ss *sessions) nextSet(slot, after uint32) (number uint32) {
	ss.members.Ascend(member{slot: slot, set: after + 1}, func(m member) bool {
		if m.slot == slot {
			number = m.set
		}
		return false
	})
	return number
}

// openSession returns the slot of a client's session. It creates a session if the client has none or is "".
func (r *Registry) openSession(client string) uint32 {
	ss := &r.sessions
	if slot := ss.slotOf(client); slot != 0 {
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
		ss.byClient.Set(client, slot)
	}
	ss.used++
	return slot
}

// sessionFor returns the session of a new version of the entry at i. A live instance that stays its own client keeps its session.
func (r *Registry) sessionFor(client string, s *set, i int, alive bool) uint32 {
	if client == "" && alive && r.sessions.list[s.entries[i].slot].client == "" {
		return s.entries[i].slot
	}
	return r.openSession(client)
}

func (r *Registry) closeSessionIfEmpty(slot uint32) {
	ss := &r.sessions
	if s := &ss.list[slot]; slot != 0 && s.live == 0 {
		if s.client != "" {
			ss.byClient.Delete(s.client)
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
	r.sessions.members.Set(member{e.slot, s.number, e.id()})

	if e.home != self {
		sess.remote++
		return
	}
	timeout := &r.sessions.timeout[e.slot]
	*timeout = min(*timeout, r.heads.list[e.head].timeouts.nextTimeout(e.status()))
}

// leaveSession removes an instance from its session, and closes the session if it was the last.
// replaced means that a newer entry of the instance has joined the same session.
func (r *Registry) leaveSession(s *set, e *entry, replaced bool) {
	if e.kind != kindInstance {
		return
	}
	if !replaced {
		r.sessions.members.Delete(member{e.slot, s.number, e.id()})
	}

	sess := &r.sessions.list[e.slot]
	sess.live--
	sess.versionSum -= r.version(e).hash()
	if e.home != self {
		sess.remote--
	}
	r.closeSessionIfEmpty(e.slot)
}

// eachInSession calls f for every live instance of a session. f may replace the entry with put.
func (r *Registry) eachInSession(slot uint32, f func(s *set, i int)) {
	members := make([]member, 0, 8)
	r.sessions.members.Ascend(member{slot: slot}, func(m member) bool {
		if m.slot == slot {
			members = append(members, m)
		}
		return m.slot == slot
	})

	for _, m := range members {
		s := r.sets[m.set]
		i, _ := s.seek(m.id, kindInstance)
		f(s, i)
	}
}

const ownerSeparator = "\x00" // no client ID contains it

// ClientKey returns the key of a client's session. owner may be "". Two users who choose the same ID have
// two sessions, so that nodes need not agree on who was first.
func ClientKey(client, owner string) string {
	if owner == "" {
		return client
	}
	return client + ownerSeparator + owner
}

// SplitKey is the inverse of ClientKey.
func SplitKey(key string) (client, owner string) {
	client, owner, _ = strings.Cut(key, ownerSeparator)
	return client, owner
}

// FindClient returns the key of a session with a client ID: that of user, or else one without an owner, or
// else another user's. If there is none, it returns the key for user.
func (r *Registry) FindClient(client, user string) string {
	r.mu.RLock()
	defer r.mu.RUnlock()

	found := ClientKey(client, user)
	for _, key := range []string{found, client} {
		if r.clientSlot(key) != 0 {
			return key
		}
	}
	r.sessions.byClient.Ascend(client+ownerSeparator, func(key string, _ uint32) bool {
		if strings.HasPrefix(key, client+ownerSeparator) {
			found = key
		}
		return false
	})
	return found
}

// OwnerOf returns the owner of an instance's client, or "".
func (r *Registry) OwnerOf(area, lower, id string) (owner string) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if s, i := r.seekAlive(area, lower, id); s != nil {
		_, owner = SplitKey(r.sessions.list[s.entries[i].slot].client)
	}
	return owner
}
