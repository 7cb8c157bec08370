package naming

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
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

func cacheOf(n *registry.Name) *responseCache { return n.Cache.(*responseCache) }

func (s *Service) isCurrent(entry *cachedResponse, n *registry.Name) bool {
	return entry != nil && entry.resp != nil && entry.version == s.catalog.versionOf(n, s.catalog.directory()) &&
		(entry.expires.IsZero() || entry.expires.After(s.clock.Now()))
}

func (s *Service) query(service string, f *api.Filter) (*api.Instances, error) {
	lower := strings.ToLower(service)
	if n := s.registry.Find(lower); n != nil {
		return s.responseFor(n, f)
	}

	// The service is unknown, so a valid request gets an empty list.
	if err := api.CheckService("service", service); err != nil {
		return nil, err
	}
	if _, err := compileFilter(f); err != nil {
		return nil, err
	}
	return &api.Instances{Service: service, Area: cmp.Or(f.Area, rootArea), Index: max(s.indexFloor.Load(), 1), Instances: []api.Instance{}}, nil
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
	d := s.catalog.directory()
	entry := &cachedResponse{version: s.catalog.versionOf(n, d)}
	entry.used.Store(true)
	area := cmp.Or(filter.Area, rootArea)
	resolvedArea := s.catalog.nearestArea(n, s.searchAreas(area, filter.Exact), d)
	displayName, list := s.catalog.collectInstances(n, n.Lower(), resolvedArea, d)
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

// searchAreas returns the areas that a query searches, nearest first. An unknown or deleted area has no ancestors.
func (s *Service) searchAreas(area string, exact bool) []string {
	if area == rootArea || exact {
		return []string{area}
	}
	if levels := s.deps.Levels(area); levels != nil {
		return levels
	}
	return []string{area}
}

func hashResponse(out *api.Instances, encoded []byte) uint64 {
	h := xxhash.Sum64(encoded) + xxhash.Sum64String(out.Area)
	if out.Protected {
		h++
	}
	return h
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
