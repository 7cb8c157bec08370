package store

import (
	"slices"

	"github.com/zeebo/xxh3"

	"nekoq/traces/api"
)

var scopeNameKey, eventNameKey = []byte(api.ScopeNameKey), []byte(api.EventNameKey)

// attributeVisitor receives the attributes by which a record can be found.
type attributeVisitor func(key, value []byte)

func (visit attributeVisitor) list(d *decoder) {
	for d.more() {
		visit(d.Bytes(), d.Bytes())
	}
}

func (visit attributeVisitor) resource(r *record) { visit.list(newDecoder(r.resource)) }

func (visit attributeVisitor) scope(r *record) {
	visit.list(newDecoder(r.scopeDetail))
	visit(scopeNameKey, r.scope)
}

// own visits the attributes of a log record, or of a span and its events.
func (visit attributeVisitor) own(st *stream, r *record) {
	d := newDecoder(r.detail)
	if st.holdsLogs() {
		d.Bytes() // the body
		visit.list(d)
		visit(eventNameKey, r.name)
		return
	}

	d.Byte()  // the kind
	d.Bytes() // the status message
	for visit.list(d); d.more(); visit.list(d) {
		d.Int() // the time
		visit(eventNameKey, d.Bytes())
	}
}

// hashAttribute is part of the format of the index.
func hashAttribute(key, value []byte) uint64 { return 31*xxh3.Hash(key) + xxh3.Hash(value) }

// blockFilter is a Bloom filter of the attributes of one service in one block.
type blockFilter struct {
	serviceBlock
	bloom bloom
}

type serviceBlock struct {
	service string
	offset  int64
}

// filters returns a filter for each service of a block.
func (st *stream) filters(offset int64, b block) (filters []blockFilter) {
	var (
		byService = map[string]map[uint64]struct{}{}
		hashes    map[uint64]struct{} // of the current service
		resource  = -1                // the last one visited
		scope     = -1
	)
	visit := attributeVisitor(func(key, value []byte) { hashes[hashAttribute(key, value)] = struct{}{} })

	for r := range b.all() {
		if r.resources != resource {
			if hashes = byService[string(r.service)]; hashes == nil {
				hashes = map[uint64]struct{}{}
				byService[string(r.service)] = hashes
			}
			visit.resource(r)
		}
		if r.scopes != scope {
			visit.scope(r)
		}
		resource, scope = r.resources, r.scopes
		visit.own(st, r)
	}

	for service, hashes := range byService {
		filters = append(filters, blockFilter{serviceBlock{service, offset}, newBloom(hashes)})
	}
	return filters
}

func (q *scan) filters(seg *segmentView) []blockFilter {
	return fromIndex(q, seg, func(x *index) []blockFilter { return x.filters }, readFilters)
}

// blocksWithAttributes returns the parts of a segment that may have the attributes of the scan.
func (q *scan) blocksWithAttributes(seg *segmentView) map[serviceBlock]bool {
	hashes := make([]uint64, len(q.attributes))
	for i, a := range q.attributes {
		hashes[i] = hashAttribute([]byte(a.Key), []byte(a.Value))
	}

	admitted := map[serviceBlock]bool{}
	for _, f := range q.filters(seg) {
		if !slices.ContainsFunc(hashes, f.bloom.lacks) {
			admitted[f.serviceBlock] = true
		}
		q.work -= len(f.bloom) / searchesInWork
	}
	return admitted
}

// hasAttributes reports whether a record has all the attributes of the scan.
func (q *scan) hasAttributes(r *record) bool {
	if len(q.attributes) == 0 {
		return true
	}

	var found [api.MaxFilterAttributes]bool
	visit := attributeVisitor(func(key, value []byte) {
		for i, a := range q.attributes {
			found[i] = found[i] || (a.Key == string(key) && a.Value == string(value))
		}
	})
	visit.resource(r)
	visit.scope(r)
	visit.own(q.stream, r)
	q.work -= (len(r.resource) + len(r.scopeDetail)) / searchesInWork // a block has them once for many records
	return !slices.Contains(found[:len(q.attributes)], false)
}
