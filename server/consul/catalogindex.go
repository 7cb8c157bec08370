package consul

import (
	"cmp"
	"encoding/json"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/naming/api"
)

// Discovery has no counter that all nodes share, so the indexes of the catalog are derived from the time
// of a change. The last three digits of a response's index are a checksum of its content, by which a node
// recognizes a current index that another node has issued.
const (
	// indexesPerMilli keeps indexes within 14 digits until the year 2096. Lua prints no more than that.
	indexesPerMilli = 25
	checksumModulus = 1000

	// An index below minCatalogIndex, or more than maxClockSkew ahead, comes from a real Consul.
	minCatalogIndex = 1e13
	maxClockSkew    = time.Minute
)

// indexAt returns the index of a change at time t.
func indexAt(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) * indexesPerMilli }

// indexAbove returns the lowest index above floor that has the checksum of digest.
func indexAbove(floor, digest uint64) uint64 {
	index := floor - floor%checksumModulus + digest%checksumModulus
	if index <= floor {
		index += checksumModulus
	}
	return index
}

// digestOf hashes the JSON encoding of v.
func digestOf(v any) uint64 {
	h := xxh3.New()
	_ = json.NewEncoder(h).Encode(v) // cannot fail for the types of the catalog
	return h.Sum64()
}

// catalogResult is the result of a query on the catalog.
type catalogResult struct {
	body any
	// content is the data whose changes raise the index. It may be more than the body shows.
	content any
	// modified is the highest ModifyIndex in content, or 0 if that is unknown.
	modified uint64
}

// catalogIndexes assigns indexes to the results of queries. On one node, they never decrease.
type catalogIndexes struct {
	mu      sync.Mutex
	byQuery map[uint64]queryIndex // by hash, because a query may be long
	floor   uint64                // no forgotten index, such as one from before a restart, is higher
}

// queryIndex describes the last result of a query.
type queryIndex struct {
	index, digest uint64
	outdated      uint64 // indexes up to this one belong to earlier results
}

// maxTrackedQueries limits the size of byQuery.
const maxTrackedQueries = 50_000

// assign returns the index of a query's result, and whether a client that holds the index held has seen
// that result. If not, the index is higher than held, provided that a node of this cluster issued held.
// before is what last returned before the result was read.
func (x *catalogIndexes) assign(query string, before queryIndex, res *catalogResult, held uint64, now time.Time) (index uint64, current bool) {
	id, digest := xxh3.HashString(query), digestOf(res.content)

	x.mu.Lock()
	defer x.mu.Unlock()
	q, known := x.byQuery[id]
	if known && q.digest != digest && before.digest == digest { // a later read has overtaken this one
		return before.index, held == before.index
	}
	if !known || q.digest != digest {
		changed := cmp.Or(res.modified, indexAt(now))
		q = queryIndex{index: indexAbove(max(changed, cmp.Or(q.index, x.floor)), digest), digest: digest, outdated: max(q.index, res.modified)}
	}

	switch {
	case held == q.index:
		current = true
	case held < minCatalogIndex || held > indexAt(now.Add(maxClockSkew)): // a foreign index says nothing
	case held > q.outdated && held%checksumModulus == digest%checksumModulus:
		current, q.index = true, max(q.index, held)
	case held > q.index:
		q.index = indexAbove(held, digest)
	}

	if !known && len(x.byQuery) >= maxTrackedQueries {
		x.evict()
	}
	x.byQuery[id] = q
	return q.index, current
}

// last describes the last result of a query. It returns the zero value for an unknown query.
func (x *catalogIndexes) last(query string) queryIndex {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.byQuery[xxh3.HashString(query)]
}

// evict forgets a random query. x.mu must be held.
func (x *catalogIndexes) evict() {
	for id, q := range x.byQuery {
		x.floor = max(x.floor, q.index)
		delete(x.byQuery, id)
		return
	}
}

// stamp holds the CreateIndex and ModifyIndex of a service or check. They are stored with the instance,
// because discovery knows only when the instance as a whole was last registered.
type stamp struct {
	Create uint64 `json:"c"`
	Modify uint64 `json:"m"`
	Digest uint32 `json:"d"` // of the definition
}

// update returns the stamp after a registration with the given definition.
func (st stamp) update(definition any, now time.Time) stamp {
	digest := uint32(digestOf(definition))
	if st.Create != 0 && st.Digest == digest {
		return st
	}
	index := max(indexAt(now), st.Modify+1)
	return stamp{Create: cmp.Or(st.Create, index), Modify: index, Digest: digest}
}

// created returns Create, or the lowest index for a check that has no stamp, such as an imported one. It stays
// the same until the check is removed.
func (st stamp) created() uint64 { return max(st.Create, 1) }

// updateStamps sets the stamps of the draft's service and checks. A definition that is unchanged keeps its stamp.
func (d *draft) updateStamps(now time.Time) {
	prev := cmp.Or(d.prev, &consulData{})

	spec, data := api.InstanceSpec{Port: d.spec.Port, Ports: d.spec.Ports, Tags: d.spec.Tags, Metadata: d.spec.Metadata}, *d.data
	data.Checks, data.Stamp = nil, stamp{}
	d.data.Stamp = prev.Stamp.update([]any{d.spec.Service, spec, data}, now)

	for id, meta := range d.data.Checks {
		old, existed := prev.Checks[id]
		if existed {
			old.Stamp.Create = old.Stamp.created()
		}
		meta.Stamp = old.Stamp.update([]string{meta.Name, meta.Notes}, now)
		d.data.Checks[id] = meta
	}
}
