// Package record encodes the payloads and results of commands, and the rows of the state file.
//
// A record is a sequence of fields without names or types. Unsigned integers are minimal varints, signed
// integers are zig-zag varints, byte slices and strings are length-prefixed, and a bool is 0 or 1.
// Trailing bytes are an error. A record therefore has exactly one encoding, and a binary rejects fields
// that it does not know.
//
// A struct declares its fields once, for both encoding and decoding:
//
//	func (a *Area) Fields(c *record.Codec) {
//		c.String(&a.Name)
//		c.Uint(&a.Revision)
//	}
//
// A field that is added after a release is optional, and has a number; see Tagged.
//
// Hot paths use Reader and the Append functions directly.
//
// A malformed record is reported as an *errs.Damage. The package is stateless.
package record

import (
	"encoding/binary"

	"nekoq/services/errs"
)

// AppendBytes appends v with a length prefix.
func AppendBytes[T ~string | ~[]byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// AppendUints appends unsigned numbers.
func AppendUints(b []byte, numbers ...uint64) []byte {
	for _, v := range numbers {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// AppendBool appends 0 or 1.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// DecodeUints decodes a record that consists only of unsigned integers. name describes the record in errors.
func DecodeUints(name string, b []byte, numbers ...*uint64) error {
	r := NewReader(b)
	r.Uints(numbers...)
	return r.Err(name)
}

// Reader decodes the fields of a record in order. After the first failure all reads return zero values,
// so the caller needs to check Err only at the end.
type Reader struct {
	b       []byte
	pos     int    // offset of the next byte
	failure string // the reason for the first failure

	items    int   // total length of the lists checked by Within
	rejected error // the first failure, if it is a limit and not damage
}

// ListLimit returns an error if a list of count items is too long. total counts the items of all
// limited lists of the record so far, these included.
type ListLimit func(count, total int) error

// Within rejects the record if the next list exceeds limit. It does not consume any bytes.
func (r *Reader) Within(limit ListLimit) {
	count, _ := binary.Uvarint(r.b[r.pos:])
	if count == 0 || count > uint64(r.Len()) {
		return // Count reports an impossible length
	}
	r.items += int(count)
	r.Reject(limit(int(count), r.items))
}

// Reject aborts decoding with err. It does nothing if err is nil or decoding has already failed.
func (r *Reader) Reject(err error) {
	if err != nil && !r.Failed() {
		r.rejected = err
		r.Fail("it exceeds a limit")
	}
}

// Rejected returns the error from Within or Reject, or nil.
func (r *Reader) Rejected() error { return r.rejected }

// NewReader returns a Reader for b. b must not be modified while slices returned by the Reader are in use.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Fail marks the record as damaged and skips its remaining bytes. Only the first reason is kept.
func (r *Reader) Fail(reason string) {
	if r.failure == "" {
		r.failure = reason
	}
	r.pos = len(r.b)
}

// Failed reports whether decoding has failed.
func (r *Reader) Failed() bool { return r.failure != "" }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.b) - r.pos }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if r.pos >= len(r.b) {
		r.Fail("it is truncated")
		return 0
	}
	r.pos++
	return r.b[r.pos-1]
}

// Flags reads a byte in which only the bits of known may be set.
func (r *Reader) Flags(known byte) byte {
	f := r.Byte()
	if f&^known != 0 {
		r.Fail("it has flags that this binary does not support")
		return 0
	}
	return f
}

// Bool reads 0 or 1.
func (r *Reader) Bool() bool { return r.Flags(1) == 1 }

// Uint reads an unsigned number.
func (r *Reader) Uint() uint64 {
	b, pos := r.b, r.pos
	var v uint64
	for shift := uint(0); pos < len(b) && shift < 64; shift += 7 {
		c := b[pos]
		pos++
		v |= uint64(c&0x7f) << shift
		if c >= 0x80 {
			continue
		}
		if (c == 0 && shift > 0) || (c > 1 && shift == 63) {
			break // not minimal, or overflows 64 bits
		}
		r.pos = pos
		return v
	}
	r.Fail("a number is truncated or not minimally encoded")
	return 0
}

// Uints reads unsigned numbers.
func (r *Reader) Uints(numbers ...*uint64) {
	for _, v := range numbers {
		*v = r.Uint()
	}
}

// Int reads a signed number.
func (r *Reader) Int() int64 {
	u := r.Uint()
	return int64(u>>1) ^ -int64(u&1)
}

// Bytes reads a length-prefixed slice, which points into the record. An empty slice is returned as nil.
func (r *Reader) Bytes() []byte {
	n := r.Uint()
	if n == 0 {
		return nil
	}
	return r.Take(n)
}

// StringLike reads a length-prefixed string. It does not allocate if the string equals likely.
func (r *Reader) StringLike(likely string) string {
	if b := r.Bytes(); string(b) != likely {
		return string(b)
	}
	return likely
}

// Take reads n bytes without a length prefix.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.b)-r.pos) {
		r.Fail("it ends within a field")
		return nil
	}
	from := r.pos
	r.pos += int(n)
	return r.b[from:r.pos:r.pos]
}

// Rest reads all remaining bytes.
func (r *Reader) Rest() []byte { return r.Take(uint64(len(r.b) - r.pos)) }

// Count reads the number of elements of a list.
func (r *Reader) Count() int { return r.CountOf(1) }

// CountOf is Count for elements of at least minBytes each. It fails if they cannot fit in the rest of the
// record, so that a damaged count cannot cause a large allocation.
func (r *Reader) CountOf(minBytes int) int {
	n := r.Uint()
	if n > uint64(r.Len()/minBytes) {
		r.Fail("a list is longer than the record")
		return 0
	}
	return int(n)
}

// Err finishes decoding. It returns the first failure, or an error if unread bytes remain. name describes
// the record in the error.
func (r *Reader) Err(name string) error {
	if r.rejected != nil {
		return r.rejected
	}
	if r.failure == "" && r.pos < len(r.b) {
		r.failure = "it has trailing bytes that this binary does not support"
	}
	if r.failure != "" {
		return errs.Damaged(name, "%s", r.failure)
	}
	return nil
}
