package frame

import (
	"bytes"
	"encoding/binary"
	"errors"

	"nekoq/mq/internal/content"
)

var errTruncated = errors.New("an argument is longer than the frame")

// codec encodes or decodes arguments, so that one field list serves both directions. It is passed by
// value, because a pointer would escape through Method.
type codec struct {
	b        []byte // the output, or the unread input
	decoding bool
	err      error
}

type noFields struct{}

func (*noFields) fields(c codec) codec { return c }

// next consumes n bytes of the input. It returns nil if they are missing.
func (c *codec) next(n uint32) (b []byte) {
	if uint64(n) > uint64(len(c.b)) {
		c.b, c.err = nil, errTruncated
		return nil
	}
	b, c.b = c.b[:n], c.b[n:]
	return b
}

func integer[T uint8 | uint16 | uint32 | uint64](c codec, v *T, size uint32) codec {
	var b [8]byte
	if c.decoding {
		copy(b[8-size:], c.next(size))
		*v = T(binary.BigEndian.Uint64(b[:]))
	} else {
		binary.BigEndian.PutUint64(b[:], uint64(*v))
		c.b = append(c.b, b[8-size:]...)
	}
	return c
}

func (c codec) octet(v *uint8) codec     { return integer(c, v, 1) }
func (c codec) short(v *uint16) codec    { return integer(c, v, 2) }
func (c codec) long(v *uint32) codec     { return integer(c, v, 4) }
func (c codec) longLong(v *uint64) codec { return integer(c, v, 8) }

// bits packs up to eight flags into an octet, starting with the lowest bit.
func (c codec) bits(flags ...*bool) codec {
	var packed uint8
	for i, flag := range flags {
		if *flag {
			packed |= 1 << i
		}
	}

	if c = c.octet(&packed); c.decoding {
		for i, flag := range flags {
			*flag = packed&(1<<i) != 0
		}
	}
	return c
}

func (c codec) shortString(v *string) codec {
	size := uint8(min(len(*v), content.MaxShortString))
	c = c.octet(&size)
	return c.text(v, uint32(size))
}

func (c codec) longString(v *string) codec {
	size := uint32(len(*v))
	c = c.long(&size)
	return c.text(v, size)
}

func (c codec) text(v *string, size uint32) codec {
	if c.decoding {
		*v = string(c.next(size))
	} else {
		c.b = append(c.b, (*v)[:size]...)
	}
	return c
}

func (c codec) table(v *content.Table) codec {
	size := uint32(len(*v))
	if c = c.long(&size); !c.decoding {
		c.b = append(c.b, *v...)
	} else if b := c.next(size); len(b) > 0 {
		*v = bytes.Clone(b)
		c.err = v.Validate()
	}
	return c
}
