package record

import (
	"encoding/binary"
	"slices"
)

// tagMarker starts each tagged field. It is a zero that is not minimally encoded, so no other field can start with
// it. Without it, Codec.More would take a tagged field for the untagged ones that the record has left out.
const tagMarker = "\x80\x00"

// Tagged encodes or decodes an optional field of the tail, which follows all untagged fields of a struct:
//
//	record.Tagged(c, 7, clusterversion.AreaOwners, &a.Owner, (*record.Codec).String)
//
// The field is left out while it is zero, so adding one changes no stored record, and no other line of Fields. A
// command that sets it is rejected below the given cluster version; see state.Payload.
//
// No two fields in the repository have the same number. A nested struct has no end mark, so it would otherwise
// decode its parent's field as its own. Released fields keep their order.
func Tagged[T any](c *Codec, number, version uint32, v *T, value func(c *Codec, v *T)) {
	var buf [len(tagMarker) + binary.MaxVarintLen32]byte
	tag := binary.AppendUvarint(append(buf[:0], tagMarker...), uint64(number))

	if c.writing {
		start := len(c.out)
		value(c, v)
		if isZero(c.out[start:]) {
			c.out = c.out[:start]
		} else {
			c.out = slices.Insert(c.out, start, tag...)
		}
		return
	}

	if !c.in.hasPrefix(string(tag)) {
		return
	}
	c.in.pos += len(tag)
	c.version = max(c.version, version)

	start := c.in.pos
	value(c, v)
	if isZero(c.in.b[start:c.in.pos]) {
		c.Fail("a tagged field is zero, and so must be left out")
	}
}

// isZero reports whether encoded is the zero value of its type. Every such value consists of zero bytes alone.
func isZero(encoded []byte) bool {
	return !slices.ContainsFunc(encoded, func(b byte) bool { return b != 0 })
}

// hasPrefix reports whether the unread bytes start with prefix.
func (r *Reader) hasPrefix(prefix string) bool {
	return r.Len() >= len(prefix) && string(r.b[r.pos:r.pos+len(prefix)]) == prefix
}
