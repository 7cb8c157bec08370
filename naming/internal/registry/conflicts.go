package registry

import (
	"cmp"
	"strings"
)

// conflicts records the registrations that another client has replaced. If two processes use the same
// instance ID, the earlier one learns of the conflict instead of registering again forever.
type conflicts struct {
	byClient  map[string]map[Version]instanceName // the earlier client's ID → its replaced versions
	count     int
	createdAt uint32 // when byClient was last reset, in tenths of a second
}

type instanceName struct{ area, lower, id string }

const (
	maxConflicts      = 10_000
	conflictRetention = 10 * 600 // 10 minutes, in tenths of a second
)

// recordConflict records that client replaces the instance at i, if that belongs to a different named client.
func (r *Registry) recordConflict(s *set, i int, client string) {
	old := &s.entries[i]
	if prevClient := r.sessions.list[old.slot].client; prevClient != "" && prevClient != client {
		r.recordReplaced(prevClient, r.version(old), instanceName{s.area, s.name.lower, old.id()})
	}
}

func (r *Registry) recordReplaced(key string, v Version, name instanceName) {
	client, _ := SplitKey(key)
	c := &r.sessions.conflicts
	if c.byClient == nil || c.count >= maxConflicts || r.now.tenths-c.createdAt > conflictRetention {
		*c = conflicts{byClient: map[string]map[Version]instanceName{}, createdAt: r.now.tenths}
	}
	if c.byClient[client] == nil {
		c.byClient[client] = map[Version]instanceName{}
	}

	name.id = strings.Clone(name.id) // or it would keep the whole record in memory
	c.byClient[client][v] = name
	c.count++
}

// replacedBy returns a client that holds an instance in place of the given client, if all of the versions were
// replaced. Otherwise it returns "", because the client has something to register again.
func (r *Registry) replacedBy(key string, versions []Version) (successor string) {
	client, _ := SplitKey(key) // a client without a session has no known owner
	for _, v := range versions {
		name, replaced := r.sessions.conflicts.byClient[client][v]
		if !replaced {
			return ""
		}
		s, i := r.seekAlive(name.area, name.lower, name.id)
		if s == nil || r.sessions.list[s.entries[i].slot].client == key {
			return ""
		}
		successor = r.clientOf(s, i)
	}
	return successor
}

// WasReplaced reports whether another client has recently registered an instance in place of the client with the given ID.
func (r *Registry) WasReplaced(client, area, lower, id string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, name := range r.sessions.conflicts.byClient[client] {
		if name == (instanceName{area, lower, id}) {
			return true
		}
	}
	return false
}

// IsSuperseded reports whether x restores an instance that another client has registered since. Register ignores it.
func (r *Registry) IsSuperseded(client string, x *Registration) bool {
	if x.Restores == 0 {
		return false
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, i := r.seekAlive(x.Area, lower(x.Service), x.Spec.ID)
	return s != nil && r.supersedes(&s.entries[i], x.sessionKey(client), x)
}

// supersedes reports whether the live entry e is another client's, and later than the registration that x restores.
func (r *Registry) supersedes(e *entry, client string, x *Registration) bool {
	return x.Restores != 0 && rank(e.clock) > rank(x.Restores) && r.sessions.list[e.slot].client != client
}

// clientOf returns the ID of the client that holds the live instance at i.
func (r *Registry) clientOf(s *set, i int) string {
	e := &s.entries[i]
	client, _ := SplitKey(r.sessions.list[e.slot].client)
	return cmp.Or(client, OwnClient(s.area, s.name.lower, e.id()))
}

// ClientOf returns the ID of the client that holds an instance, or "" if there is no such instance.
func (r *Registry) ClientOf(area, lower, id string) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, i := r.seekAlive(area, lower, id)
	if s == nil {
		return ""
	}
	return r.clientOf(s, i)
}

// SplitClient parses a name that OwnClient returned.
func SplitClient(client string) (area, service, id string, ok bool) {
	area, rest, ok := strings.Cut(client, "/")
	if !ok {
		return "", "", "", false
	}
	service, id, ok = strings.Cut(rest, "/")
	return area, service, id, ok
}

// OwnClient returns the client name, area/service/id, of an instance that was registered without a client.
func OwnClient(area, service, id string) string { return area + "/" + lower(service) + "/" + id }

func lower(service string) string { return strings.ToLower(service) }
