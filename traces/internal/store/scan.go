package store

import (
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"slices"

	"nekoq/traces/api"
)

// The work of a query is counted in uncompressed bytes.
const (
	maxWork       = 256 << 20
	summaryWork   = 64
	candidateWork = 512 // bounds the memory of candidates

	// searchesInWork is how many searches through a text cost as much as reading it from a block.
	searchesInWork = 8
)

// rank orders records and blocks. A query wants the highest.
type rank struct {
	value int64
	seq   uint64
}

var lowest, highest = rank{math.MinInt64, 0}, rank{math.MaxInt64, math.MaxUint64}

func (r rank) compare(o rank) int {
	return cmp.Or(cmp.Compare(r.value, o.value), cmp.Compare(r.seq, o.seq))
}

// candidate is a block that may hold what a query looks for.
type candidate struct {
	seg    *segmentView
	offset int64
	bound  rank // no record of interest in it ranks higher
}

// segmentView is a segment as it was when a scan began.
type segmentView struct {
	segment
	live *segment
}

// scan is one query's view of a stream.
type scan struct {
	ctx      context.Context
	store    *Store
	stream   *stream
	segments []segmentView
	head     block
	grown    <-chan struct{} // closed when the stream holds more than the view

	attributes []api.Attribute // that the records of interest all have

	reader     blockReader
	work       int  // that is left
	incomplete bool // whether it has run out of work, or met damage
	err        error
}

// newScan begins a scan, which delays evictions until it is closed.
func (s *Store) newScan(ctx context.Context, st *stream) *scan {
	s.evictMu.RLock()
	s.mu.Lock()
	defer s.mu.Unlock()

	q := &scan{ctx: ctx, store: s, stream: st, head: st.head.block, grown: st.grown.Next(), work: s.work}
	q.segments = make([]segmentView, len(st.segments))
	for i, seg := range st.segments {
		q.segments[i] = segmentView{*seg, seg}
	}
	return q
}

func (q *scan) close() { q.store.evictMu.RUnlock() }

// proceed reports whether the scan may do more work.
func (q *scan) proceed() bool {
	if q.err == nil {
		q.err = q.ctx.Err()
	}
	if q.work <= 0 {
		q.incomplete = true
	}
	return q.err == nil && q.work > 0
}

// fromIndex reads a part of a segment's index from memory or from its file, which it repairs if necessary.
func fromIndex[T any](q *scan, seg *segmentView, inMemory func(*index) []T, inFile func(path string) ([]T, error)) []T {
	read := func() ([]T, error) {
		q.store.mu.Lock()
		if x := seg.live.index; x != nil {
			defer q.store.mu.Unlock()
			return inMemory(x), nil
		}
		q.store.mu.Unlock()
		return inFile(seg.indexPath())
	}

	part, err := read()
	if needsRepair(err) {
		q.store.repairMu.Lock()
		defer q.store.repairMu.Unlock()
		q.work -= int(seg.size)
		part, err = read() // another scan may have repaired it meanwhile
	}
	if needsRepair(err) {
		var repaired bool
		if repaired, err = q.store.repair(q.stream, seg, err); repaired {
			part, err = read()
		}
	}
	if err != nil {
		q.fail(err)
	}
	return part
}

func (q *scan) fail(err error) { q.err = q.store.fileError(err) }

// summaries calls visit for the summaries of a segment that overlap a period.
func (q *scan) summaries(seg *segmentView, p period, visit func(*summary)) {
	list := fromIndex(q, seg, func(x *index) []summary { return x.summaries }, readSummaries)
	for i := range list {
		if sum := &list[i]; sum.offset < seg.size && sum.times.overlaps(p) {
			visit(sum)
		}
	}
	q.work -= len(list) * summaryWork
}

// appendCandidates appends the blocks of a segment that have a summary which match accepts, and that may
// have the attributes of the scan, oldest first.
func (q *scan) appendCandidates(list []candidate, seg *segmentView, p period, match func(*summary) (bound int64, ok bool)) []candidate {
	var admitted map[serviceBlock]bool
	if len(q.attributes) > 0 {
		if admitted = q.blocksWithAttributes(seg); len(admitted) == 0 {
			return list
		}
	}

	q.summaries(seg, p, func(sum *summary) {
		bound, ok := match(sum)
		if !ok || (admitted != nil && !admitted[serviceBlock{sum.service, sum.offset}]) {
			return
		}
		if n := len(list) - 1; n >= 0 && list[n].seg == seg && list[n].offset == sum.offset {
			list[n].bound.value = max(list[n].bound.value, bound)
		} else {
			list = append(list, candidate{seg, sum.offset, rank{bound, sum.next}})
			q.work -= candidateWork
		}
	})
	return list
}

// bySummary returns the blocks of a period that match, the most promising first. It leaves at
// least half of the work for reading them.
func (q *scan) bySummary(p period, match func(*summary) (bound int64, ok bool)) (list []candidate) {
	reserve := q.work / 2
	q.work -= reserve
	for i := range slices.Backward(q.segments) {
		if seg := &q.segments[i]; seg.times.overlaps(p) && q.proceed() {
			list = q.appendCandidates(list, seg, p, match)
		}
	}
	q.work = max(q.work, 0) + reserve

	slices.SortFunc(list, func(a, b candidate) int { return b.bound.compare(a.bound) })
	return list
}

// byTrace returns the blocks of a period that may hold records of a trace, newest first.
func (q *scan) byTrace(p period, id [16]byte) (list []candidate) {
	hash := hashTrace(id)
	inMemory := func(x *index) []uint64 { return x.buckets[bucketOf(hash)] }
	inFile := func(path string) ([]uint64, error) { return readBucket(path, bucketOf(hash)) }

	for i := range slices.Backward(q.segments) {
		seg := &q.segments[i]
		if !seg.times.overlaps(p) || !q.proceed() {
			continue
		}
		postings := fromIndex(q, seg, inMemory, inFile)
		for _, posting := range slices.Backward(postings) {
			if offset := int64(posting & offsetMask); posting^hash <= offsetMask && offset < seg.size {
				list = append(list, candidate{seg, offset, highest})
				q.work -= candidateWork
			}
		}
		q.work -= 8 * len(postings)
	}
	return list
}

// read returns a block, which is valid until the next call. A block that is lost has no records.
func (q *scan) read(c candidate) block {
	var b block
	f, err := os.Open(c.seg.dataPath())
	if err == nil {
		b, err = q.reader.read(f, c.offset)
		_ = f.Close()
	}
	q.work -= max(len(b.data), blockBytes)

	if errors.Is(err, errDamaged) {
		q.incomplete = true
		q.store.reportDamage.Do(func() {
			q.store.cfg.Logger.Warn("queries skip damaged blocks of spans or logs", "file", c.seg.dataPath(), "offset", c.offset)
		})
	} else if err != nil && !isLost(err) {
		q.fail(err)
	}
	return b
}

// ranked is a result of a query.
type ranked[T any] struct {
	rank  rank
	size  int
	value T
}

// top keeps the results with the highest ranks, within a number and a size.
type top[T any] struct {
	limit   int
	key     func(*T) string // if set, only the best result with each key is kept
	results []ranked[T]     // best first
	floor   rank            // what does not exceed it is not needed
	tooBig  bool            // whether results were dropped for their size
}

const maxResultBytes = 4 << 20

func (t *top[T]) wants(r rank) bool { return r.compare(t.floor) > 0 }

func (t *top[T]) add(r rank, size int, value T) {
	t.results = append(t.results, ranked[T]{r, size, value})
}

// search calls visit for the records of the head and of the candidates, until no candidate can
// improve the results. It returns the bound of the first candidate that it had no work left for.
func (t *top[T]) search(q *scan, candidates []candidate, visit func(*record)) (unread rank) {
	visitBlock := func(b block) {
		before := len(t.results)
		for r := range b.all() {
			visit(r)
		}
		if len(t.results) > before {
			q.work -= len(t.results) * itemCost
			t.prune()
		}
	}

	t.floor = lowest
	visitBlock(q.head)
	for _, c := range candidates {
		if !t.wants(c.bound) {
			break
		}
		if !q.proceed() {
			return c.bound
		}
		visitBlock(q.read(c))
	}
	return lowest
}

func (t *top[T]) prune() {
	slices.SortFunc(t.results, func(a, b ranked[T]) int { return b.rank.compare(a.rank) })
	if t.key != nil {
		seen := make(map[string]bool, len(t.results))
		t.results = slices.DeleteFunc(t.results, func(r ranked[T]) bool {
			key := t.key(&r.value)
			duplicate := seen[key]
			seen[key] = true
			return duplicate
		})
	}

	size := 0
	for i, r := range t.results {
		if size += r.size; i+1 >= t.limit || size >= maxResultBytes {
			t.results, t.floor, t.tooBig = slices.Delete(t.results, i+1, len(t.results)), r.rank, i+1 < t.limit
			return
		}
	}
}

func (t *top[T]) values() []T {
	values := make([]T, len(t.results))
	for i, r := range t.results {
		values[i] = r.value
	}
	return values
}

// visibility remembers the last answer of a permission check, since records come in runs of a service.
type visibility struct {
	check   func(service string) bool // nil allows all
	service string
	known   bool
	allowed bool
}

func (v *visibility) allows(service []byte) bool {
	if !v.known || v.service != string(service) {
		v.service, v.known = string(service), true
		v.allowed = v.check == nil || v.check(v.service)
	}
	return v.allowed
}
