package state

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"
	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nekoq/services/errs"
)

// Each row in the file has a checksum of its key and value. Reads verify it, so that data corrupted by
// the disk is never served.
//
// A small value is followed by its checksum. A large value is stored in a nested bucket that is named
// after its key, with the checksum as the bucket's sequence number. bbolt rewrites a whole page when any
// of its rows changes, so an inline large value would be rewritten with every change to its neighbours.
const (
	checksumBytes      = 4       // appended to a small value
	maxSmallValueBytes = 4 << 10 // larger values get a nested bucket
)

// largeKey is the only row of a large value's bucket.
var largeKey = []byte{0}

// rowChecksum returns the checksum of a row. Small values store only its lower 32 bits. Seeding the
// value's hash with the key's hash would take twice as long.
func rowChecksum(key, value []byte) uint64 { return xxh3.Hash(value) ^ xxh3.Hash(key)*goldenRatio64 }

// damagedRow returns the error for a row that fails its checksum.
func damagedRow(table string, key []byte) error {
	return errs.Damaged(fmt.Sprintf("the row %.64q of table %s", key, table), "it does not match its checksum")
}

// verifySmall strips the checksum from a stored small value, and reports whether it matches.
func verifySmall(key, stored []byte) (value []byte, ok bool) {
	n := len(stored) - checksumBytes
	if n < 0 {
		return nil, false
	}
	value = stored[:n:n]
	return value, binary.LittleEndian.Uint32(stored[n:]) == uint32(rowChecksum(key, value))
}

// findLarge returns a large value and its stored checksum, or nil if the row does not exist.
func findLarge(b *bolt.Bucket, key []byte) (value []byte, sum uint64) {
	nested := b.Bucket(key)
	if nested == nil {
		return nil, 0
	}
	return nested.Get(largeKey), nested.Sequence()
}

// verifyRow returns the value of a row that a cursor of b yielded, and reports whether its checksum
// matches. stored is nil for a large value.
func verifyRow(b *bolt.Bucket, key, stored []byte) (value []byte, ok bool) {
	if stored != nil {
		return verifySmall(key, stored)
	}
	value, sum := findLarge(b, key)
	return value, value != nil && sum == rowChecksum(key, value)
}

// rowWriter writes rows with their checksums. bbolt references values until the commit ends, so a buffer
// cannot be reused; small values are copied into shared blocks instead.
type rowWriter struct {
	block      []byte
	blockBytes int // capacity of the next block
}

const maxBlockBytes = 64 << 10

// put inserts or replaces a row.
func (w *rowWriter) put(b *bolt.Bucket, key, value []byte) error {
	if len(value) > maxSmallValueBytes {
		return putLarge(b, key, value, rowChecksum(key, value))
	}
	need := len(value) + checksumBytes
	if cap(w.block)-len(w.block) < need {
		w.block = make([]byte, 0, max(need, w.blockBytes))
	}
	start := len(w.block)
	w.block = append(w.block, value...)
	w.block = binary.LittleEndian.AppendUint32(w.block, uint32(rowChecksum(key, value)))
	return putSmall(b, key, w.block[start:len(w.block):len(w.block)])
}

// putSmall writes a small value that has its checksum already.
func putSmall(b *bolt.Bucket, key, stored []byte) error {
	err := b.Put(key, stored)
	if errors.Is(err, berrors.ErrIncompatibleValue) { // the previous value was large
		if err = b.DeleteBucket(key); err == nil {
			err = b.Put(key, stored)
		}
	}
	return err
}

// putLarge writes a large value.
func putLarge(b *bolt.Bucket, key, value []byte, sum uint64) error {
	nested := b.Bucket(key)
	if nested == nil {
		err := b.Delete(key) // the previous value may have been small
		if err == nil {
			nested, err = b.CreateBucket(key)
		}
		if err != nil {
			return err
		}
	}

	if err := nested.SetSequence(sum); err != nil {
		return err
	}
	return nested.Put(largeKey, value)
}

// ReadHeads returns, if heads is true, a Reader whose Scan skips the checksums of large values and so
// avoids reading them in full. It is for callers that need only keys or the first bytes of values.
// Otherwise it returns r.
func ReadHeads(r Reader, heads bool) Reader {
	if b, ok := r.(layered); ok && heads {
		return headReader{r, b}
	}
	return r
}

// layered gives access to the storage layers of a View or a Tx.
type layered interface {
	layers(t TableID) tableLayers
}

type headReader struct {
	Reader
	layered
}

// Scan is Reader.Scan without verifying large values.
func (r headReader) Scan(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	m := merge{skipLargeChecksum: true}
	m.open(r.layers(t), start, end, false /* reverse */)
	m.scan(fn)
}
