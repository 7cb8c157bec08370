package table

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// LeaseSegment requests a block of up to Step numbers, all greater than After and than any number that
// Holder may have used. Nonce identifies the attempt, so that a retry gets the same block.
type LeaseSegment struct {
	Element   uint32
	Holder    string // the node or client that leases the block
	Ephemeral bool   // the holder's name is never reused
	Step      uint64
	Nonce     uint64
	After     uint64
}

// Fields defines the binary encoding.
func (p *LeaseSegment) Fields(c *record.Codec) {
	record.Uint(c, &p.Element)
	c.String(&p.Holder)
	c.Bool(&p.Ephemeral)
	c.Uint(&p.Step)
	c.Uint(&p.Nonce)
	c.Uint(&p.After)
}

// Block is the range of numbers [Lo, Hi).
type Block struct {
	Lo, Hi uint64
	Token  uint64 // store revision of the lease
}

// Fields defines the binary encoding.
func (b *Block) Fields(c *record.Codec) {
	c.Uint(&b.Lo)
	c.Uint(&b.Hi)
	c.Uint(&b.Token)
}

// segmentHolder is a row of SegmentHolders. block is the holder's latest lease, and last is the greatest
// number that the holder may have used.
type segmentHolder struct {
	nonce    uint64 // identifies the latest lease; 0 after a ReturnSegment
	block    Block
	last     uint64
	leasedAt int64   // Unix seconds
	earlier  []Block // a client's leases before block, with adjacent ones merged
}

// Fields defines the binary encoding.
func (h *segmentHolder) Fields(c *record.Codec) {
	c.Uint(&h.nonce)
	h.block.Fields(c)
	c.Uint(&h.last)
	c.Int(&h.leasedAt)
	if c.More(len(h.earlier) > 0) {
		record.List(c, &h.earlier, record.Struct)
	}
}

// maxLeasesKept bounds segmentHolder.earlier. A client uses its blocks in order, so older ones are used up.
const maxLeasesKept = 16

// leases returns the latest ranges that the holder has leased.
func (h *segmentHolder) leases() []Block {
	list := slices.Clone(h.earlier)
	latest := Block{Lo: h.block.Lo, Hi: h.block.Hi}
	if n := len(list); n > 0 && list[n-1].Hi == latest.Lo {
		latest.Lo = list[n-1].Lo
		list = list[:n-1]
	}
	return append(list[max(len(list)+1-maxLeasesKept, 0):], latest)
}

func (h *segmentHolder) hasLeased(b Block) bool {
	return slices.ContainsFunc(h.leases(), func(l Block) bool { return l.Lo <= b.Lo && b.Hi <= l.Hi })
}

// holderKey returns a key of SegmentHolders. Ephemeral holders sort after the others, so that
// staleHolders can scan them alone.
func holderKey(element uint32, holder string, ephemeral bool) []byte {
	return append(record.AppendBool(elementKey(element), ephemeral), holder...)
}

func applyLeaseSegment(tx *state.Tx, p LeaseSegment) ([]byte, error) {
	c, err := getCounter(tx, p.Element)
	if err != nil {
		return nil, err
	}
	if err := checkNotWaiting(tx, p.Element, c.period); err != nil {
		return nil, err
	}

	// A retry gets the same block as the first attempt.
	key := holderKey(p.Element, p.Holder, p.Ephemeral)
	h, known, err := statetable.Read[segmentHolder](tx, SegmentHolders, key)
	if err != nil {
		return nil, err
	}
	if known && p.Nonce != 0 && h.nonce == p.Nonce {
		return record.Encode(&h.block), nil
	}

	// Reuse returned numbers before allocating new ones.
	var blk Block
	lo, hi, reused := firstFree(tx, p.Element, max(h.last, p.After))
	switch {
	case reused:
		blk = Block{Lo: lo, Hi: lo + min(hi-lo, p.Step)}
	case c.next > MaxNumber:
		return nil, errs.New(errs.Exhausted, "the segment's numbers are used up: the last one is %d", uint64(MaxNumber))
	default:
		blk = Block{Lo: c.next, Hi: c.next + min(p.Step, MaxNumber-c.next+1)}
	}
	blk.Token = tx.Next()

	var stale [][]byte
	if p.Ephemeral && !known {
		if stale, err = staleHolders(tx, p.Element); err != nil {
			return nil, err
		}
	}

	// All checks have passed; write the changes.
	if reused {
		tx.Delete(FreeBlocks, freeKey(p.Element, lo))
		if blk.Hi < hi {
			tx.Put(FreeBlocks, freeKey(p.Element, blk.Hi), binary.BigEndian.AppendUint64(nil, hi))
		}
	} else {
		c.next = blk.Hi
		c.put(tx, p.Element)
	}
	for _, k := range stale {
		tx.Delete(SegmentHolders, k)
	}
	if known && p.Ephemeral && tx.AtLeastVersion(clusterversion.IDLeaseOwners) {
		h.earlier = h.leases()
	}
	h.nonce = p.Nonce
	h.block = blk
	h.last = blk.Hi - 1
	h.leasedAt = tx.Time() / int64(time.Second)
	tx.Put(SegmentHolders, key, record.Encode(&h))
	return record.Encode(&blk), nil
}

func freeKey(element uint32, lo uint64) []byte {
	return binary.BigEndian.AppendUint64(elementKey(element), lo)
}

// firstFree returns the lowest free block that starts above last.
func firstFree(r state.Reader, element uint32, last uint64) (lo, hi uint64, ok bool) {
	r.Scan(FreeBlocks, freeKey(element, last+1), elementKey(element+1), func(k, v []byte) bool {
		lo = binary.BigEndian.Uint64(k[4:])
		hi = binary.BigEndian.Uint64(v)
		ok = true
		return false
	})
	return lo, hi, ok
}

// Ephemeral holders that never return their blocks are deleted after a week. Each new ephemeral holder
// triggers a scan of a few rows.
const (
	holderRetention   = 7 * 24 * time.Hour
	maxHoldersScanned = 16
)

// staleHolders returns the keys of the expired rows among the generator's first maxHoldersScanned ephemeral holders.
func staleHolders(tx *state.Tx, element uint32) (keys [][]byte, err error) {
	scanned := 0
	from := holderKey(element, "", true /* ephemeral */)
	to := elementKey(element + 1)
	err = statetable.Scan(tx, SegmentHolders, from, to, func(k []byte, h segmentHolder) bool {
		if h.leasedAt < state.RetentionTime(tx, tx.Time())/int64(time.Second)-int64(holderRetention/time.Second) {
			keys = append(keys, bytes.Clone(k))
		}
		scanned++
		return scanned < maxHoldersScanned
	})
	return keys, err
}

// ReturnSegment releases the unused parts of Holder's blocks. Nonce must match the holder's latest lease.
// A second return is rejected, because the numbers may have been leased again by then.
type ReturnSegment struct {
	Element   uint32
	Holder    string
	Ephemeral bool
	Nonce     uint64
	Blocks    []Block // ascending; Token is ignored
}

// Fields defines the binary encoding.
func (p *ReturnSegment) Fields(c *record.Codec) {
	record.Uint(c, &p.Element)
	c.String(&p.Holder)
	c.Bool(&p.Ephemeral)
	c.Uint(&p.Nonce)
	record.List(c, &p.Blocks, record.Struct)
}

func applyReturnSegment(tx *state.Tx, p ReturnSegment) ([]byte, error) {
	c, err := getCounter(tx, p.Element)
	if err != nil {
		return nil, err
	}

	key := holderKey(p.Element, p.Holder, p.Ephemeral)
	row, ok := tx.Get(SegmentHolders, key)
	checksLeases := p.Ephemeral && tx.AtLeastVersion(clusterversion.IDLeaseOwners)
	if !ok && checksLeases {
		key = holderKey(p.Element, unowned(p.Holder), p.Ephemeral)
		row, ok = tx.Get(SegmentHolders, key)
	}
	if !ok {
		return nil, errs.New(errs.StaleToken, "%s holds no segment of this generator", p.Holder)
	}
	h, err := record.Decode[segmentHolder](row)
	if err != nil {
		return nil, err
	}
	if h.nonce != p.Nonce || p.Nonce == 0 {
		return nil, errs.New(errs.StaleToken, "%s has already returned its segment, or has leased a newer one", p.Holder)
	}
	low := uint64(0)
	for _, b := range p.Blocks {
		if b.Lo >= b.Hi || b.Lo < low || b.Lo < c.start || b.Hi > h.block.Hi {
			return nil, errs.Invalid("blocks", itoa(b.Lo)+" to "+itoa(b.Hi), "parts of the leased blocks, in ascending order")
		}
		// Clients ignore StaleToken, so a lease that the row does not remember only leaves a gap.
		if checksLeases && !h.hasLeased(b) {
			return nil, errs.New(errs.StaleToken, "%s holds no lease of %d to %d; return only parts of its latest blocks", p.Holder, b.Lo, b.Hi)
		}
		low = b.Hi
	}

	// A node can return a block from before a Set together with a newer one.
	skipped, err := readSkipped(tx, p.Element)
	if err != nil {
		return nil, err
	}
	p.Blocks = slices.DeleteFunc(p.Blocks, func(b Block) bool { return b.Lo < skipped.floor })

	// All checks have passed; write the changes.
	for _, b := range p.Blocks {
		tx.Put(FreeBlocks, freeKey(p.Element, b.Lo), binary.BigEndian.AppendUint64(nil, b.Hi))
	}
	c.shrink(tx, p.Element)
	if p.Ephemeral {
		tx.Delete(SegmentHolders, key)
		return nil, nil
	}
	if len(p.Blocks) > 0 {
		h.last = p.Blocks[0].Lo - 1
	}
	h.nonce = 0
	tx.Put(SegmentHolders, key, record.Encode(&h))
	return nil, nil
}

// shrink removes the free blocks that directly precede c.next, and moves the counter back over them.
func (c counter) shrink(tx *state.Tx, element uint32) {
	prev := c.next
	for {
		var top uint64
		found := false
		tx.ScanReverse(FreeBlocks, elementKey(element), elementKey(element+1), func(k, v []byte) bool {
			top = binary.BigEndian.Uint64(k[4:])
			found = binary.BigEndian.Uint64(v) == c.next
			return false
		})
		if !found {
			break
		}

		tx.Delete(FreeBlocks, freeKey(element, top))
		c.next = top
	}
	if c.next != prev {
		c.put(tx, element)
	}
}
