package registry

import "strings"

// ousted remembers for whom an instance of another client had to go, so that the older of two
// processes under one id is told so, and does not register again for ever.
type ousted struct {
	of map[uint64]string // hash of the version → the newer client
	at uint32            // when the map was begun
}

const (
	maxOusted  = 10_000
	oustedKept = 10 * 600 // tenths
)

func (r *Registry) oust(old *entry, client string) {
	was := r.sessions.list[old.slot].client
	if was == "" || client == "" || was == client {
		return
	}
	o := &r.sessions.ousted
	if o.of == nil || len(o.of) >= maxOusted || r.now.tenths-o.at > oustedKept {
		o.of, o.at = map[uint64]string{}, r.now.tenths
	}
	o.of[r.version(old).hash()] = client
}

// ouster gives the client that has one of the instances now, "" for none that lives.
func (r *Registry) ouster(versions []Version) string {
	for _, v := range versions {
		if client, ok := r.sessions.ousted.of[v.hash()]; ok && r.sessions.of[client] != 0 {
			return client
		}
	}
	return ""
}

// SplitClient reads the name of a client that is one instance: area/service/id.
func SplitClient(client string) (area, service, id string, ok bool) {
	area, rest, ok := strings.Cut(client, "/")
	if !ok {
		return "", "", "", false
	}
	service, id, ok = strings.Cut(rest, "/")
	return area, service, id, ok
}

// OwnClient is the name of a client that is one instance.
func OwnClient(area, service, id string) string { return area + "/" + lower(service) + "/" + id }

func lower(service string) string { return strings.ToLower(service) }
