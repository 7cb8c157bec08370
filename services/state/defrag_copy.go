package state

import (
	"bytes"
	"runtime"

	bolt "go.etcd.io/bbolt"
)

// fileCopy is the new file of a defragmentation. Once the backlog has been replayed, the copy has every
// row before its position, and each of its rows equals that of the source.
type fileCopy struct {
	m      *Machine
	source *handle
	path   string
	h      *handle

	bucket, key []byte // the position: the next row to copy
	complete    bool
}

// replay applies commits of the source to the copy. It merges small commits, so that the copy can catch up.
func (c *fileCopy) replay(commits []*batch) error {
	for len(commits) > 0 {
		n, size := 1, commits[0].bytes
		for ; n < len(commits) && size+commits[n].bytes <= smallReplayBytes; n++ {
			size += commits[n].bytes
		}

		b := mergeBatches(commits[:n])
		if err := c.h.db.Update(func(tx *bolt.Tx) error { return c.m.putRows(tx, b, runtime.Gosched) }); err != nil {
			return err
		}
		commits = commits[n:]
	}
	return nil
}

// mergeBatches returns one batch that is equivalent to applying batches in order.
func mergeBatches(batches []*batch) *batch {
	last := batches[len(batches)-1]
	if len(batches) == 1 {
		return last
	}

	merged := &batch{rows: emptyLayer(len(last.rows)), meta: last.meta}
	for _, b := range batches {
		merged.bytes += b.bytes
		for slot, t := range b.rows {
			if t == nil {
				continue
			}
			if merged.rows[slot] == nil {
				merged.rows[slot] = newTree()
			}
			for r := range t.scan {
				merged.rows[slot].set(r)
			}
		}
	}
	return merged
}

// copyRows copies about defragStepBytes of rows in one transaction, and advances the position.
func (c *fileCopy) copyRows(src *bolt.Tx) error {
	return c.h.db.Update(func(tx *bolt.Tx) error {
		size := 0
		buckets := src.Cursor()
		for name, _ := buckets.Seek(c.bucket); name != nil; name, _ = buckets.Next() {
			dstBucket, err := tx.CreateBucketIfNotExists(name)
			if err != nil {
				return err
			}
			dstBucket.FillPercent = 0.9 // leave space for later inserts

			srcBucket := src.Bucket(name)
			rows := srcBucket.Cursor()
			for key, stored := rows.Seek(c.key); key != nil; key, stored = rows.Next() {
				if size >= defragStepBytes {
					c.bucket, c.key = bytes.Clone(name), bytes.Clone(key)
					return nil
				}
				n, err := copyRow(dstBucket, srcBucket, name, key, stored)
				if err != nil {
					return err
				}
				size += n + rowOverhead
			}
			c.key = nil
		}

		c.complete = true
		return nil
	})
}

// copyRow copies a row and returns its size. It keeps the stored checksum, so that a damaged row stays detectable.
func copyRow(dstBucket, srcBucket *bolt.Bucket, table, key, stored []byte) (int, error) {
	if stored != nil {
		return len(key) + len(stored), dstBucket.Put(key, stored)
	}

	value, sum := findLarge(srcBucket, key)
	if value == nil {
		return 0, damagedRow(string(table), key)
	}
	return len(key) + len(value), putLarge(dstBucket, key, value, sum)
}

func (c *fileCopy) sync() error {
	if c.m.opts.Mode == Volatile {
		return nil
	}
	return c.h.db.Sync()
}
