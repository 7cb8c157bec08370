package registry

import "strings"

// conflicts records the registrations that another client has replaced. If two processes use the same
// instance ID, the earlier one learns of the conflict instead of registering again forever.
type conflicts struct {
	byVersion map[uint64]string // hash of the replaced version → the newer client
	createdAt uint32            // when byVersion was last reset, in tenths of a second
}

const (
	maxConflicts      = 10_000
	conflictRetention = 10 * 600 // 10 minutes, in tenths of a second
)

// recordConflict records that client replaces the instance old, if old belongs to a different named client.
func (r *Registry) recordConflict(old *entry, client string) {
	prevClient := r.sessions.list[old.slot].client
	if prevClient == "" || client == "" || prevClient == client {
		return
	}
	c := &r.sessions.conflicts
	if c.byVersion == nil || len(c.byVersion) >= maxConflicts || r.now.tenths-c.createdAt > conflictRetention {
		c.byVersion, c.createdAt = map[uint64]string{}, r.now.tenths
	}
	c.byVersion[r.version(old).hash()] = client
}

// replacedBy returns a client that has replaced one of the versions and still has a session, or "".
func (r *Registry) replacedBy(versions []Version) string {
	for _, v := range versions {
		if client, ok := r.sessions.conflicts.byVersion[v.hash()]; ok && r.sessions.slotOf(client) != 0 {
			client, _ = SplitKey(client)
			return client
		}
	}
	return ""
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
