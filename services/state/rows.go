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

// How rows lie in the file. Each has a checksum over its key and value, which every
// read compares, so that a disk that returns something else is found and nothing wrong
// is served.
//
// A small value has the checksum behind it. A large one lies in a bucket of its own,
// named like its key, with the checksum as the bucket's sequence: bbolt writes the whole
// page with each row that changes, so a large value among others would be written again
// with each change of its neighbours.
const (
	sumBytes   = 4       // behind a small value
	largeBytes = 4 << 10 // largest value among others
)

// largeKey is the only row of a large value's bucket.
var largeKey = []byte{0}

// rowSum is the checksum of a row. A small value keeps its lower half. A hash of the
// value with that of the key as its seed would cost twice as much.
func rowSum(key, value []byte) uint64 { return xxh3.Hash(value) ^ xxh3.Hash(key)*oddSpread }

// damagedRow is a row that is not what was written.
func damagedRow(table string, key []byte) error {
	return errs.Damaged(fmt.Sprintf("the row %.64q of table %s", key, table), "it does not match its checksum")
}

// openSmall gives a small value as it was put, and whether it matches its checksum.
func openSmall(key, stored []byte) (value []byte, ok bool) {
	n := len(stored) - sumBytes
	if n < 0 {
		return nil, false
	}
	value = stored[:n:n]
	return value, binary.LittleEndian.Uint32(stored[n:]) == uint32(rowSum(key, value))
}

// findLarge gives a large value and its checksum; nil when the row is not there.
func findLarge(b *bolt.Bucket, key []byte) (value []byte, sum uint64) {
	own := b.Bucket(key)
	if own == nil {
		return nil, 0
	}
	return own.Get(largeKey), own.Sequence()
}

// checkRow compares a row, as a cursor of b gave it, with its checksum.
func checkRow(b *bolt.Bucket, key, stored []byte) (value []byte, ok bool) {
	if stored != nil {
		return openSmall(key, stored)
	}
	value, sum := findLarge(b, key)
	return value, value != nil && sum == rowSum(key, value)
}

// rowWriter puts rows into the file. bbolt refers to what it is given until the commit
// is through, so small values are copied with their checksums into blocks of memory.
type rowWriter struct {
	block []byte
	size  int // of the next block
}

const mostBlock = 64 << 10

// put writes a row, whatever was there.
func (w *rowWriter) put(b *bolt.Bucket, key, value []byte) error {
	if len(value) > largeBytes {
		return putLarge(b, key, value, rowSum(key, value))
	}
	need := len(value) + sumBytes
	if cap(w.block)-len(w.block) < need {
		w.block = make([]byte, 0, max(need, w.size))
	}
	at := len(w.block)
	w.block = append(w.block, value...)
	w.block = binary.LittleEndian.AppendUint32(w.block, uint32(rowSum(key, value)))
	return putSmall(b, key, w.block[at:len(w.block):len(w.block)])
}

// putSmall writes a small value that has its checksum already.
func putSmall(b *bolt.Bucket, key, stored []byte) error {
	err := b.Put(key, stored)
	if errors.Is(err, berrors.ErrIncompatibleValue) { // the value before was large
		if err = b.DeleteBucket(key); err == nil {
			err = b.Put(key, stored)
		}
	}
	return err
}

// putLarge writes a large value.
func putLarge(b *bolt.Bucket, key, value []byte, sum uint64) error {
	own := b.Bucket(key)
	if own == nil {
		err := b.Delete(key) // the value before may have been small
		if err == nil {
			own, err = b.CreateBucket(key)
		}
		if err != nil {
			return err
		}
	}

	if err := own.SetSequence(sum); err != nil {
		return err
	}
	return own.Put(largeKey, value)
}

// ReadHeads gives r for who reads only how rows begin, such as their keys, if heads is
// true: large values are not compared with their checksums, and so not read.
func ReadHeads(r Reader, heads bool) Reader {
	if b, ok := r.(layered); ok && heads {
		return headReader{r, b}
	}
	return r
}

// layered is what View and Tx have in common beside Reader.
type layered interface {
	layers(t TableID) tableLayers
}

type headReader struct {
	Reader
	layered
}

// Scan is Reader.Scan.
func (r headReader) Scan(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	m := merge{heads: true}
	m.open(r.layers(t), start, end, false)
	m.scan(fn)
}
