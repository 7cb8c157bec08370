package pages

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

const (
	nestedTable    = 0x01            // flag of a leaf element whose value starts with the root page of a table
	freelistOffset = headerSize + 32 // of the freelist's page ID in a meta page
	noFreelist     = ^uint64(0)
)

// File is a whole file as a read transaction sees it.
type File struct {
	Reader   io.ReaderAt
	PageSize int
	Pages    uint64
	Root     uint64 // the first page of the table of tables
}

// BlankFree returns a writer for a copy of the file, which passes it on to w with zeros in all free pages. bbolt
// leaves a page as it is until it needs the space, so a plain copy has values that were deleted or replaced.
//
// It follows the tables from Root, because the freelist is not stored with every transaction.
func (f *File) BlankFree(w io.Writer) (io.Writer, error) {
	b := &blanker{File: f, out: w, used: make([]bool, f.Pages)}
	b.used[0] = true // the meta pages
	b.used[1] = true

	// One level at a time, in the order of the file, which a disk reads fastest.
	for level := []uint64{f.Root}; len(level) > 0; {
		slices.Sort(level)
		var next []uint64
		for _, id := range level {
			children, err := b.visit(id)
			if err != nil {
				return nil, err
			}
			next = append(next, children...)
		}
		level = next
	}
	return b, nil
}

// blanker is the writer of File.BlankFree.
type blanker struct {
	*File
	out  io.Writer
	used []bool // by page ID

	next    uint64 // the page with which pending starts
	pending []byte
}

// mark notes that a page and its overflow pages are in use, and returns its flags and number of elements.
func (b *blanker) mark(id uint64) (flags, count uint16, err error) {
	if id >= b.Pages || b.used[id] {
		return 0, 0, fmt.Errorf("page %d is outside the file or is used twice", id)
	}
	var header [headerSize]byte
	if _, err := b.Reader.ReadAt(header[:], b.offsetOf(id)); err != nil {
		return 0, 0, err
	}

	last := id + uint64(binary.NativeEndian.Uint32(header[12:]))
	if binary.NativeEndian.Uint64(header[:]) != id || last >= b.Pages {
		return 0, 0, fmt.Errorf("page %d has a damaged header", id)
	}
	for ; id <= last; id++ {
		b.used[id] = true
	}
	return binary.NativeEndian.Uint16(header[8:]), binary.NativeEndian.Uint16(header[10:]), nil
}

func (b *blanker) offsetOf(id uint64) int64 { return int64(id) * int64(b.PageSize) }

// visit marks a page of a table, and returns the pages that it refers to.
func (b *blanker) visit(id uint64) (children []uint64, err error) {
	flags, count, err := b.mark(id)
	if err != nil {
		return nil, err
	}
	if flags != branchPage && flags != leafPage {
		return nil, fmt.Errorf("page %d has unexpected type %#x", id, flags)
	}

	start := b.offsetOf(id) + headerSize
	elements := make([]byte, int(count)*elementSize)
	if _, err := b.Reader.ReadAt(elements, start); err != nil {
		return nil, err
	}

	for at := 0; at < len(elements); at += elementSize {
		e := elements[at:]
		if flags == branchPage {
			children = append(children, binary.NativeEndian.Uint64(e[8:]))
			continue
		}
		if binary.NativeEndian.Uint32(e)&nestedTable == 0 {
			continue
		}

		var value [8]byte
		keyOffset, keySize := binary.NativeEndian.Uint32(e[4:]), binary.NativeEndian.Uint32(e[8:])
		if _, err := b.Reader.ReadAt(value[:], start+int64(at)+int64(keyOffset)+int64(keySize)); err != nil {
			return nil, err
		}
		if root := binary.NativeEndian.Uint64(value[:]); root != 0 { // a small table is inside the value
			children = append(children, root)
		}
	}
	return children, nil
}

// Write passes on all pages that are complete.
func (b *blanker) Write(p []byte) (int, error) {
	b.pending = append(b.pending, p...)
	complete := b.pending[:len(b.pending)-len(b.pending)%b.PageSize]

	for page := range slices.Chunk(complete, b.PageSize) {
		// Only the copy has the transaction's meta page. Those of the file may be newer.
		if freelist := binary.NativeEndian.Uint64(page[freelistOffset:]); b.next == 0 && freelist != noFreelist {
			if _, _, err := b.mark(freelist); err != nil {
				return 0, err
			}
		}
		if !b.used[b.next] {
			clear(page)
		}
		b.next++
	}

	if _, err := b.out.Write(complete); err != nil {
		return 0, err
	}
	b.pending = slices.Delete(b.pending, 0, len(complete))
	return len(p), nil
}
