package packet

import (
	"bytes"
	"encoding/binary"
	"unicode/utf8"
)

// reader decodes the fields of a body in order. After the first failure, it returns zero values.
type reader struct {
	rest   []byte
	reason *Reason
}

func (r *reader) fail(code Code, format string, args ...any) {
	if r.reason == nil {
		r.reason = code.Errorf(format, args...)
	}
	r.rest = nil
}

// end returns the first failure, and rejects unread bytes.
func (r *reader) end() error {
	if len(r.rest) > 0 {
		r.fail(Malformed, "%d bytes follow the last field of a packet", len(r.rest))
	}
	if r.reason == nil {
		return nil
	}
	return r.reason
}

func (r *reader) take(n int) []byte {
	if n > len(r.rest) {
		r.fail(Malformed, "a field needs %d bytes, but the packet has only %d more", n, len(r.rest))
		return nil
	}
	taken := r.rest[:n:n]
	r.rest = r.rest[n:]
	return taken
}

// number reads a big-endian integer of n bytes.
func (r *reader) number(n int) (v uint32) {
	for _, b := range r.take(n) {
		v = v<<8 | uint32(b)
	}
	return v
}

func (r *reader) byte() byte { return byte(r.number(1)) }

func (r *reader) varint() uint32 {
	v, n := binary.Uvarint(r.rest[:min(len(r.rest), 4)])
	if n <= 0 {
		r.fail(Malformed, "a variable-length integer is incomplete, or has more than 4 bytes")
		return 0
	}
	r.take(n)
	return uint32(v)
}

func (r *reader) packetID() uint16 {
	id := uint16(r.number(2))
	if id == 0 { // [MQTT-2.2.1-3]
		r.fail(ProtocolError, "the packet identifier is 0; use 1 to 65535")
	}
	return id
}

func (r *reader) binary() []byte { return r.take(int(r.number(2))) }

func (r *reader) text() []byte {
	text := r.binary()
	if !IsText(text) {
		r.fail(Malformed, "the string %.60q is not UTF-8 without NUL", text)
	}
	return text
}

// IsText reports whether a string of MQTT can hold b [MQTT-1.5.4-1] [MQTT-1.5.4-2].
func IsText(b []byte) bool {
	return len(b) <= MaxTextBytes && utf8.Valid(b) && bytes.IndexByte(b, 0) < 0
}

// MaxTextBytes limits strings and binary fields.
const MaxTextBytes = 1<<16 - 1
