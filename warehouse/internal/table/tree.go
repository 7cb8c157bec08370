package table

import (
	"bytes"

	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// MaxFolderCount caps the number of keys reported for a folder.
const MaxFolderCount = 1000

// Child is a key or a folder directly below a prefix. A folder groups the keys that are identical up to
// the next delimiter.
type Child struct {
	Name   []byte // relative to the prefix; a folder's name ends with the delimiter
	Folder bool
	Keys   uint64 // keys in the folder, capped at MaxFolderCount
	More   bool   // Keys was capped

	// The remaining fields are set only for a key.
	ModRevision uint64
	Size        int // size of the value in bytes
	Lease       uint64
}

// Children calls fn, in order, with the children of prefix whose names are greater than after, until fn
// returns false. It seeks past the keys of each folder. A child is valid only during the call.
func (q *Query) Children(prefix, delimiter, after []byte, fn func(c Child) bool) error {
	start := prefix
	end := api.PrefixEnd(prefix)
	if len(after) > 0 {
		start = afterChild(prefix, after, delimiter)
	}

	for {
		c, err := q.firstChild(prefix, delimiter, start, end)
		if err != nil || c == nil || !fn(*c) {
			return err
		}
		if start = afterChild(prefix, c.Name, delimiter); start == nil {
			return nil // nothing is after a folder whose name is all 0xff
		}
	}
}

// afterChild returns the smallest possible key after a child and its descendants, or nil if there is none.
func afterChild(prefix, name, delimiter []byte) []byte {
	key := append(bytes.Clone(prefix), name...)
	if bytes.HasSuffix(name, delimiter) {
		return api.PrefixEnd(key)
	}
	return append(key, 0)
}

// firstChild returns the child that contains the first key of [start, end), or nil if the range is empty.
func (q *Query) firstChild(prefix, delimiter, start, end []byte) (c *Child, err error) {
	heads := state.ReadHeads(q.R, true)
	err = q.forEachVisible(start, end, func(start, end []byte) error {
		var err error
		heads.Scan(TableKV, start, end, func(k, row []byte) bool {
			name := k[len(prefix):]
			if i := bytes.Index(name, delimiter); i >= 0 {
				c = &Child{Name: bytes.Clone(name[:i+len(delimiter)]), Folder: true}
				return false
			}

			var rec Record
			if rec, err = DecodeRecord(row); err == nil {
				c = &Child{Name: bytes.Clone(name), ModRevision: rec.ModRevision, Lease: rec.Lease, Size: len(rec.Value)}
			}
			return false
		})
		if err == nil && c != nil {
			return errStop
		}
		return err
	})
	if err != nil || c == nil || !c.Folder {
		return c, err
	}

	path := append(bytes.Clone(prefix), c.Name...)
	if c.Keys, err = q.countLatest(path, api.PrefixEnd(path)); c.Keys > MaxFolderCount {
		c.Keys = MaxFolderCount
		c.More = true
	}
	return c, err
}
