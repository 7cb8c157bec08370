package store

import (
	"errors"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	codec "nekoq/services/record"
)

// An index file is a table of sections (offset, length and checksum, each a uint32) and then the
// sections: the extent, the compressed summaries, the buckets of a hash table of trace IDs, and the
// attribute filters. So a lookup of a trace costs two small reads for each segment, and no memory.
//
// The extent is followed by the shares of the services (evict.go). Older files lack these, or the filters.
//
// A posting in a bucket is a uint64: the high bits of the hash of a trace ID, and in the low bits
// the offset of a block that has records of the trace.
const (
	sectionExtent    = 0
	sectionSummaries = 1
	sectionBuckets   = 2
	buckets          = 256
	sectionFilters   = sectionBuckets + buckets
	tableEntry       = 12
	tableBytes       = (sectionFilters + 1) * tableEntry

	offsetMask = 1<<26 - 1
)

// A segment is sealed at these limits whatever its size, to bound the memory of its index.
const (
	maxPostings    = 256 << 10
	maxSummaries   = 32 << 10
	maxFilterBytes = 4 << 20
)

var errOutdated = errors.New("the index has no attribute filters")

func hashTrace(id [16]byte) uint64 { return xxh3.Hash(id[:]) }
func bucketOf(hash uint64) int     { return int(hash >> 56) }

// nameBit is the bit of a span name or host in summary.names.
func nameBit(name []byte) uint64 { return 1 << (xxh3.Hash(name) % 64) }

// summary describes the records of one service in one block, so that a query can skip the block.
// Each hour has its own, so that a sender with a wrong clock does not blur those of the others.
type summary struct {
	service   string
	offset    int64  // of the block
	next      uint64 // sequence number after the block
	times     period
	longest   int64  // duration
	level     byte   // the highest
	names     uint64 // a Bloom filter of span names, or of the hosts of log records
	leastHash uint64 // of the trace IDs
	bytes     int64  // its share of the frame; the file has only the sum for each service
}

// extent describes a segment.
type extent struct {
	next                      uint64 // sequence number after the segment
	times                     period
	firstArrived, lastArrived int64
}

// index is the index of a segment in memory. Its slices are only appended to.
type index struct {
	summaries   []summary
	buckets     [buckets][]uint64
	postings    int
	filters     []blockFilter
	filterBytes int
}

func (x *index) full() bool {
	return x.postings >= maxPostings || len(x.summaries) >= maxSummaries || x.filterBytes >= maxFilterBytes
}

// summarize returns the summaries of a block, and the hashes of its trace IDs.
func (st *stream) summarize(offset int64, frameBytes int, b block) (summaries []summary, hashes []uint64) {
	type key struct {
		service string
		hour    int64
	}
	var (
		positions = map[key]int{}
		current   key
		sum       *summary
		end       int // of the previous record
	)
	hashes = make([]uint64, 0, min(b.records, len(b.data)))

	for r := range b.all() {
		if hour := r.time / int64(time.Hour); sum == nil || hour != current.hour || string(r.service) != current.service {
			current = key{string(r.service), hour}
			i, ok := positions[current]
			if !ok {
				i, positions[current] = len(summaries), len(summaries)
				summaries = append(summaries, summary{
					service:   current.service,
					offset:    offset,
					next:      b.next(),
					times:     period{r.time, r.time},
					leastHash: math.MaxUint64,
				})
			}
			sum = &summaries[i]
		}

		name, level := r.name, r.level
		if st.holdsLogs() {
			name, level = r.host, r.logLevel()
		}
		sum.times = sum.times.union(period{r.time, r.time})
		sum.longest, sum.level = max(sum.longest, r.duration), max(sum.level, level)
		sum.names |= nameBit(name)
		sum.bytes, end = sum.bytes+int64(r.end-end), r.end

		if r.traceID != [16]byte{} {
			hash := hashTrace(r.traceID)
			sum.leastHash = min(sum.leastHash, hash)
			if len(hashes) == 0 || hashes[len(hashes)-1] != hash {
				hashes = append(hashes, hash)
			}
		}
	}

	for i := range summaries {
		summaries[i].bytes = 1 + summaries[i].bytes*int64(frameBytes)/int64(end)
	}
	slices.Sort(hashes)
	return summaries, slices.Compact(hashes)
}

// add enters a block into the index and the extent of the segment.
func (seg *segment) add(offset int64, b block, summaries []summary, hashes []uint64, filters []blockFilter) {
	x := seg.index
	if len(x.summaries) == 0 {
		seg.times, seg.firstArrived = period{always.to, always.from}, b.arrived
	}
	seg.next, seg.lastArrived = b.next(), max(seg.lastArrived, b.arrived)
	for _, sum := range summaries {
		seg.times = seg.times.union(sum.times)
	}

	x.summaries = append(x.summaries, summaries...)
	for _, hash := range hashes {
		bucket := &x.buckets[bucketOf(hash)]
		*bucket = append(*bucket, hash&^offsetMask|uint64(offset))
	}
	x.postings += len(hashes)

	for _, f := range filters {
		// A segment that was merged, or written without filters, may have more attributes than a section holds.
		if x.filterBytes > 2*maxFilterBytes {
			f.bloom = nil
		}
		x.filters, x.filterBytes = append(x.filters, f), x.filterBytes+len(f.service)+len(f.bloom)
	}
}

func (x *index) encode(e extent) []byte {
	file := make([]byte, tableBytes, tableBytes+8*x.postings+40*len(x.summaries)+x.filterBytes)
	start := len(file)
	endSection := func(section int) {
		entry := file[section*tableEntry:]
		le.PutUint32(entry, uint32(start))
		le.PutUint32(entry[4:], uint32(len(file)-start))
		le.PutUint32(entry[8:], checksum(int64(start), file[start:]))
		start = len(file)
	}

	file = codec.AppendUints(file, e.next, uint64(e.times.from), uint64(e.times.to), uint64(e.firstArrived), uint64(e.lastArrived))
	shares := sharesOf(x.summaries)
	for _, service := range slices.Sorted(maps.Keys(shares)) {
		file = codec.AppendUints(file, uint64(service), uint64(shares[service]))
	}
	endSection(sectionExtent)

	var list []byte
	for _, s := range x.summaries {
		list = append(codec.AppendBytes(list, s.service), s.level)
		list = codec.AppendUints(list, uint64(s.offset), s.next, uint64(s.times.from),
			uint64(s.times.to-s.times.from), uint64(s.longest), s.names, s.leastHash)
	}
	file = compressor.EncodeAll(list, file)
	endSection(sectionSummaries)

	for i, bucket := range x.buckets {
		for _, posting := range bucket {
			file = le.AppendUint64(file, posting)
		}
		endSection(sectionBuckets + i)
	}

	for _, f := range x.filters {
		file = codec.AppendBytes(codec.AppendUints(codec.AppendBytes(file, f.service), uint64(f.offset)), []byte(f.bloom))
	}
	endSection(sectionFilters)
	return file
}

func readSection(path string, section int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var entry [tableEntry]byte
	if err := readAt(f, entry[:], int64(section*tableEntry)); err != nil {
		return nil, err
	}
	offset, length := int64(le.Uint32(entry[:])), le.Uint32(entry[4:])
	if length > maxPayload {
		return nil, errDamaged
	}

	data := make([]byte, length)
	if err := readAt(f, data, offset); err != nil {
		return nil, err
	}
	if checksum(offset, data) != le.Uint32(entry[8:]) {
		return nil, errDamaged
	}
	return data, nil
}

func readExtent(path string) (extent, error) {
	data, err := readSection(path, sectionExtent)
	d := newDecoder(data)
	return d.extent(), err
}

func (d *decoder) extent() extent {
	return extent{
		next:         d.Uint(),
		times:        period{d.number(), d.number()},
		firstArrived: d.number(),
		lastArrived:  d.number(),
	}
}

// readShares returns no shares for a file that lacks them or is damaged.
func readShares(path string) shares {
	data, _ := readSection(path, sectionExtent)
	d, all := newDecoder(data), shares{}
	for d.extent(); d.Len() > 0; {
		service := serviceKey(d.Uint())
		all[service] = d.number()
	}
	return all
}

func readSummaries(path string) (summaries []summary, err error) {
	data, err := readSection(path, sectionSummaries)
	if err != nil {
		return nil, err
	}
	if data, err = decompressor.DecodeAll(data, nil); err != nil {
		return nil, errDamaged
	}

	for d := newDecoder(data); d.Len() > 0; {
		s := summary{service: string(d.Bytes()), level: d.Byte(), offset: d.number(), next: d.Uint()}
		s.times.from = d.number()
		s.times.to = s.times.from + d.number()
		s.longest, s.names, s.leastHash = d.number(), d.Uint(), d.Uint()
		summaries = append(summaries, s)
	}
	return summaries, nil
}

// lacksFilters reports whether the first section of a file begins where the table has the entry of the filters.
func lacksFilters(path string) bool {
	start, _ := readFile(path, 4)
	return len(start) == 4 && le.Uint32(start) == sectionFilters*tableEntry
}

func readFilters(path string) (filters []blockFilter, err error) {
	if lacksFilters(path) {
		return nil, errOutdated
	}
	data, err := readSection(path, sectionFilters)
	for d := newDecoder(data); d.Len() > 0; {
		filters = append(filters, blockFilter{serviceBlock{string(d.Bytes()), d.number()}, d.Bytes()})
	}
	return filters, err
}

func readBucket(path string, bucket int) ([]uint64, error) {
	data, err := readSection(path, sectionBuckets+bucket)
	postings := make([]uint64, len(data)/8)
	for i := range postings {
		postings[i] = le.Uint64(data[8*i:])
	}
	return postings, err
}
