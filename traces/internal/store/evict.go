package store

import (
	"cmp"
	"maps"
	"os"
	"slices"

	"github.com/zeebo/xxh3"
)

// An eviction deletes the oldest segment that has records of a large service, and writes the records
// of the small services back. So a flood displaces its own records, and services of similar size lose
// their oldest ones together, at no cost.

// serviceKey is a hash of a service's name. Its width bounds the memory of shares.
type serviceKey uint16

func keyOf(service []byte) serviceKey { return serviceKey(xxh3.Hash(service)) }

// shares are the bytes that each service takes.
type shares map[serviceKey]int64

func sharesOf(summaries []summary) shares {
	all := shares{}
	for _, sum := range summaries {
		all[keyOf([]byte(sum.service))] += max(sum.bytes, 1)
	}
	return all
}

// shares divides the size of the segment's files among its services.
func (seg *segment) shares() (all shares) {
	if seg.index != nil {
		all = sharesOf(seg.index.summaries)
	} else if all = readShares(seg.indexPath()); len(all) == 0 {
		summaries, _ := readSummaries(seg.indexPath()) // their number is an estimate
		all = sharesOf(summaries)
	}

	total := max(all.total(), 1)
	for service, bytes := range all {
		all[service] = bytes * (seg.size + seg.indexBytes) / total
	}
	return all
}

func (all shares) total() (total int64) {
	for _, bytes := range all {
		total += bytes
	}
	return total
}

// small returns the smallest services: each takes less than half as much as the largest one, and
// together they take at most half of the store.
func (all shares) small() map[serviceKey]bool {
	ascending := slices.SortedFunc(maps.Keys(all), func(a, b serviceKey) int { return cmp.Or(cmp.Compare(all[a], all[b]), cmp.Compare(a, b)) })
	small, left := map[serviceKey]bool{}, all.total()/2
	for _, service := range ascending {
		if left -= all[service]; left < 0 || 2*all[service] >= all[ascending[len(ascending)-1]] {
			break
		}
		small[service] = true
	}
	return small
}

// trim evicts until the store is within its budget.
func (s *Store) trim() {
	for ok := true; ok && s.Bytes() > s.cfg.MaxBytes-s.cfg.Reserved(); {
		_, ok = s.Shrink()
	}
}

// Shrink implements disk.Store. It evicts one segment.
func (s *Store) Shrink() (freed int64, ok bool) {
	s.evictMu.Lock()
	defer s.evictMu.Unlock()
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.closed {
		return 0, false
	}

	usage := shares{}
	for _, seg := range slices.Concat(s.spans.segments, s.logs.segments) {
		for service, bytes := range seg.shares() {
			usage[service] += bytes
		}
	}
	small := usage.small()
	st, i := s.findVictim(small)
	if st == nil {
		return 0, false
	}

	before := s.Bytes()
	s.warn("cannot keep the oldest spans or logs of small services", s.evict(st, i, small))
	return before - s.Bytes(), true
}

// findVictim returns the oldest segment that holds more than small services. It goes by arrival,
// since the clocks of senders cannot be trusted.
func (s *Store) findVictim(small map[serviceKey]bool) (oldest *stream, position int) {
	evictable := func(seg *segment) bool {
		all := seg.shares()
		for service := range all {
			if !small[service] {
				return true
			}
		}
		return len(all) == 0 // its index is damaged
	}

	for _, st := range s.streams() {
		i := slices.IndexFunc(st.segments, evictable)
		if i >= 0 && (oldest == nil || st.segments[i].lastArrived < oldest.segments[position].lastArrived) {
			oldest, position = st, i
		}
	}
	return oldest, position
}

// evict deletes segment i except for the records of some services. They join the previous segment if
// that is short, so that remainders do not pile up. Deleting comes first, because the disk may be full;
// a crash at that moment loses the remainder.
func (s *Store) evict(st *stream, i int, keep map[serviceKey]bool) error {
	victim := st.segments[i]
	target := &segment{path: victim.path}
	if i > 0 && st.segments[i-1].size < s.segmentBytes()/4 {
		if summaries, err := st.segments[i-1].summaries(); err == nil && len(summaries) < maxSummaries {
			target = st.segments[i-1]
		}
	}

	kept, err := s.extract(victim, keep, target.size)
	s.drop(st, victim)
	if len(kept) == 0 {
		return err
	}

	if err := os.RemoveAll(target.indexPath()); err != nil {
		return err
	}
	if err := writeAt(target.dataPath(), os.O_CREATE, kept, target.size); err != nil {
		return err
	}
	if err := s.reindex(st, target); err != nil {
		return err
	}
	if target.path == victim.path {
		s.publish(func() { st.segments = slices.Insert(st.segments, i, target) })
	}
	return nil
}

func (seg *segment) summaries() ([]summary, error) {
	if seg.index != nil {
		return seg.index.summaries, nil
	}
	return readSummaries(seg.indexPath())
}

// extract returns the records of some services, as frames for the given offset of a file.
func (s *Store) extract(seg *segment, keep map[serviceKey]bool, offset int64) (kept []byte, err error) {
	summaries, err := seg.summaries()
	if err != nil {
		return nil, err
	}
	f, err := os.Open(seg.dataPath())
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var reader blockReader
	done := int64(-1)
	for _, sum := range summaries {
		if sum.offset == done || !keep[keyOf([]byte(sum.service))] {
			continue
		}
		done = sum.offset
		if b, err := reader.read(f, sum.offset); err == nil { // a damaged block is lost already
			s.frame = encodeFrame(s.frame, offset+int64(len(kept)), b.filter(keep), true)
			kept = append(kept, s.frame...)
		}
	}
	return kept, nil
}

// filter returns the records of some services. They take the last sequence numbers of the block, so
// a cursor that points into it may repeat a record, but skips none.
func (b block) filter(keep map[serviceKey]bool) block {
	kept, start := block{arrived: b.arrived}, 0
	for r := range b.all() {
		if keep[keyOf(r.service)] { // with the resource and the scope, if they precede it
			kept.data, kept.records = append(kept.data, b.data[start:r.end]...), kept.records+1
		}
		start = r.end
	}
	kept.first = b.next() - uint64(kept.records)
	return kept
}
