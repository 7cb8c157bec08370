package state

import (
	"bytes"

	bolt "go.etcd.io/bbolt"
)

// fileCopy is the new file of a defragmentation. After the pending commits were replayed, it has
// every row before its position, and each of its rows is as in the source.
type fileCopy struct {
	m      *Machine
	source *handle
	path   string
	h      *handle

	bucket, key []byte // the position: the next row to copy
	complete    bool
}

// replay writes commits of the source. Small ones are merged, so that the copy catches up.
func (c *fileCopy) replay(commits []*batch) error {
	for len(commits) > 0 {
		n, size := 1, commits[0].bytes
		for ; n < len(commits) && size+commits[n].bytes <= smallReplay; n++ {
			size += commits[n].bytes
		}

		b := mergeBatches(commits[:n])
		if err := c.h.db.Update(func(tx *bolt.Tx) error { return c.m.putRows(tx, b) }); err != nil {
			return err
		}
		commits = commits[n:]
	}
	return nil
}

// mergeBatches gives one batch with the effect of all, in their order.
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
			asBTree(t).Scan(func(r row) bool {
				asBTree(merged.rows[slot]).Set(r)
				return true
			})
		}
	}
	return merged
}

// copyRows copies about defragStep bytes of rows in one transaction, and moves the position.
func (c *fileCopy) copyRows(src *bolt.Tx) error {
	return c.h.db.Update(func(tx *bolt.Tx) error {
		size := 0
		buckets := src.Cursor()
		for name, _ := buckets.Seek(c.bucket); name != nil; name, _ = buckets.Next() {
			to, err := tx.CreateBucketIfNotExists(name)
			if err != nil {
				return err
			}
			to.FillPercent = 0.9 // some room for rows that come between

			from := src.Bucket(name)
			rows := from.Cursor()
			for key, stored := rows.Seek(c.key); key != nil; key, stored = rows.Next() {
				if size >= defragStep {
					c.bucket, c.key = bytes.Clone(name), bytes.Clone(key)
					return nil
				}
				n, err := copyRow(to, from, name, key, stored)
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

// copyRow copies a row with its checksum, so that a damaged one stays detectable, and gives its size.
func copyRow(to, from *bolt.Bucket, table, key, stored []byte) (int, error) {
	if stored != nil {
		return len(key) + len(stored), to.Put(key, stored)
	}

	value, sum := findLarge(from, key)
	if value == nil {
		return 0, damagedRow(string(table), key)
	}
	return len(key) + len(value), putLarge(to, key, value, sum)
}

func (c *fileCopy) sync() error {
	if c.m.opts.Mode == Volatile {
		return nil
	}
	return c.h.db.Sync()
}
