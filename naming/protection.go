package naming

import (
	"slices"
	"sync"
	"time"

	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
)

// lastGoodList holds the healthy instances from the last time that a service met its protection threshold.
type lastGoodList struct {
	list  []candidate
	since time.Time // when protection began; zero while it is inactive
}

// applyProtection enforces a service's protection threshold. If too few instances are healthy, it merges
// the last good list into list, for at most Config.ProtectFor. Deregistered instances are not restored.
// expires is the end of the protection. cache.mu must be held.
func (q *queryCache) applyProtection(
	n *registry.Name, cache *responseCache, area string, list []candidate, d *table.Directory,
) (out []candidate, protected bool, expires time.Time) {
	definition := d.Service(area, n.Lower())
	if !hasProtection(definition) {
		delete(cache.lastGood, area)
		return list, false, time.Time{}
	}

	healthy := 0
	for i := range list {
		if list[i].isHealthy() && list[i].acceptsTraffic() {
			healthy++
		}
	}
	g := cache.lastGood[area]
	if g != nil {
		g.list = slices.DeleteFunc(slices.Clone(g.list), func(c candidate) bool {
			_, present := searchByID(list, c.ID)
			return !present && (c.Persistent || q.catalog.registry.WasDeregistered(area, n.Lower(), c.ID))
		})
	}
	if g == nil || float64(healthy) >= definition.Protect*float64(len(g.list)) {
		if cache.lastGood == nil {
			cache.lastGood = map[string]*lastGoodList{}
		}
		cache.lastGood[area] = &lastGoodList{
			list: slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return !c.isHealthy() || !c.acceptsTraffic() }),
		}
		return list, false, time.Time{}
	}

	now := q.clock.Now()
	if g.since.IsZero() {
		g.since = now
	}
	end := g.since.Add(q.config().ProtectFor)
	if !now.Before(end) {
		return list, false, time.Time{} // protection has expired; serve the actual list
	}
	q.protected.Inc()
	q.protectionDeadlines.add(n.Lower(), end)
	merged := slices.Clone(list)
	for _, c := range g.list {
		if at, present := searchByID(list, c.ID); !present {
			merged = append(merged, c)
		} else if !merged[at].isHealthy() {
			merged[at].Status = c.Status
			merged[at].Reason = "protected: " + merged[at].Reason
		}
	}
	sortByID(merged)
	return merged, true, end
}

// hasProtection reports whether a definition, which may be nil, sets a protection threshold.
func hasProtection(definition *table.Service) bool {
	return definition != nil && definition.Protect != 0
}

// trimLastGood drops the last good lists that are no longer needed. From the others it removes the deregistered
// instances, because their tombstones may be gone by the next query. cache.mu must be held.
func (q *queryCache) trimLastGood(n *registry.Name, cache *responseCache) {
	for area, g := range cache.lastGood {
		if !hasProtection(q.catalog.directory().Service(area, n.Lower())) {
			delete(cache.lastGood, area)
			continue
		}
		g.list = slices.DeleteFunc(g.list, func(c candidate) bool {
			return !c.Persistent && q.catalog.registry.WasDeregistered(area, n.Lower(), c.ID)
		})
	}
}

// expireProtections wakes the watchers of the services whose protection has ended.
func (q *queryCache) expireProtections() {
	for _, lower := range q.protectionDeadlines.popExpired(q.clock.Now()) {
		q.catalog.registry.Touch(lower)
	}
}

// protectionDeadlines records when the protection of each service expires, so that its watchers are then
// sent the actual list.
type protectionDeadlines struct {
	mu        sync.Mutex
	byService map[string]time.Time
}

func (e *protectionDeadlines) add(lower string, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byService == nil {
		e.byService = map[string]time.Time{}
	}
	e.byService[lower] = at
}

func (e *protectionDeadlines) popExpired(now time.Time) (out []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for lower, at := range e.byService {
		if !now.Before(at) {
			out = append(out, lower)
			delete(e.byService, lower)
		}
	}
	return out
}
