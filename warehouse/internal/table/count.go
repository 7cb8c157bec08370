package table

import (
	"bytes"
	"slices"
	"sort"

	"nekoq/services/state"
)

// IndexCount names the index that counts keys.
const IndexCount = "warehouse_count"

// The count index divides TableKV into blocks of adjacent keys, and stores only the first key, key count
// and size of each block. Counting a range sums its whole blocks and scans the two partial blocks at its
// ends. A million keys need about 10,000 blocks.
const (
	blockSplit = 128 // keys at which a block is halved
	blockMerge = 24  // keys below which a block joins its neighbour
	chunkSplit = 128 // blocks at which a chunk is halved
)

type block struct {
	first string // inclusive lower bound; "" for the first block
	bytes int64  // size of keys and values
	keys  int32
}

// chunk is a non-empty run of adjacent blocks, and the unit of copy-on-write. If its epoch differs from
// the index's, frozen copies share it and it must not be modified.
type chunk struct {
	epoch  uint64
	keys   int
	bytes  int64
	blocks []block
}

// updateTotals recomputes the chunk's totals from its blocks.
func (c *chunk) updateTotals() {
	c.keys = 0
	c.bytes = 0
	for i := range c.blocks {
		c.keys += int(c.blocks[i].keys)
		c.bytes += c.blocks[i].bytes
	}
}

// Counts is the frozen index: an immutable copy for one view.
type Counts struct {
	chunks []*chunk
}

// countIndex is the mutable index that appliers update.
type countIndex struct {
	Counts
	epoch  uint64
	shared bool // chunks is shared with a frozen copy
}

func newCountIndex() state.Index {
	x := &countIndex{epoch: 1}
	x.clear()
	return x
}

func (x *countIndex) clear() {
	x.chunks = []*chunk{{epoch: x.epoch, blocks: []block{{}}}}
	x.shared = false
}

// Rebuild recreates the index by scanning TableKV.
func (x *countIndex) Rebuild(r state.Reader) {
	x.clear()
	var blocks []block
	b := block{}

	r.Scan(TableKV, nil, nil, func(k, v []byte) bool {
		if b.keys == blockSplit*3/4 {
			blocks = append(blocks, b)
			b = block{first: string(k)}
		}
		b.keys++
		b.bytes += int64(len(k) + valueLen(v))
		return true
	})
	blocks = append(blocks, b)

	// Fill chunks to three quarters, so that the next inserts do not split them.
	const blocksPerChunk = chunkSplit * 3 / 4
	x.chunks = x.chunks[:0]
	for len(blocks) > 0 {
		n := min(blocksPerChunk, len(blocks))
		c := &chunk{epoch: x.epoch, blocks: append(make([]block, 0, chunkSplit+1), blocks[:n]...)}
		c.updateTotals()
		x.chunks = append(x.chunks, c)
		blocks = blocks[n:]
	}
}

// Freeze returns an immutable snapshot. Later changes copy the chunks that they modify.
func (x *countIndex) Freeze() any {
	x.epoch++
	x.shared = true
	return &Counts{chunks: x.chunks}
}

// Save returns a function that rolls the index back, for commands with several steps.
func (x *countIndex) Save() func() {
	before := x.Freeze().(*Counts)
	return func() {
		x.Counts = *before
		x.shared = true
	}
}

// Change is never called, because the index implements ChangeRow.
func (x *countIndex) Change(state.TableID, []byte, []byte) {
	panic("warehouse: the count index requires a reader to track rows")
}

// ChangeRow updates the key count for a changed row of TableKV. A row with version 1 is a new key, and
// appliers delete only rows that exist. Sizes are updated by resize, because a row does not record its
// previous size.
func (x *countIndex) ChangeRow(r state.Reader, _ state.TableID, key, value []byte) {
	switch {
	case value == nil:
		x.add(r, key, -1)
	case isFirstVersion(value):
		x.add(r, key, 1)
	}
}

func isFirstVersion(row []byte) bool {
	rec, err := DecodeRecord(row)
	return err == nil && rec.Version == 1
}

// find returns the indexes of the chunk and the block that cover key.
func (c *Counts) find(key []byte) (ci, bi int) {
	ci = sort.Search(len(c.chunks), func(i int) bool { return c.chunks[i].blocks[0].first > string(key) }) - 1
	bs := c.chunks[ci].blocks
	return ci, sort.Search(len(bs), func(i int) bool { return bs[i].first > string(key) }) - 1
}

// mutableChunk returns chunk ci, after copying it if a snapshot shares it.
func (x *countIndex) mutableChunk(ci int) *chunk {
	if x.shared {
		x.chunks = append(make([]*chunk, 0, len(x.chunks)+8), x.chunks...)
		x.shared = false
	}
	c := x.chunks[ci]
	if c.epoch != x.epoch {
		c = &chunk{epoch: x.epoch, keys: c.keys, bytes: c.bytes, blocks: append(make([]block, 0, chunkSplit+1), c.blocks...)}
		x.chunks[ci] = c
	}
	return c
}

// resize adds n bytes to the block of key. It must be called before the row is written, because the
// write may split the block, which divides its bytes according to the stored rows.
func (x *countIndex) resize(key []byte, n int64) {
	if n == 0 {
		return
	}
	ci, bi := x.find(key)
	c := x.mutableChunk(ci)
	c.bytes += n
	c.blocks[bi].bytes += n
}

func (x *countIndex) add(r state.Reader, key []byte, n int32) {
	ci, bi := x.find(key)
	c := x.mutableChunk(ci)
	c.keys += int(n)
	c.blocks[bi].keys += n
	switch keys := c.blocks[bi].keys; {
	case keys >= blockSplit:
		x.split(r, ci, bi)
	case n < 0 && keys < blockMerge:
		x.merge(ci, bi)
	}
}

// split halves a block, and its chunk when that is full.
func (x *countIndex) split(r state.Reader, ci, bi int) {
	c := x.chunks[ci]
	b := &c.blocks[bi]
	half := b.keys / 2
	n := int32(0)
	size := int64(0)
	var middle string

	// Find the middle key and the size of the rows before it.
	state.ReadHeads(r, true).Scan(TableKV, []byte(b.first), x.blockEnd(ci, bi), func(k, v []byte) bool {
		if n == half {
			middle = string(k)
			return false
		}
		n++
		size += int64(len(k) + valueLen(v))
		return true
	})

	next := block{first: middle, keys: b.keys - half, bytes: b.bytes - size}
	b.keys = half
	b.bytes = size
	c.blocks = slices.Insert(c.blocks, bi+1, next)

	if len(c.blocks) < chunkSplit {
		return
	}

	// The chunk is full, so move its upper half to a new chunk.
	at := len(c.blocks) / 2
	upper := &chunk{epoch: x.epoch, blocks: append(make([]block, 0, chunkSplit+1), c.blocks[at:]...)}
	upper.updateTotals()
	clear(c.blocks[at:])
	c.blocks = c.blocks[:at]
	c.keys -= upper.keys
	c.bytes -= upper.bytes

	x.chunks = slices.Insert(x.chunks, ci+1, upper)
}

// merge joins a small block with its predecessor, or with its successor if it is first in the chunk,
// unless the result would be too large. A chunk's only block is never merged. If that block is empty, the
// chunk is removed, unless it is the first chunk.
func (x *countIndex) merge(ci, bi int) {
	c := x.chunks[ci]
	if len(c.blocks) == 1 {
		if c.keys == 0 && ci > 0 {
			x.chunks = append(x.chunks[:ci], x.chunks[ci+1:]...)
		}
		return
	}

	bi = max(bi, 1)
	if c.blocks[bi-1].keys+c.blocks[bi].keys >= blockSplit*3/4 {
		return
	}

	c.blocks[bi-1].keys += c.blocks[bi].keys
	c.blocks[bi-1].bytes += c.blocks[bi].bytes
	c.blocks = slices.Delete(c.blocks, bi, bi+1)
}

// blockEnd returns the exclusive upper bound of a block, or nil for the last block.
func (c *Counts) blockEnd(ci, bi int) []byte {
	if bs := c.chunks[ci].blocks; bi+1 < len(bs) {
		return []byte(bs[bi+1].first)
	}
	if ci+1 < len(c.chunks) {
		return []byte(c.chunks[ci+1].blocks[0].first)
	}
	return nil
}

// Count returns the number of keys in [start, end). A nil end is unbounded. r must read the same state
// that c describes.
func (c *Counts) Count(r state.Reader, start, end []byte) uint64 {
	return c.Sum(r, start, end).Keys
}

// Sum is the number of keys in a range, and the size of those keys and their values.
type Sum struct{ Keys, Bytes uint64 }

func (s *Sum) add(keys int, bytes int64) {
	s.Keys += uint64(keys)
	s.Bytes += uint64(bytes)
}

// Sum returns the totals of [start, end). A nil end is unbounded. It scans at most two blocks, about 250
// rows, regardless of the range's size.
func (c *Counts) Sum(r state.Reader, start, end []byte) (s Sum) {
	if end != nil && bytes.Compare(start, end) >= 0 {
		return s
	}

	sc, sb := c.find(start)
	ec := len(c.chunks)
	eb := 0
	if end != nil {
		ec, eb = c.find(end)
	}
	if sc == ec && sb == eb {
		return sumRows(r, start, end)
	}

	// Add the partial first block, the whole blocks, and the partial last block.
	s = sumRows(r, start, c.blockEnd(sc, sb))
	for i := sc; i <= ec && i < len(c.chunks); i++ {
		bs := c.chunks[i].blocks
		lo := 0
		hi := len(bs)
		if i == sc {
			lo = sb + 1
		}
		if i == ec {
			hi = eb
		}

		if lo == 0 && hi == len(bs) {
			s.add(c.chunks[i].keys, c.chunks[i].bytes)
			continue
		}
		for j := lo; j < hi; j++ {
			s.add(int(bs[j].keys), bs[j].bytes)
		}
	}

	if ec < len(c.chunks) {
		tail := sumRows(r, []byte(c.chunks[ec].blocks[eb].first), end)
		s.add(int(tail.Keys), int64(tail.Bytes))
	}
	return s
}

func sumRows(r state.Reader, start, end []byte) (s Sum) {
	if len(start) == 0 {
		start = nil
	}
	state.ReadHeads(r, true).Scan(TableKV, start, end, func(k, v []byte) bool {
		s.add(1, int64(len(k)+valueLen(v)))
		return true
	})
	return s
}
