// Package pages is the only package that parses bbolt's page format. It finds the key ranges of leaf
// pages, which serve only to estimate the cost of a commit. It detects a damaged meta page, which
// bbolt ignores, and blanks the free pages of a copy. The setting state.no_page_reads disables all three for
// the state file.
//
// It reads version 2 of the format. A page has a 16-byte header (ID 8, flags 2, count 2, overflow 4),
// followed by a 16-byte element for each row. A branch element has the key's offset from the start of the
// element (4), the key's size (4) and the child's page ID (8). A leaf element has flags (4), the key's offset (4)
// and the sizes of key and value (4 each). Numbers are in native byte order.
package pages

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sort"
)

const (
	headerSize  = 16
	elementSize = 16
	branchPage  = 0x01
	leafPage    = 0x02
	maxDepth    = 32 // a deeper tree is treated as damaged
)

// Tree is one table of a file as a read transaction sees it.
type Tree struct {
	File     []byte // the memory map
	PageSize int
	Root     uint64 // page number
}

// Leaf returns the separator keys that bound the leaf page for key. end is nil for the last leaf, and
// both are nil if the table has a single leaf. Leaf reads only branch pages and the leaf's header. Like
// bbolt, it panics on a damaged page.
func (t *Tree) Leaf(key []byte) (first, end []byte) {
	id := t.Root
	for range maxDepth {
		page := t.File[id*uint64(t.PageSize):]
		switch flags := binary.NativeEndian.Uint16(page[8:]); flags {
		case leafPage:
			return first, end
		case branchPage:
		default:
			panic(fmt.Errorf("page %d has unexpected type %#x", id, flags))
		}
		count := int(binary.NativeEndian.Uint16(page[10:]))
		if count == 0 {
			panic(fmt.Errorf("page %d is an empty branch", id))
		}

		// Find the first child with a greater key, and descend into its predecessor. A key below all
		// separators belongs to the first child.
		next := max(1, sort.Search(count, func(i int) bool {
			k, _ := child(page, i)
			return bytes.Compare(k, key) > 0
		}))
		if next < count {
			end, _ = child(page, next)
		}
		first, id = child(page, next-1)
	}
	panic(fmt.Errorf("page %d is more than %d branches deep", id, maxDepth))
}

// child returns the first key and the page ID of child i of a branch page.
func child(page []byte, i int) (key []byte, id uint64) {
	e := page[headerSize+i*elementSize:]
	pos, size := binary.NativeEndian.Uint32(e), binary.NativeEndian.Uint32(e[4:])
	return e[pos : pos+size : pos+size], binary.NativeEndian.Uint64(e[8:])
}
