package consul

import "sync"

// digestKey identifies the instances of a service at one time.
type digestKey struct {
	service string
	version uint64 // api.Service.Digest
}

// digestCache holds the last results of digestInstances. It is safe for concurrent use.
type digestCache struct {
	mu       sync.Mutex
	byArea   map[string]map[digestKey]uint64 // the inner maps are immutable
	services int                             // in all areas
}

// maxCachedDigests limits the services of the other areas that stay when one area is stored. Those may have been deleted.
const maxCachedDigests = 100_000

func (c *digestCache) get(area string) map[digestKey]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byArea[area]
}

// put replaces the digests of an area. It keeps nothing for an area without services, which need not exist.
func (c *digestCache) put(area string, digests map[digestKey]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.remove(area)
	if len(digests) == 0 {
		return
	}
	for other := range c.byArea {
		if c.services <= maxCachedDigests {
			break
		}
		c.remove(other)
	}

	if c.byArea == nil {
		c.byArea = map[string]map[digestKey]uint64{}
	}
	c.byArea[area] = digests
	c.services += len(digests)
}

func (c *digestCache) remove(area string) {
	c.services -= len(c.byArea[area])
	delete(c.byArea, area)
}
