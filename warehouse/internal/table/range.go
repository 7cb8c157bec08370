package table

import (
	"cmp"
	"slices"
	"sort"

	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// largeResultItems is the number of items from which it pays to count the range and preallocate the result.
const largeResultItems = 1024

// initialItems caps the initial capacity of a result with a limit.
const initialItems = 32

// itemBytes is the memory used by an item, excluding its key and value.
const itemBytes = 160

// Range executes a range request. It uses clone to copy keys and values out of the state.
func (q *Query) Range(req *api.RangeRequest, clone func([]byte) []byte) (api.RangeResult, error) {
	rev := cmp.Or(req.Revision, q.Meta.Revision)
	start, end := req.Bounds()
	b := resultBuilder{q: q, req: req, clone: clone, rev: rev, res: api.RangeResult{Items: []api.KV{}}}
	b.res.Revision = q.Meta.Revision

	var err error
	switch {
	case req.CountOnly:
		b.res.Count, err = q.Count(start, end, rev)
		return b.res, err
	case req.Single():
		return b.res, b.readOne()
	}

	b.inOrder = !needsSort(req) && !hasFilters(req)
	b.compare = comparator(req)
	if b.inOrder && req.Limit > 0 {
		b.res.Items = make([]api.KV, 0, min(req.Limit, initialItems))
	}
	r := state.ReadHeads(q.R, req.KeysOnly && req.SortBy != api.SortByValue)
	if err = q.forEachVisible(start, end, scanAt(r, q.Meta, rev, b.add)); err == nil {
		err = b.err
	}
	if err == nil {
		err = b.finish()
	}
	return b.res, err
}

// resultBuilder accumulates the result of a range request.
type resultBuilder struct {
	q     *Query
	req   *api.RangeRequest
	clone func([]byte) []byte
	rev   uint64
	res   api.RangeResult
	err   error

	inOrder bool  // no sort or filter, so the scan can stop at the limit
	bytes   int64 // size of the keys and values added
	compare func(a, b *api.KV) int
	item    api.KV  // the item being added
	cutoff  *api.KV // later items cannot make the limit; nil until the first truncation
	dropped bool    // items were dropped because of the limit
}

func (b *resultBuilder) readOne() error {
	rec, ok, err := At(b.q.R, b.req.Key, b.rev)
	if err != nil || !ok || rec.Deleted {
		return err
	}

	b.res.Count = 1
	if !matchesFilters(b.req, &rec) {
		return nil
	}
	item := NewKV(b.req.Key, &rec)
	item.Value = nil
	if !b.req.KeysOnly {
		if err := b.q.reserve(itemBytes + int64(len(rec.Value))); err != nil {
			return err
		}
		item.Value = b.clone(rec.Value)
	}
	b.res.Items = append(b.res.Items, item)
	return nil
}

// isFull reports whether the result has as many keys or bytes as the request allows.
func (b *resultBuilder) isFull() bool {
	if b.req.Limit > 0 && int64(len(b.res.Items)) == b.req.Limit {
		return true
	}
	return b.req.MaxBytes > 0 && b.bytes >= b.req.MaxBytes
}

// add processes the next key of the range, and reports whether the scan should continue.
func (b *resultBuilder) add(k []byte, rec *Record) bool {
	if b.inOrder && b.isFull() {
		b.res.More = true
		return false
	}
	b.res.Count++
	if !matchesFilters(b.req, rec) {
		return true
	}

	if b.req.KeysOnly && b.req.SortBy != api.SortByValue {
		rec.Value = nil
	}
	FillKV(&b.item, k, rec)
	if b.cutoff != nil && b.compare(&b.item, b.cutoff) >= 0 {
		b.dropped = true
		return true
	}
	if b.err = b.reserveItem(); b.err != nil {
		return false
	}
	b.item.Key = b.clone(k)
	b.item.Value = b.clone(rec.Value)
	b.res.Items = append(b.res.Items, b.item)
	b.bytes += int64(len(k) + len(rec.Value))

	// Truncating at twice the limit keeps sorts rare and memory bounded.
	if n := int64(len(b.res.Items)); !b.inOrder && b.req.Limit > 0 && n/2 >= max(b.req.Limit, largeResultItems) {
		b.err = b.sortAndTruncate()
	}
	return b.err == nil
}

// reserveItem reserves memory for b.item. When a large result is full, it also preallocates all expected
// items, because growing in steps would copy the result several times.
func (b *resultBuilder) reserveItem() error {
	if err := b.q.reserve(sizeOf(&b.item)); err != nil {
		return err
	}
	have := len(b.res.Items)
	if have < largeResultItems || have < cap(b.res.Items) || b.req.Limit > 0 || hasFilters(b.req) {
		return nil
	}

	start, end := b.req.Bounds()
	total, err := b.q.countLatest(start, end)
	if err != nil {
		return err
	}
	remaining := max(int(total)-have, 0)
	historical := b.rev < b.q.Meta.Revision
	if historical { // there may have been far fewer keys
		remaining = min(remaining, 3*have)
	}
	if err := b.q.reserve(int64(remaining) * itemBytes); historical && err != nil {
		return nil
	} else if err != nil {
		return err
	}
	b.res.Items = slices.Grow(b.res.Items, remaining)
	return b.q.reserve(-int64(remaining) * itemBytes) // each item reserves its own memory later
}

func sizeOf(item *api.KV) int64 { return itemBytes + int64(len(item.Key)+len(item.Value)) }

// sortAndTruncate sorts the items and releases those beyond the limit.
func (b *resultBuilder) sortAndTruncate() error {
	items := b.res.Items
	if needsSort(b.req) {
		sort.SliceStable(items, func(i, j int) bool { return b.compare(&items[i], &items[j]) < 0 })
	}
	if b.req.Limit == 0 || int64(len(items)) <= b.req.Limit {
		return nil
	}

	rest := items[b.req.Limit:]
	freed := int64(0)
	for i := range rest {
		freed += sizeOf(&rest[i])
	}
	clear(rest)
	b.res.Items = items[:b.req.Limit]
	last := items[b.req.Limit-1]
	b.cutoff = &last
	b.dropped = true
	return b.q.reserve(-freed)
}

// finish completes the count and sorts the result after the scan.
func (b *resultBuilder) finish() error {
	if b.res.More && !b.req.SkipCount {
		start, end := b.req.Bounds()
		var err error
		if b.res.Count, err = b.q.Count(start, end, b.rev); err != nil {
			return err
		}
	}

	if !b.inOrder {
		if err := b.sortAndTruncate(); err != nil {
			return err
		}
		b.res.More = b.dropped
		if b.dropped {
			b.res.Items = slices.Clone(b.res.Items) // frees the capacity of the dropped items
		}
	}

	if b.req.KeysOnly {
		for i := range b.res.Items {
			b.res.Items[i].Value = nil
		}
	}
	return nil
}
