package naming

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/naming/internal/registry"
)

// trimInterval must be shorter than the two minutes for which the registry keeps every tombstone; see trimLastGood.
const trimInterval = time.Minute

// trimLoop forgets removed services and inactive subscribers, until ctx ends.
func trimLoop(ctx context.Context, cache *queryCache, subscribers *subscribers) {
	leader.Every(ctx, cache.clock, trimInterval, func() {
		cache.trim()
		subscribers.sweep(cache.clock.Now())
	})
}

// trim forgets what the cache holds about removed services and instances. The registry keeps a removed service for as
// long as it has tombstones.
func (q *queryCache) trim() {
	q.catalog.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()

		q.trimLastGood(n, cache)
		hasEntries := cache.byFilter != nil || cache.counts != nil
		if hasEntries && q.catalog.registry.IsUnused(n) {
			q.trimUnusedService(cache)
		}
	})
	q.recount()
}

// trimUnusedService drops the responses of a service without instances and watchers, unless one was used since the
// previous call. A client that waits for the service with long polls thereby keeps its index. cache.mu must be held.
func (q *queryCache) trimUnusedService(cache *responseCache) {
	cache.counts = nil

	wasUsed := false
	for _, entry := range cache.byFilter {
		if entry.used.Swap(false) {
			wasUsed = true
		}
	}
	if !wasUsed {
		q.dropAll(cache)
	}
}
