package registry

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/naming/api"
)

// Listing is a snapshot of the instances of a service in one area. Reading it does not lock the registry.
// DisplayName is the service name as it was first spelled.
type Listing struct {
	Area, DisplayName string
	items             []item

	head     head // caches the decoded form of headText
	headText string
}

type item struct {
	rec, head, client, results string
	version                    Version
	status                     Status
}

// NearestArea returns the index of the first area in which the service has visible instances, or -1.
func (r *Registry) NearestArea(n *Name, areas []string) int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.IndexFunc(areas, func(area string) bool {
		s := n.find(area)
		return s != nil && r.hasVisible(s)
	})
}

func (r *Registry) hasVisible(s *set) bool {
	if s.live == 0 || !slices.Contains(r.lost, true) {
		return s.live > 0
	}
	return slices.ContainsFunc(s.entries, func(e entry) bool { return e.kind == kindInstance && r.isVisible(&e) })
}

func (r *Registry) isVisible(e *entry) bool { return !e.dead && !r.isHidden(e) }

// List returns the visible instances of a service in an area, sorted by ID.
func (r *Registry) List(n *Name, area string) *Listing {
	l := &Listing{Area: area, DisplayName: n.lower}

	r.mu.RLock()
	if s := n.find(area); s != nil {
		l.DisplayName, l.items = s.displayName, make([]item, 0, s.live)
		for i := range s.entries {
			r.listEntry(l, s, &s.entries[i])
		}
	}
	r.mu.RUnlock()

	slices.SortFunc(l.items, func(a, b item) int { return strings.Compare(idOf(a.rec), idOf(b.rec)) })
	return l
}

// ListOne returns a listing with the given instance, or an empty listing if it is absent or hidden.
func (r *Registry) ListOne(area, lower, id string) *Listing {
	r.mu.RLock()
	defer r.mu.RUnlock()
	l := &Listing{Area: area}
	if s, i := r.seekAlive(area, lower, id); s != nil {
		l.DisplayName = s.displayName
		r.listEntry(l, s, &s.entries[i])
	}
	return l
}

// Liveness returns the heartbeat timeouts of an instance, and the ID of its home node.
func (r *Registry) Liveness(area, lower, id string) (timeouts Timeouts, home string, exists bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, i := r.seekAlive(area, lower, id)
	if s == nil {
		return Timeouts{}, "", false
	}
	e := &s.entries[i]
	return r.heads.list[e.head].timeouts, r.nodes.list[e.home], true
}

// listEntry appends e to the listing if it is a visible instance.
func (r *Registry) listEntry(l *Listing, s *set, e *entry) {
	if e.kind != kindInstance || !r.isVisible(e) {
		return
	}

	x := item{rec: e.rec, head: r.heads.list[e.head].text, client: r.sessions.list[e.slot].client, version: r.version(e), status: e.status()}
	if checks := s.findEntry(e.id(), kindResults); checks != nil && r.isVisible(checks) {
		x.results = checks.rec
	}
	l.items = append(l.items, x)
}

// Len returns the number of instances.
func (l *Listing) Len() int { return len(l.items) }

// Status returns the status of instance i according to its heartbeats, ignoring checks.
func (l *Listing) Status(i int) Status { return l.items[i].status }

// Results returns the latest check results of instance i.
func (l *Listing) Results(i int) []Result {
	if l.items[i].results == "" {
		return nil
	}
	list, _ := readResults(l.items[i].results)
	return list
}

// Read decodes instance i into out. Its tags and ports are shared with other instances and must not be modified.
func (l *Listing) Read(i int, out *api.Instance) {
	x := &l.items[i]
	if l.headText != x.head {
		l.head, _ = readHead(x.head)
		l.headText = x.head
	}
	l.head.decodeInstance(x.rec, &out.InstanceSpec)
	out.Service, out.Area, out.Node = l.DisplayName, l.Area, l.head.node
	out.Client, _ = SplitKey(x.client)
	out.Registered, out.Token = TimeOf(x.version.Clock), x.version.String()
	if out.Client == "" {
		out.Client = OwnClient(l.Area, l.DisplayName, out.ID)
	}
}

// Summary describes a service in one area, for lists of services.
type Summary struct {
	Area, DisplayName string
	Instances         int
	Healthy           int // according to heartbeats, ignoring checks
	Offline           int // disabled or with the weight 0, ignoring overrides; not counted in Healthy
	Tags              []string
	Digest            uint64 // of the versions of the instances
}

// Summaries returns all services with visible instances, sorted by name and area. The summaries are
// cached and must not be modified.
func (r *Registry) Summaries() []*Summary {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]*Summary, 0, len(r.sets))
	for _, s := range r.sets {
		if s == nil || !r.hasVisible(s) {
			continue
		}
		if s.summary == nil {
			s.summary = r.summarize(s)
		}
		out = append(out, s.summary)
	}
	slices.SortFunc(out, func(a, b *Summary) int {
		return cmp.Or(strings.Compare(lower(a.DisplayName), lower(b.DisplayName)), strings.Compare(a.Area, b.Area))
	})
	return out
}

func (r *Registry) summarize(s *set) *Summary {
	sum := &Summary{Area: s.area, DisplayName: s.displayName}
	offlineByHead, tags := map[uint32]bool{}, map[string]bool{}
	for i := range s.entries {
		e := &s.entries[i]
		if e.kind != kindInstance || !r.isVisible(e) {
			continue
		}

		offline, seen := offlineByHead[e.head]
		if !seen {
			h, _ := readHead(r.heads.list[e.head].text)
			offline = h.disabled || h.weight == 0
			offlineByHead[e.head] = offline
			for _, tag := range h.tags {
				tags[tag] = true
			}
		}

		sum.Instances++
		sum.Digest += Mix(s.keyHash(e.id(), e.kind), r.version(e).hash())
		if offline {
			sum.Offline++
		} else if e.status() != Critical {
			sum.Healthy++
		}
	}

	sum.Tags = slices.Sorted(maps.Keys(tags))
	return sum
}

// EachClientInstance calls f, with the read lock held, for the visible instances of all clients whose ID starts with
// client. If exact is set, the ID must equal client.
func (r *Registry) EachClientInstance(client string, exact bool, f func(area, service, id, client string)) {
	r.mu.RLock()
	defer r.mu.RUnlock()

	r.sessions.byClient.Ascend(client, func(key string, slot uint32) bool {
		name, _ := SplitKey(key)
		if !strings.HasPrefix(name, client) || (exact && name != client) {
			return false
		}
		r.eachInSession(slot, func(s *set, i int) {
			if e := &s.entries[i]; r.isVisible(e) {
				f(s.area, s.displayName, e.id(), name)
			}
		})
		return true
	})
}

// HasChecks reports whether a service has instances with checks in an area.
func (r *Registry) HasChecks(n *Name, area string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := n.find(area)
	return s != nil && s.checked > 0
}

// EachChecked calls f for each area and service that has instances with checks. The lock is not held while f runs.
func (r *Registry) EachChecked(f func(area, lower string)) {
	r.mu.RLock()
	var all [][2]string
	for _, s := range r.sets {
		if s != nil && s.checked > 0 {
			all = append(all, [2]string{s.area, s.name.lower})
		}
	}
	r.mu.RUnlock()
	for _, x := range all {
		f(x[0], x[1])
	}
}
