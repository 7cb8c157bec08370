package naming

import (
	"cmp"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/operation"
)

// queryCache builds the responses to queries, keeps them in the responseCache of each service, and bounds
// their total size. It is safe for concurrent use.
type queryCache struct {
	catalog *catalog
	indexes *indexGenerator
	levels  func(area string) []string // see Deps.Levels
	config  func() *Config
	clock   clock.Clock
	log     *slog.Logger

	bytes atomic.Int64 // estimated size of all cached responses

	protected           prometheus.Counter
	protectionDeadlines protectionDeadlines
}

// responseCache holds the query responses of one service. A response is built on demand, and is valid
// until the service changes.
type responseCache struct {
	unfiltered atomic.Pointer[cachedResponse] // lock-free path for the query without a filter

	mu       sync.Mutex
	byFilter map[filterKey]*cachedResponse
	dropped  *cachedResponse          // the greatest index that byFilter has forgotten, with its hash; may be nil
	lastGood map[string]*lastGoodList // by area; only with a protection threshold
	counts   map[string]healthCounts  // by area

	notifier notifier
}

const (
	// maxFilters limits the cached responses of one service.
	maxFilters = 64
	// responseOverhead approximates the memory of a cached response without instances, in bytes.
	responseOverhead = 768
)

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

// withoutResponse returns what is needed to give the next response its index.
func (e *cachedResponse) withoutResponse() *cachedResponse {
	return &cachedResponse{index: e.index, hash: e.hash}
}

func cacheOf(n *registry.Name) *responseCache { return n.Cache.(*responseCache) }

// isCurrent reports whether entry, which may be nil, can still be served.
func (q *queryCache) isCurrent(entry *cachedResponse, n *registry.Name) bool {
	if entry == nil || entry.resp == nil {
		return false
	}
	if entry.version != q.catalog.versionOf(n, q.catalog.directory()) {
		return false
	}
	return entry.expires.IsZero() || entry.expires.After(q.clock.Now())
}

// query is responseFor for a service that the registry may not know.
func (q *queryCache) query(service string, f *api.Filter) (*api.Instances, error) {
	lower := strings.ToLower(service)
	if n := q.catalog.registry.Find(lower); n != nil {
		return q.responseFor(n, f)
	}

	// The service is unknown, so a valid request gets an empty list.
	if err := api.CheckService("service", service); err != nil {
		return nil, err
	}
	if _, err := compileFilter(f); err != nil {
		return nil, err
	}
	return &api.Instances{
		Service:   service,
		Area:      cmp.Or(f.Area, rootArea),
		Index:     q.indexes.forUnknown(),
		Instances: []api.Instance{},
	}, nil
}

// responseFor returns the instances of a service that match a filter, from the cache if possible.
func (q *queryCache) responseFor(n *registry.Name, f *api.Filter) (*api.Instances, error) {
	cache := cacheOf(n)
	if f.IsZero() {
		if entry := cache.unfiltered.Load(); q.isCurrent(entry, n) {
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
	key := keyOfFilter(f)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	old := cache.byFilter[key]
	if q.isCurrent(old, n) {
		old.used.Store(true)
		return old.resp, nil
	}

	entry := q.buildResponse(n, cache, &filter, cmp.Or(old, cache.dropped))
	q.store(cache, key, entry, old)
	if f.IsZero() {
		cache.unfiltered.Store(entry)
	}
	return entry.resp, nil
}

// buildResponse builds the response whose index follows that of old, which may be nil. cache.mu must be held.
func (q *queryCache) buildResponse(n *registry.Name, cache *responseCache, filter *compiledFilter, old *cachedResponse) *cachedResponse {
	// Read the change counters before the data, so that a concurrent change invalidates the response.
	d := q.catalog.directory()
	entry := &cachedResponse{version: q.catalog.versionOf(n, d)}
	entry.used.Store(true)
	area := cmp.Or(filter.Area, rootArea)
	resolvedArea := q.catalog.nearestArea(n, q.searchAreas(area, filter.Exact), d)
	displayName, list := q.catalog.collectInstances(n, n.Lower(), resolvedArea, d)
	list, protected, expires := q.applyProtection(n, cache, resolvedArea, list, d)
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
		q.log.Error("cannot encode a response", "service", displayName, "error", err)
		encoded = []byte("null")
	}

	entry.hash = hashResponse(out, encoded)
	entry.index = q.indexes.next(newest, entry.hash, old)
	out.Index = entry.index
	out.Keep(encoded)
	entry.resp = out
	entry.size = responseOverhead + 4*int64(len(encoded))
	return entry
}

// searchAreas returns the areas that a query searches, nearest first. An unknown or deleted area has no ancestors.
func (q *queryCache) searchAreas(area string, exact bool) []string {
	if area == rootArea || exact {
		return []string{area}
	}
	if levels := q.levels(area); levels != nil {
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

// store stores entry in place of old, which may be nil. cache.mu must be held.
func (q *queryCache) store(cache *responseCache, key filterKey, entry, old *cachedResponse) {
	if old != nil {
		q.bytes.Add(-old.size)
	}
	if old == nil && len(cache.byFilter) >= maxFilters {
		q.dropAll(cache)
	}
	if cache.byFilter == nil {
		cache.byFilter = map[filterKey]*cachedResponse{}
	}
	cache.byFilter[key] = entry
	q.bytes.Add(entry.size)
}

// dropAll drops all responses of a service, and keeps only the greatest index. cache.mu must be held.
func (q *queryCache) dropAll(cache *responseCache) {
	for _, entry := range cache.byFilter {
		q.bytes.Add(-entry.size)
		if cache.dropped == nil || entry.index > cache.dropped.index {
			cache.dropped = entry.withoutResponse()
		}
	}
	cache.byFilter = nil
	cache.unfiltered.Store(nil)
}

// evict evicts responses that were not used recently, if the cache exceeds Config.AnswerBytes.
// Above twice that size it evicts used ones too. Their indexes are kept.
func (q *queryCache) evict() {
	if limit := q.config().AnswerBytes; q.bytes.Load() <= limit || q.recount() <= limit {
		return
	}
	q.catalog.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		for key, entry := range cache.byFilter {
			if entry.resp == nil {
				continue
			}
			wasUsed := entry.used.Swap(false)
			if wasUsed && q.bytes.Load() <= 2*q.config().AnswerBytes {
				continue
			}

			q.bytes.Add(-entry.size)
			cache.byFilter[key] = entry.withoutResponse()
			if key == (filterKey{}) {
				cache.unfiltered.Store(nil)
			}
		}
	})
}

// recount corrects and returns q.bytes, which still includes the services that the registry has
// dropped. A response cached meanwhile may count twice until the next recount.
func (q *queryCache) recount() int64 {
	correction := -q.bytes.Load()
	q.catalog.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		for _, entry := range cache.byFilter {
			correction += entry.size
		}
	})
	return q.bytes.Add(correction)
}
