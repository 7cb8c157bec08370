package postgres

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"
)

// cursor reads the fields of a message. Past the end it returns zeros and has an error.
type cursor struct {
	rest []byte
	err  error
}

func (c *cursor) fail() { c.rest, c.err = nil, errMalformed }

// take returns n bytes, or nil if there are fewer.
func (c *cursor) take(n int) []byte {
	if n < 0 || n > len(c.rest) {
		c.fail()
		return nil
	}
	b := c.rest[:n]
	c.rest = c.rest[n:]
	return b
}

var zeroField [8]byte

func (c *cursor) fixed(n int) []byte {
	if b := c.take(n); b != nil {
		return b
	}
	return zeroField[:n]
}

func (c *cursor) byte() byte     { return c.fixed(1)[0] }
func (c *cursor) uint16() uint16 { return binary.BigEndian.Uint16(c.fixed(2)) }
func (c *cursor) uint32() uint32 { return binary.BigEndian.Uint32(c.fixed(4)) }
func (c *cursor) uint64() uint64 { return binary.BigEndian.Uint64(c.fixed(8)) }

func (c *cursor) time() time.Time { return time.UnixMicro(postgresEpoch + int64(c.uint64())) }

func (c *cursor) string() string {
	text := c.take(bytes.IndexByte(c.rest, 0))
	c.take(1)
	return string(text)
}

// tuple reads a row with a known number of columns, and reuses the memory of an earlier one.
func (c *cursor) tuple(reuse tuple, columns int) tuple {
	if int(c.uint16()) != columns {
		c.fail()
	}
	t := slices.Grow(reuse[:0], columns)[:columns]
	for i := range t {
		switch t[i] = (datum{state: c.byte()}); t[i].state {
		case datumText:
			t[i].text = c.take(int(c.uint32()))
		case datumNull, datumAbsent:
		default:
			c.fail()
		}
	}
	return t
}
