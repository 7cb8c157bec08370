package naming

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/operation"
)

// responseCache holds the query responses of one service. A response is built on demand, and is valid
// until the service changes.
type responseCache struct {
	unfiltered atomic.Pointer[cachedResponse] // lock-free path for the query without a filter

	mu       sync.Mutex
	byFilter map[string]*cachedResponse // by filterKey
	lastGood map[string]*lastGoodList   // by area; only with a protection threshold
	counts   map[string]healthCounts    // by area

	notifier notifier
}

// maxFilters limits the cached responses of one service.
const maxFilters = 64

// cachedResponse is the response to one filter.
type cachedResponse struct {
	version serviceVersion
	expires time.Time // zero means never
	index   uint64
	hash    uint64
	resp    *api.Instances // nil after eviction, which keeps only index and hash
	size    int64
	used    atomic.Bool
}

// serviceVersion changes whenever the instances of a service may have changed.
type serviceVersion struct {
	change, epoch uint64 // Name.Change and Registry.Epoch
	rows          *table.Rows
}

func (s *Service) versionOf(n *registry.Name, d *table.Directory) serviceVersion {
	return serviceVersion{n.Change(), s.registry.Epoch(), d.Rows(n.Lower())}
}

func cacheOf(n *registry.Name) *responseCache { return n.Cache.(*responseCache) }

func (s *Service) isCurrent(entry *cachedResponse, n *registry.Name) bool {
	return entry != nil && entry.resp != nil && entry.version == s.versionOf(n, s.directory()) &&
		(entry.expires.IsZero() || entry.expires.After(s.clock.Now()))
}

// responseFor returns the instances of a service that match a filter, from the cache if possible.
func (s *Service) responseFor(n *registry.Name, f *api.Filter) (*api.Instances, error) {
	cache := cacheOf(n)
	if f.IsZero() {
		if entry := cache.unfiltered.Load(); s.isCurrent(entry, n) {
			if !entry.used.Load() {
				entry.used.Store(true)
			}
			return entry.resp, nil
		}
	}

	filter, err := compileFilter(f)
	if err != nil {
		return nil, err
	}
	key := filterKey(f)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	old := cache.byFilter[key]
	if s.isCurrent(old, n) {
		old.used.Store(true)
		return old.resp, nil
	}

	entry := s.buildResponse(n, cache, &filter, old)
	s.cacheResponse(cache, key, entry, old)
	if f.IsZero() {
		cache.unfiltered.Store(entry)
	}
	return entry.resp, nil
}

// buildResponse builds the response that replaces old, which may be nil. cache.mu must be held.
func (s *Service) buildResponse(n *registry.Name, cache *responseCache, filter *compiledFilter, old *cachedResponse) *cachedResponse {
	// Read the change counters before the data, so that a concurrent change invalidates the response.
	d := s.directory()
	entry := &cachedResponse{version: s.versionOf(n, d)}
	entry.used.Store(true)
	area := cmp.Or(filter.Area, rootArea)
	resolvedArea := s.nearestArea(n, s.searchAreas(area, filter.Exact), d)
	displayName, list := s.collectInstances(n, n.Lower(), resolvedArea, d)
	list, protected, expires := s.applyProtection(n, cache, resolvedArea, list, d)
	entry.expires = expires

	list = filter.apply(list)
	out := &api.Instances{Service: displayName, Area: resolvedArea, Instances: make([]api.Instance, len(list)), Protected: protected}
	newest := int64(0)
	for i := range list {
		out.Instances[i] = list[i].Instance
		out.Instances[i].Results = redactResults(list[i].Results)
		newest = max(newest, list[i].changed.UnixMilli())
	}
	encoded, err := operation.ResponseJSON(out.Instances)
	if err != nil {
		s.log.Error("cannot encode a response", "service", displayName, "error", err)
		encoded = []byte("null")
	}

	entry.hash = hashResponse(out, encoded)
	entry.index = s.nextIndex(newest, entry.hash, old)
	out.Index = entry.index
	out.Keep(encoded)
	entry.resp, entry.size = out, int64(len(encoded))*4
	return entry
}

// nearestArea returns the first of areas in which the service has ephemeral or persistent instances, or
// areas[0] if it has none.
func (s *Service) nearestArea(n *registry.Name, areas []string, d *table.Directory) string {
	i := s.registry.NearestArea(n, areas)
	for j, area := range areas {
		if i >= 0 && j >= i {
			break
		}
		has := false
		d.Instances(area, n.Lower(), func(*table.Instance) { has = true })
		if has {
			return area
		}
	}
	return areas[max(i, 0)]
}

// hashBits is the number of low bits of an index that hold the content hash.
const hashBits = 20

func hashResponse(out *api.Instances, encoded []byte) uint64 {
	h := xxhash.Sum64(encoded) + xxhash.Sum64String(out.Area)
	if out.Protected {
		h++
	}
	return h
}

// nextIndex returns the index of a response, which watchers compare to detect changes. Its high bits are
// newest, the Unix milliseconds of the latest change to a listed instance. Its low bits are the content
// hash, so different contents have different indexes even across nodes. The time is raised if necessary,
// so that the index never decreases on this node.
func (s *Service) nextIndex(newest int64, hash uint64, old *cachedResponse) uint64 {
	prevIndex := s.indexFloor.Load()
	if old != nil {
		if old.hash == hash {
			return old.index
		}
		prevIndex = max(old.index, 1)
	}

	hash &= 1<<hashBits - 1 // after the comparison, where so few bits would hide one change in a million
	index := uint64(max(newest, 1))<<hashBits | hash
	if index <= prevIndex {
		index = (prevIndex>>hashBits+1)<<hashBits | hash
	}
	return index
}

// cacheResponse stores entry in place of old, which may be nil. cache.mu must be held.
func (s *Service) cacheResponse(cache *responseCache, key string, entry, old *cachedResponse) {
	if old != nil {
		s.cacheBytes.Add(-old.size)
	}
	if cache.byFilter == nil {
		cache.byFilter = map[string]*cachedResponse{}
	}
	if old == nil && len(cache.byFilter) >= maxFilters {
		s.clearCache(cache)
	}
	cache.byFilter[key] = entry
	s.cacheBytes.Add(entry.size)
}

// clearCache drops all responses of a service, and raises indexFloor so that later responses have greater
// indexes. cache.mu must be held.
func (s *Service) clearCache(cache *responseCache) {
	for _, entry := range cache.byFilter {
		s.cacheBytes.Add(-entry.size)
		storeMax(&s.indexFloor, entry.index)
	}
	clear(cache.byFilter)
	cache.unfiltered.Store(nil)
}

func storeMax(to *atomic.Uint64, v uint64) {
	for {
		current := to.Load()
		if current >= v || to.CompareAndSwap(current, v) {
			return
		}
	}
}

// evictResponses evicts responses that were not used recently, if the cache exceeds Config.AnswerBytes.
// Above twice that size it evicts used ones too. Their indexes are kept.
func (s *Service) evictResponses() {
	if limit := s.cfg.Load().AnswerBytes; s.cacheBytes.Load() <= limit || s.recountCache() <= limit {
		return
	}
	s.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		for key, entry := range cache.byFilter {
			if entry.resp == nil || (entry.used.Swap(false) && s.cacheBytes.Load() <= 2*s.cfg.Load().AnswerBytes) {
				continue
			}
			s.cacheBytes.Add(-entry.size)
			cache.byFilter[key] = &cachedResponse{index: entry.index, hash: entry.hash}
			if key == "" {
				cache.unfiltered.Store(nil)
			}
		}
	})
}

// recountCache corrects and returns cacheBytes, which still includes the services that the registry has
// dropped. A response cached meanwhile may count twice until the next recount.
func (s *Service) recountCache() int64 {
	correction := -s.cacheBytes.Load()
	s.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		for _, entry := range cache.byFilter {
			correction += entry.size
		}
	})
	return s.cacheBytes.Add(correction)
}

// lastGoodList holds the healthy instances from the last time that a service met its protection threshold.
type lastGoodList struct {
	list  []candidate
	since time.Time // when protection began; zero while it is inactive
}

// applyProtection enforces a service's protection threshold. If too few instances are healthy, it merges
// the last good list into list, for at most Config.ProtectFor. Deregistered instances are not restored.
// expires is the end of the protection. cache.mu must be held.
func (s *Service) applyProtection(
	n *registry.Name, cache *responseCache, area string, list []candidate, d *table.Directory,
) (out []candidate, protected bool, expires time.Time) {
	definition := d.Service(area, n.Lower())
	if definition == nil || definition.Protect == 0 {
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
			return !present && (c.Persistent || s.registry.WasDeregistered(area, n.Lower(), c.ID))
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

	now := s.clock.Now()
	if g.since.IsZero() {
		g.since = now
	}
	end := g.since.Add(s.cfg.Load().ProtectFor)
	if !now.Before(end) {
		return list, false, time.Time{} // protection has expired; serve the actual list
	}
	s.protected.Inc()
	s.protectionDeadlines.add(n.Lower(), end)
	merged := slices.Clone(list)
	for _, c := range g.list {
		if at, present := searchByID(list, c.ID); !present {
			merged = append(merged, c)
		} else if !merged[at].isHealthy() {
			merged[at].Status, merged[at].Reason = c.Status, "protected: "+merged[at].Reason
		}
	}
	sortByID(merged)
	return merged, true, end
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
